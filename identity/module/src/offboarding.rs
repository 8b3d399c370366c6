//! Lists and ends all that a user has set up.
//!
//! The log names the actor of every event, so [`history`] finds the work of any module there, and
//! [`rules`] says which of it gives access or sends data away. Modules that record an owner implement
//! `Offboarding` instead. Nothing that holds data is ever deleted.

mod ending;
mod history;
mod inventory;
mod rules;

use ending::Ending;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_accounts::errors::{conflict, not_found};
use stead_accounts::{Account, Accounts, Result};
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_module::resources::Scope;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "OffboardingState")]
pub enum State {
    /// Offboarding would end it.
    Pending,
    Ended,
    /// The request asked to keep it.
    Kept,
    /// It could not be listed or ended.
    Failed,
    /// It holds data or others depend on it, so offboarding leaves it alone.
    Review,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "OffboardingItem")]
pub struct Item {
    /// Such as `key`, `nfs-export` or `bucket`.
    pub kind: String,
    pub name: String,
    pub description: String,
    pub state: State,
    /// The cause of a failure.
    pub error: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "OffboardingReport")]
pub struct Report {
    pub user: String,
    pub items: Vec<Item>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "OffboardingRequest")]
pub struct Request {
    /// The `KIND/NAME` of each item that must stay.
    pub keep: Vec<String>,
    /// Only lists the items.
    pub dry_run: bool,
}

impl Item {
    fn new(kind: &str, name: impl Into<String>, description: impl Into<String>, state: State) -> Self {
        Self { kind: kind.into(), name: name.into(), description: description.into(), state, error: None }
    }

    fn fail(&mut self, error: &ApiError) {
        (self.state, self.error) = (State::Failed, Some(error.body.detail.clone()));
    }

    /// `KIND/NAME`.
    pub fn id(&self) -> String {
        format!("{}/{}", self.kind, self.name)
    }
}

/// An item, and the way to end it if it is pending.
struct Step {
    item: Item,
    ending: Option<Ending>,
}

impl Step {
    fn ends(kind: &str, name: impl Into<String>, description: impl Into<String>, ending: Ending) -> Self {
        Self { item: Item::new(kind, name, description, State::Pending), ending: Some(ending) }
    }

    fn review(kind: &str, name: impl Into<String>, description: impl Into<String>) -> Self {
        Self { item: Item::new(kind, name, description, State::Review), ending: None }
    }
}

/// One user, as an authorized administrator sees it.
pub struct Offboarder {
    accounts: Arc<Accounts>,
    caller: Caller,
    /// The user's tenant.
    scope: Scope,
    account: Account,
}

impl Offboarder {
    /// Also finds a deleted user, until another takes its name.
    pub async fn new(
        accounts: Arc<Accounts>,
        caller: Caller,
        tenant: Option<&Tenant>,
        name: &str,
    ) -> Result<Self> {
        let tenant = accounts.manage(&caller, tenant)?;
        let all = accounts.rows()?.list::<Account>(&format!("{tenant}/"))?.into_iter();
        let account = all
            .filter(|account| account.name == name && !account.keys_only)
            .max_by_key(|account| account.number)
            .ok_or_else(|| not_found("user", name))?;
        let scope = Scope::new(&accounts.host().of(&caller).await?, &caller);
        let scope = scope.in_tenant(Some(&tenant)).await?;
        Ok(Self { accounts, caller, scope, account })
    }

    /// Disables the user, and ends every pending item. One failure does not stop the others.
    pub async fn run(&self, request: &Request) -> Result<Report> {
        let mut steps = self.inventory().await?;
        self.check_kept(&steps, &request.keep)?;
        if !request.dry_run {
            self.disable(&mut steps).await?;
        }
        for Step { item, ending } in &mut steps {
            let Some(ending) = ending else { continue };
            if request.keep.contains(&item.id()) {
                item.state = State::Kept;
            } else if !request.dry_run {
                match self.end(ending).await {
                    Ok(()) => item.state = State::Ended,
                    Err(error) => item.fail(&error),
                }
            }
        }
        Ok(Report {
            user: self.account.name.clone(),
            items: steps.into_iter().map(|step| step.item).collect(),
        })
    }

    /// A misspelled name would end the item that it was meant to keep.
    fn check_kept(&self, steps: &[Step], keep: &[String]) -> Result<()> {
        for id in keep {
            match steps.iter().find(|step| step.item.id() == *id) {
                Some(Step { ending: Some(Ending::Disable), .. }) => {
                    return Err(ApiError::invalid("offboarding always disables the user"));
                }
                Some(_) => {}
                None => {
                    let next =
                        format!("use a KIND/NAME from `stead user offboard {} --dry-run`", self.account.name);
                    return Err(
                        ApiError::invalid(format!("cannot keep {id:.200}: it is not in the list")).next(next)
                    );
                }
            }
        }
        Ok(())
    }

    /// Disables the account, and adds the items that the user has set up since they were listed.
    async fn disable(&self, steps: &mut Vec<Step>) -> Result<()> {
        if self.caller.identity.canonical_id == self.account.id {
            return Err(conflict("you cannot offboard yourself").next("ask another administrator"));
        }
        if let Some(step) = steps.iter_mut().find(|step| matches!(step.ending, Some(Ending::Disable))) {
            self.end(&Ending::Disable).await?;
            (step.item.state, step.ending) = (State::Ended, None);
            for step in self.inventory().await? {
                if steps.iter().all(|known| known.item.id() != step.item.id()) {
                    steps.push(step);
                }
            }
        }
        // The caller may sign with a key that the user created, and needs it until the end.
        steps.sort_by_key(|step| step.item.name == self.caller.identity.access_key);
        Ok(())
    }
}
