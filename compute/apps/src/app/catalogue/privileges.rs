//! Consent to the privileges that a repository's template needs.

use super::Choices;
use super::fetched::Fetched;
use stead_cli::confirm;
use stead_module::{Failure, codes};

/// The console reads the privileges from a message that starts with this text.
const REFUSAL: &str = "the template needs privileges on the node: ";

/// Records the `needed` privileges. Each one that the app does not have yet must be allowed by `choices`, or else
/// at the terminal if `may_ask` is set.
pub fn accept(
    fetched: &mut Fetched,
    needed: Vec<String>,
    choices: &Choices,
    may_ask: bool,
) -> Result<(), Failure> {
    let new = Vec::from_iter(needed.iter().filter(|one| !fetched.privileges.contains(*one)).cloned());
    let is_allowed = choices.allow_privileges || new.iter().all(|one| choices.privileges.contains(one));

    if !is_allowed && may_ask {
        let list = new.join("\n  ");
        confirm::confirm(&format!(
            "This template needs privileges, which can give it control of a node:\n  {list}"
        ))?;
    } else if !is_allowed {
        return Err(Failure::new(codes::CONFLICT, format!("{REFUSAL}{}", new.join("; ")))
            .next("if you trust its repository, allow them with --allow-privileges, or `privileges` in the API; nothing was changed"));
    }

    fetched.privileges = needed.into_iter().collect();
    Ok(())
}
