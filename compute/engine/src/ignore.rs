//! The rules of a `.dockerignore` file.

const MAX_PATTERNS: usize = 5000;
const MAX_PATTERN_BYTES: usize = 1024;

enum Token {
    /// `*`.
    Name,
    /// `**`, other than before a slash.
    Anything,
    /// `**/`.
    Directories,
    /// One character that is in the ranges, or with `true`, that is not.
    Class(bool, Vec<(char, char)>),
}

struct Pattern {
    /// It starts with `!`.
    includes: bool,
    /// The text before its first wildcard.
    prefix: String,
    tokens: Vec<Token>,
}

/// The paths that a build context leaves out. The last pattern that matches a path or one of its parents decides.
#[derive(Default)]
pub struct Rules(Vec<Pattern>);

fn class(rest: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<Token> {
    let (negated, mut ranges) = (rest.next_if_eq(&'^').is_some(), Vec::new());
    while rest.next_if_eq(&']').is_none() {
        rest.next_if_eq(&'\\');
        let first = rest.next()?;
        let last = if rest.next_if_eq(&'-').is_some() { rest.next()? } else { first };
        ranges.push((first, last));
    }
    Some(Token::Class(negated, ranges))
}

impl Pattern {
    fn parse(line: &str) -> Option<Self> {
        let (includes, line) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest.trim()));
        let mut parts = Vec::new();
        for part in line.split('/').filter(|part| !["", "."].contains(part)) {
            match part {
                ".." if parts.last().is_some_and(|last| *last != "..") => _ = parts.pop(),
                _ => parts.push(part),
            }
        }
        let (text, mut tokens) = (parts.join("/"), Vec::new());
        let (mut rest, literal) = (text.chars().peekable(), |c| Token::Class(false, vec![(c, c)]));
        while let Some(next) = rest.next() {
            tokens.push(match next {
                '*' if rest.next_if_eq(&'*').is_none() => Token::Name,
                '*' if rest.next_if_eq(&'/').is_none() => Token::Anything,
                '*' => Token::Directories,
                '?' => Token::Class(true, Vec::new()),
                '[' => class(&mut rest)?,
                '\\' => literal(rest.next()?),
                other => literal(other),
            });
        }
        let prefix = text.split(['*', '?', '[', '\\']).next()?.to_owned();
        Some(Self { includes, prefix, tokens })
    }

    /// Tracks every position that the tokens can reach, so no pattern takes exponential time.
    fn matches(&self, path: &[char]) -> bool {
        let mut reached = Vec::from_iter((0..=path.len()).map(|end| end == 0));
        for token in &self.tokens {
            let (mut next, mut any) = (vec![reached[0] && !matches!(token, Token::Class(..))], reached[0]);
            for (index, &character) in path.iter().enumerate() {
                next.push(match token {
                    Token::Name => reached[index + 1] || (next[index] && character != '/'),
                    Token::Anything => reached[index + 1] || any,
                    Token::Directories => reached[index + 1] || (any && character == '/'),
                    Token::Class(negated, ranges) => {
                        let is_listed =
                            ranges.iter().any(|(first, last)| (*first..=*last).contains(&character));
                        reached[index] && is_listed != *negated && (is_listed || character != '/')
                    }
                });
                any |= reached[index + 1];
            }
            if !next.contains(&true) {
                return false;
            }
            reached = next;
        }
        (0..=path.len()).any(|end| reached[end] && path.get(end).is_none_or(|next| *next == '/'))
    }
}

impl Rules {
    /// Parses a file. The error names the invalid line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut patterns = Vec::new();
        for (index, line) in stead_text::strip_bom(text).lines().enumerate() {
            if line.len() > MAX_PATTERN_BYTES || patterns.len() >= MAX_PATTERNS {
                return Err(format!("the limit is {MAX_PATTERNS} patterns of {MAX_PATTERN_BYTES} bytes"));
            }
            if !line.starts_with('#') && !line.trim().is_empty() {
                let pattern = Pattern::parse(line.trim());
                patterns.push(pattern.ok_or_else(|| format!("line {}: invalid pattern", index + 1))?);
            }
        }
        Ok(Self(patterns))
    }

    /// Whether a relative path is left out.
    pub fn excludes(&self, path: &str) -> bool {
        let characters = Vec::from_iter(path.chars());
        let applies = |pattern: &&Pattern| path.starts_with(&pattern.prefix) && pattern.matches(&characters);
        self.0.iter().rfind(applies).is_some_and(|pattern| !pattern.includes)
    }

    /// Whether an exception can apply to something in an excluded directory.
    pub fn may_include_below(&self, directory: &str) -> bool {
        let directory = format!("{directory}/");
        let mut exceptions = self.0.iter().filter(|pattern| pattern.includes);
        exceptions
            .any(|Pattern { prefix, .. }| prefix.starts_with(&directory) || directory.starts_with(prefix))
    }
}
