//! Glob patterns with `*`, `**`, `?`, `[a-z]` and `{a,b}`. The time is proportional to the product of both lengths.

const MAX_DEPTH: usize = 8;

struct Matcher<'a> {
    text: &'a [char],
    /// Only `**` matches a slash.
    is_path: bool,
}

/// Splits the alternatives after a `{` from the rest of the pattern.
fn alternatives(pattern: &[char]) -> Option<(Vec<&[char]>, &[char])> {
    let (mut found, mut start, mut depth) = (Vec::new(), 0, 0);
    for (index, c) in pattern.iter().enumerate() {
        match (c, depth) {
            (',' | '}', 0) => {
                found.push(&pattern[start..index]);
                start = index + 1;
                if *c == '}' {
                    return Some((found, &pattern[start..]));
                }
            }
            ('{', _) => depth += 1,
            ('}', _) => depth -= 1,
            _ => {}
        }
    }
    None
}

fn is_in_class(class: &[char], c: char) -> bool {
    let (is_negated, class) = match class {
        ['!' | '^', rest @ ..] => (true, rest),
        _ => (false, class),
    };
    let is_in_range = |range: &[char]| range[1] == '-' && (range[0]..=range[2]).contains(&c);
    let is_listed = match c {
        '-' => class.starts_with(&[c]) || class.ends_with(&[c]),
        _ => class.contains(&c),
    };
    is_negated != (is_listed || class.windows(3).any(is_in_range))
}

impl Matcher<'_> {
    fn one(&self, ends: &mut [bool], accepts: impl Fn(char) -> bool) {
        for (index, c) in self.text.iter().enumerate().rev() {
            ends[index + 1] = ends[index] && accepts(*c);
        }
        ends[0] = false;
    }

    fn many(&self, ends: &mut [bool], accepts: impl Fn(char) -> bool) {
        for (index, c) in self.text.iter().enumerate() {
            ends[index + 1] |= ends[index] && accepts(*c);
        }
    }

    /// Takes the offsets in the text at which the pattern may start, and returns those at which it can end.
    fn advance(&self, mut pattern: &[char], mut ends: Vec<bool>, depth: usize) -> Vec<bool> {
        let is_plain = |c| c != '/' || !self.is_path;
        while let [first, rest @ ..] = pattern
            && ends.contains(&true)
        {
            pattern = rest;
            match (first, rest) {
                ('*', ['*', '/', rest @ ..]) => {
                    let mut deeper = ends.clone();
                    self.many(&mut deeper, |_| true);
                    self.one(&mut deeper, |c| c == '/');
                    ends.iter_mut().zip(deeper).for_each(|(end, other)| *end |= other);
                    pattern = rest;
                }
                ('*', ['*', ..]) => self.many(&mut ends, |_| true),
                ('*', _) => self.many(&mut ends, is_plain),
                ('?', _) => self.one(&mut ends, is_plain),
                ('\\', [escaped, rest @ ..]) => {
                    self.one(&mut ends, |c| c == *escaped);
                    pattern = rest;
                }
                _ => {
                    if *first == '['
                        && let Some(end) = rest.iter().position(|c| *c == ']')
                    {
                        self.one(&mut ends, |c| is_in_class(&rest[..end], c));
                        pattern = &rest[end + 1..];
                    } else if *first == '{'
                        && depth < MAX_DEPTH
                        && let Some((choices, rest)) = alternatives(rest)
                    {
                        let starts = std::mem::replace(&mut ends, vec![false; self.text.len() + 1]);
                        for choice in choices {
                            let found = self.advance(choice, starts.clone(), depth + 1);
                            ends.iter_mut().zip(found).for_each(|(end, other)| *end |= other);
                        }
                        pattern = rest;
                    } else {
                        self.one(&mut ends, |c| c == *first);
                    }
                }
            }
        }
        ends
    }
}

/// For each length, whether the pattern matches that many leading characters.
pub fn prefixes(pattern: &str, text: &[char], is_path: bool) -> Vec<bool> {
    let starts = (0..=text.len()).map(|offset| offset == 0).collect();
    Matcher { text, is_path }.advance(&Vec::from_iter(pattern.chars()), starts, 0)
}

/// Matches a name, such as a branch. `*` stands for any text.
pub fn matches_pattern(pattern: &str, text: &str) -> bool {
    prefixes(pattern, &Vec::from_iter(text.chars()), false).ends_with(&[true])
}

/// Matches a file's path. `*` stays within one directory.
pub fn matches_path(pattern: &str, path: &str) -> bool {
    prefixes(pattern, &Vec::from_iter(path.chars()), true).ends_with(&[true])
}
