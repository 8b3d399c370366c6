//! The subset of the Expr language that `evaluate` supports: comparisons of text, and Boolean operators.

use crate::document::Result;
use std::collections::BTreeMap;

/// Also limits the depth of recursion.
const MAX_TOKENS: usize = 256;
const SUPPORTED: &str = "use ==, !=, contains, startsWith, endsWith, in, not, and, or and parentheses";

#[derive(Clone, Debug, PartialEq)]
pub enum Token {
    /// A variable or an operator.
    Word(String),
    Text(String),
}

#[derive(Debug)]
pub enum Expression {
    Constant(bool),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
    /// Holds if the function accepts the first operand with any of the others.
    Compare(fn(&str, &str) -> bool, Token, Vec<Token>),
}

fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

fn tokenize(text: &str) -> Result<Vec<Token>> {
    let (mut tokens, mut characters) = (Vec::new(), text.chars().peekable());
    while let Some(first) = characters.find(|c| !c.is_whitespace()) {
        let mut text = String::new();
        if matches!(first, '"' | '\'') {
            loop {
                match characters.next().ok_or("a quote is not closed")? {
                    c if c == first => break,
                    '\\' => text.extend(characters.next().map(|c| if c == 'n' { '\n' } else { c })),
                    c => text.push(c),
                }
            }
            tokens.push(Token::Text(text));
            continue;
        }
        let continues = |c: &char| match first {
            '=' | '!' | '<' | '>' => *c == '=',
            '&' | '|' => *c == first,
            _ => is_name(first) && is_name(*c),
        };
        text.push(first);
        text.extend(std::iter::from_fn(|| characters.next_if(continues)));
        tokens.push(Token::Word(text));
    }
    match tokens.len() <= MAX_TOKENS {
        true => Ok(tokens),
        false => Err(format!("an expression has at most {MAX_TOKENS} tokens")),
    }
}

struct Parser<'a>(&'a [Token]);

impl Parser<'_> {
    fn accept(&mut self, words: &[&str]) -> bool {
        let is_next = matches!(self.0.first(), Some(Token::Word(word)) if words.contains(&word.as_str()));
        self.0 = &self.0[usize::from(is_next)..];
        is_next
    }

    fn unexpected<T>(&self) -> Result<T> {
        Err(match self.0.first() {
            Some(Token::Word(text) | Token::Text(text)) => {
                format!("{:?} is not supported here; {SUPPORTED}", format!("{text:.40}"))
            }
            None => "the expression is incomplete".into(),
        })
    }

    fn expect(&mut self, word: &str) -> Result<()> {
        if self.accept(&[word]) { Ok(()) } else { self.unexpected() }
    }

    fn list<T>(&mut self, separators: &[&str], read: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![read(self)?];
        while self.accept(separators) {
            items.push(read(self)?);
        }
        Ok(items)
    }

    fn any(&mut self) -> Result<Expression> {
        let all = |parser: &mut Self| parser.list(&["&&", "and"], Self::term).map(Expression::All);
        self.list(&["||", "or"], all).map(Expression::Any)
    }

    fn operand(&mut self) -> Result<Token> {
        let is_variable = |word: &str| {
            word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && !["true", "false", "nil"].contains(&word)
        };
        match self.0 {
            [Token::Word(_), Token::Word(next), ..] if next == "(" => self.unexpected(),
            [Token::Word(word), ..] if !is_variable(word) => self.unexpected(),
            [operand, rest @ ..] => {
                self.0 = rest;
                Ok(operand.clone())
            }
            [] => self.unexpected(),
        }
    }

    fn term(&mut self) -> Result<Expression> {
        if self.accept(&["!", "not"]) {
            return Ok(Expression::Not(self.term()?.into()));
        }
        if self.accept(&["("]) {
            let inner = self.any()?;
            return self.expect(")").map(|()| inner);
        }
        match [true, false].into_iter().find(|value| self.accept(&[&value.to_string()])) {
            Some(value) => Ok(Expression::Constant(value)),
            None => self.comparison(),
        }
    }

    fn comparison(&mut self) -> Result<Expression> {
        type Test = fn(&str, &str) -> bool;
        let operators: [(&str, Test); 6] = [
            ("==", |left, right| left == right),
            ("in", |left, right| left == right),
            ("!=", |left, right| left != right),
            ("contains", |left, right| left.contains(right)),
            ("startsWith", |left, right| left.starts_with(right)),
            ("endsWith", |left, right| left.ends_with(right)),
        ];
        let (left, is_negated) = (self.operand()?, self.accept(&["not"]));
        let right = match operators.into_iter().find(|(name, _)| self.accept(&[name])) {
            Some(("in", test)) => {
                self.expect("[")?;
                let choices = self.list(&[","], Self::operand)?;
                self.expect("]").map(|()| (test, choices))?
            }
            Some((_, test)) => (test, vec![self.operand()?]),
            None => return self.unexpected(),
        };
        let comparison = Expression::Compare(right.0, left, right.1);
        Ok(match is_negated {
            true => Expression::Not(comparison.into()),
            false => comparison,
        })
    }
}

impl Expression {
    pub fn parse(text: &str) -> Result<Self> {
        let tokens = tokenize(text)?;
        let mut parser = Parser(&tokens);
        let expression = parser.any()?;
        if parser.0.is_empty() { Ok(expression) } else { parser.unexpected() }
    }

    /// A variable that is not set is empty.
    pub fn holds(&self, variables: &BTreeMap<String, String>) -> bool {
        let value = |token: &Token| match token {
            Token::Word(name) => variables.get(name).cloned().unwrap_or_default(),
            Token::Text(text) => text.clone(),
        };
        match self {
            Self::Constant(value) => *value,
            Self::Not(inner) => !inner.holds(variables),
            Self::All(terms) => terms.iter().all(|term| term.holds(variables)),
            Self::Any(terms) => terms.iter().any(|term| term.holds(variables)),
            Self::Compare(test, left, right) => right.iter().any(|right| test(&value(left), &value(right))),
        }
    }
}
