//! Splits a shell script into simple commands. Words keep their quotes; redirections are removed.

use super::context::{Place, Text};
use crate::Error;
use std::iter::Peekable;
use std::str::Chars;

/// Keywords that can precede a command on its line.
const PREFIXES: &[&str] = &["if", "then", "elif", "else", "while", "until", "do", "{", "!"];

pub struct Command {
    pub place: Place,
    /// Never empty.
    pub words: Vec<String>,
}

struct Lexer<'a> {
    text: &'a Text,
    chars: Peekable<Chars<'a>>,
    line: usize,
}

pub fn parse(text: &Text) -> Result<Vec<Command>, Error> {
    let chars = text.content.chars().peekable();
    let mut lexer = Lexer { text, chars, line: 0 };
    let (mut commands, mut open) = (Vec::<Command>::new(), false);
    let mut here_document: Option<String> = None;
    while let Some(&next) = lexer.chars.peek() {
        match next {
            ' ' | '\t' => _ = lexer.next(),
            '#' => _ = lexer.rest_of_line(),
            '\n' | ';' | '&' | '|' | '(' | ')' => {
                lexer.next();
                open = false;
                if let Some(end) = here_document.take_if(|_| next == '\n') {
                    while lexer.rest_of_line().trim() != end && lexer.next().is_some() {}
                }
            }
            '<' | '>' => {
                let operator: String =
                    std::iter::from_fn(|| lexer.chars.next_if(|c| "<>&-".contains(*c))).collect();
                while lexer.chars.next_if_eq(&' ').is_some() {}
                let target = lexer.word()?;
                if operator.trim_end_matches('-') == "<<" {
                    here_document = Some(target.replace(['"', '\'', '\\'], ""));
                }
            }
            _ => {
                let (place, word) = (text.place(lexer.line), lexer.word()?);
                let is_descriptor =
                    matches!(lexer.chars.peek(), Some('<' | '>')) && word.parse::<u8>().is_ok();
                match commands.last_mut() {
                    _ if word.is_empty() || is_descriptor => {}
                    Some(command) if open && !(word == "{" && command.words[0] == "function") => {
                        command.words.push(word);
                    }
                    _ => {
                        open = !PREFIXES.contains(&word.as_str());
                        commands.push(Command { place, words: vec![word] });
                    }
                }
            }
        }
    }
    Ok(commands)
}

impl Lexer<'_> {
    fn next(&mut self) -> Option<char> {
        let next = self.chars.next();
        self.line += usize::from(next == Some('\n'));
        next
    }

    fn rest_of_line(&mut self) -> String {
        std::iter::from_fn(|| self.chars.next_if(|c| *c != '\n')).collect()
    }

    /// Reads one word, including any `$(...)`, `${...}` or array in it.
    fn word(&mut self) -> Result<String, Error> {
        let (start, mut word) = (self.text.place(self.line), String::new());
        // The closing characters of the open quotes and brackets.
        let mut open = Vec::new();
        while let Some(&c) = self.chars.peek() {
            let inner = open.last().copied();
            let opens = c == '(' && word.ends_with(['$', '=']);
            if inner.is_none() && !opens && " \t\n;&|()<>".contains(c) {
                return Ok(word);
            }
            self.next();
            match c {
                _ if Some(c) == inner => _ = open.pop(),
                _ if inner == Some('\'') => {}
                '\\' => {
                    word.extend(self.next().filter(|c| *c != '\n').into_iter().flat_map(|c| ['\\', c]));
                    continue;
                }
                '#' if inner == Some(')') && word.ends_with([' ', '\t', '\n', '(']) => {
                    self.rest_of_line();
                    continue;
                }
                '(' if word.ends_with('$') || inner != Some('"') => open.push(')'),
                '{' if word.ends_with('$') => open.push('}'),
                '"' | '`' => open.push(c),
                '\'' if inner != Some('"') => open.push(c),
                _ => {}
            }
            word.push(c);
        }
        match open.last() {
            Some(closing) => Err(start.error(format_args!("the closing {closing} is missing"))),
            None => Ok(word),
        }
    }
}

/// Splits the body of an array into words, which keep their quotes.
pub fn elements(place: &Place, body: &str) -> Result<Vec<String>, Error> {
    let commands = parse(&Text::new(&place.file, body)?).map_err(|_| place.error("invalid array"))?;
    Ok(commands.into_iter().flat_map(|command| command.words).collect())
}
