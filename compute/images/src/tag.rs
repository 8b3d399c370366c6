//! Orders the version tags of an image.

/// A number after one of these counts rebuilds, or is the release of the base image. After any other word, as in
/// `php8.2` or `pg16`, it selects a variant.
const BUILD_WORDS: [&str; 5] = ["alpine", "ls", "r", "ubu", "ubuntu"];
const PRERELEASE_WORDS: &str =
    "alpha beta canary dev develop edge nightly pre prerelease preview rc snapshot test testing unstable";

/// A tag such as `v1.27-alpine3.20` or `2.14.2-r0-ls236`.
pub struct Version<'a> {
    tag: &'a str,
    /// Never empty.
    numbers: Vec<u64>,
    /// The numbers in the suffix, which order the builds of one version.
    build: Vec<u64>,
    /// The tag with a placeholder for each number and commit. Only tags of the same shape are comparable.
    shape: String,
}

/// Splits off leading numbers that are separated by dots.
fn split_numbers(text: &str) -> Option<(Vec<u64>, &str)> {
    let dotted = text.split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let dotted = dotted.trim_end_matches('.');
    let numbers = dotted.split('.').map(|number| number.parse().ok());
    Some((numbers.collect::<Option<_>>()?, &text[dotted.len()..]))
}

/// Finds the version. It usually starts a word, so the digits in `arm64v8-1.2` are part of the prefix.
fn version_start(tag: &str) -> Option<usize> {
    let starts_word = |index: &usize| {
        let before = &tag[..*index];
        let before = before.strip_suffix('v').unwrap_or(before);
        let follows_name = before.strip_suffix('.').is_some_and(|name| name.ends_with(char::is_alphabetic));
        before.is_empty() || before.ends_with('-') || follows_name
    };

    let mut digits = tag.match_indices(|c: char| c.is_ascii_digit()).map(|(index, _)| index);
    digits.clone().find(starts_word).or_else(|| digits.next())
}

/// Returns the shape and the numbers of a part of the suffix that changes between releases.
///
/// `follows_number` tells the date in `2024-01-15` from the variant in `1.2-jdk-17`.
fn changing_part(part: &str, follows_number: bool) -> Option<(String, Vec<u64>)> {
    let (word, rest) = part.split_at(part.find(|c: char| c.is_ascii_digit())?);
    let is_commit = (7..=40).contains(&part.len()) && part.chars().all(|c| c.is_ascii_hexdigit());
    let is_counter = BUILD_WORDS.contains(&word) || (word.is_empty() && follows_number);

    match split_numbers(rest) {
        Some((numbers, "" | "Z")) if is_counter => Some((format!("{word}#{}", numbers.len()), numbers)),
        _ if is_commit => Some(("#commit".to_owned(), Vec::new())),
        // The day and the hour of a timestamp such as `2024-01-16T16-07-38Z`.
        Some((day, time)) if is_counter => {
            let hour = time.strip_prefix('T')?.parse().ok()?;
            Some((format!("{word}#{}T#", day.len()), [day, vec![hour]].concat()))
        }
        _ => None,
    }
}

impl<'a> Version<'a> {
    pub fn parse(tag: &'a str) -> Option<Self> {
        let (prefix, rest) = tag.split_at(version_start(tag)?);
        let (numbers, suffix) = split_numbers(rest)?;

        let mut shapes = vec![format!("{prefix}#{}", numbers.len())];
        let mut build = Vec::new();
        let mut follows_number = true;
        for part in suffix.split('-') {
            let changing = changing_part(part, follows_number);
            follows_number = changing.is_some() || part.is_empty();
            let (shape, counters) = changing.unwrap_or_else(|| (part.to_owned(), Vec::new()));
            shapes.push(shape);
            build.extend(counters);
        }

        Some(Self { tag, numbers, build, shape: shapes.join("-") })
    }

    fn is_prerelease(&self) -> bool {
        // The shape has no commits, whose letters could spell a marker.
        let shape = self.shape.to_ascii_lowercase();
        let mut words = shape.split(|c: char| !c.is_ascii_alphabetic());
        words.any(|word| matches!(word, "a" | "b") || PRERELEASE_WORDS.split(' ').any(|known| known == word))
    }

    fn order(&self) -> (&[u64], &[u64]) {
        (&self.numbers, &self.build)
    }

    /// Returns the highest newer release of the same major version, and the highest of all.
    pub fn successors(&self, tags: impl Iterator<Item = &'a str>) -> Vec<String> {
        if self.is_prerelease() {
            return Vec::new();
        }

        let major = self.numbers[0];
        // A far higher number is a date or a build number in a repository that also has versions.
        let major_limit = major.saturating_mul(2).saturating_add(100);
        let mut newer: Vec<_> = tags
            .filter_map(Self::parse)
            .filter(|other| other.shape == self.shape)
            .filter(|other| other.order() > self.order() && other.numbers[0] < major_limit)
            .collect();
        newer.sort_by(|one, other| one.order().cmp(&other.order()));

        let minor_update = newer.iter().rfind(|other| other.numbers[0] == major);
        let major_update = newer.last().filter(|other| other.numbers[0] != major);
        let updates = minor_update.into_iter().chain(major_update);
        updates.map(|version| version.tag.to_owned()).collect()
    }
}

/// Checks that the first tag of a list is never newer than one of its successors.
pub fn fuzz_tags(text: &str) {
    let first = text.split(' ').next().unwrap_or_default();
    let successors = Version::parse(first).map(|own| own.successors(text.split(' ')));
    for newer in successors.unwrap_or_default() {
        let reverse = Version::parse(&newer).map(|own| own.successors([first].into_iter()));
        assert_eq!(reverse, Some(Vec::new()), "{text}");
    }
}

#[cfg(test)]
mod tests;
