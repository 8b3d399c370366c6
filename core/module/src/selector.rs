//! Resolves a `NODE` argument to one member, in the same way for the CLI and the API.
//!
//! Names are not unique: they default to the host name, and a replacement often takes its predecessor's name.
//! A command with several steps must therefore resolve its argument once and then use the id.

use stead_event::NodeId;

/// Shortest id prefix that selects a member.
const MIN_PREFIX: usize = 4;

/// The only member with this name or id prefix. `identify` returns a member's id and name.
pub fn select<'a, T>(
    members: &'a [T],
    selector: &str,
    identify: impl Fn(&T) -> (&str, &str),
) -> Result<&'a T, String> {
    let matches = |member: &&T| {
        let (id, name) = identify(member);
        !selector.is_empty() && name == selector || selector.len() >= MIN_PREFIX && id.starts_with(selector)
    };
    let found: Vec<_> = members.iter().filter(matches).collect();
    match found[..] {
        [member] => Ok(member),
        [] => Err(format!("no node is called {selector:?}")),
        _ => {
            let ids: Vec<_> = found.iter().map(|member| NodeId::short_of(identify(member).0)).collect();
            Err(format!("{selector:?} matches {} nodes; use one of their ids: {}", ids.len(), ids.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_and_short_selectors_are_rejected() {
        let members = [("cafe01", "attic"), ("beef02", "attic"), ("f00d03", "cafe"), ("abcd04", "")];
        let id = |selector| select(&members, selector, |member| *member).map(|member| member.0);
        assert_eq!(id("beef"), Ok("beef02"));
        assert!(id("attic").unwrap_err().ends_with("cafe01, beef02"));
        assert!(id("cafe").unwrap_err().ends_with("cafe01, f00d03"));
        assert!(id("b").is_err() && id("").is_err());
    }
}
