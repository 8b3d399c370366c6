//! The lists of what PostgreSQL's dialect may run.
//!
//! Each list is a text file with one entry on each line. A differential test reads the same file, and fails
//! if it does not compare an entry with a real server.

pub mod constructs;
pub mod grammar;
pub mod types;

/// The entries of a list, without blank lines and comments. A comment is a line that starts with `# `.
pub fn entries(list: &'static str) -> impl Iterator<Item = &'static str> {
    let lines = list.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && *line != "#" && !line.starts_with("# "))
}
