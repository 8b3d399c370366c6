//! Finds the kind of resource that a bare name in a key's scope stands for.

use crate::accounts::PolicyActions;
use crate::api::{ApiContext, ApiError};
use crate::resources::{Item, Kind, Result, View};
use crate::{Registry, is_built_in};
use stead_auth::access::Operation;
use stead_auth::scope::{BUCKET, DATABASE, Grant, GrantKind, KINDS, KeyScope, LOCK, MODEL, kind_of_action};
use stead_auth::{Identity, Permission};
use stead_event::body::Scope;
use stead_objects::ReadContext;

/// The resources of one tenant that a grant can name.
pub struct Resolver {
    view: View,
    kinds: Vec<Kind>,
    /// The kinds whose names cannot be looked up: locks, and the services of outside modules.
    unlisted: Vec<&'static str>,
}

impl Resolver {
    /// The resources of the tenant of `context`, as this node has applied them.
    pub fn new(registry: &Registry, context: &ReadContext) -> Self {
        let main = registry.of_main().service::<ApiContext>();
        let main = main.as_ref().map_or(context, |main| main.read());

        let mut kinds = registry.resource_kinds();
        kinds.retain(|kind| kind.for_tenants || context.is_main());

        let outside = registry.declared::<PolicyActions>().filter(|(module, _)| !is_built_in(module));
        let mut unlisted = vec![LOCK];
        unlisted.extend(outside.flat_map(|(_, actions)| actions.0).copied().map(kind_of_action));
        unlisted.sort_unstable();
        unlisted.dedup();

        Self { view: View::new(context.clone(), main.clone()), kinds, unlisted }
    }

    /// The scope to store for a key that `who` creates.
    pub fn for_key(&self, who: &Identity, wanted: &Scope) -> Result<Scope> {
        self.resolve(who, self.parse(wanted)?, GrantKind::Pending)
    }

    /// The scope to request for a token of `who`.
    pub fn for_token(&self, who: &Identity, wanted: &Scope) -> Result<Scope> {
        let wanted = self.parse(wanted)?;
        if who.scope.has_grants() {
            // A token gets only its issuer's grants, so those decide the kinds.
            return Ok(wanted.stored());
        }

        // A token is not stored, so nothing could bind a pending grant later.
        self.resolve(who, wanted, GrantKind::Named(BUCKET.to_owned()))
    }

    /// Reads a requested scope, and refuses unknown kinds and malformed names.
    pub fn parse(&self, wanted: &Scope) -> Result<KeyScope> {
        let scope = KeyScope::from(wanted);
        scope.validate()?;

        let mut known = vec![BUCKET];
        known.extend(KINDS.map(|(kind, _)| kind));
        known.extend(&self.unlisted);

        let unknown = scope.grants.iter().find(|grant| match &grant.kind {
            GrantKind::Named(kind) => !known.contains(&kind.as_str()),
            GrantKind::Pending => true,
            GrantKind::Unbound => false,
        });
        match unknown.map(Grant::to_string) {
            Some(text) => Err(ApiError::invalid(format!("unknown kind of resource in {text:.80}"))
                .next(format!("give KIND/NAME, with one of these kinds: {}", known.join(", ")))),
            None => Ok(scope),
        }
    }

    fn resolve(&self, who: &Identity, mut scope: KeyScope, if_unused: GrantKind) -> Result<Scope> {
        for grant in &mut scope.grants {
            if grant.is_bound() {
                continue;
            }

            let found = tokio::task::block_in_place(|| self.existing(Some(who), grant))?;
            match &found[..] {
                [] => grant.kind = if_unused.clone(),
                [only] => *grant = only.clone(),
                several => {
                    let choices = Vec::from_iter(several.iter().map(Grant::to_string));
                    let message = format!("the name {} is ambiguous: {}", grant.name, choices.join(", "));
                    return Err(ApiError::invalid(message)
                        .next(format!("name the kind, as in --grant {}", choices.join(" or --grant "))));
                }
            }
        }
        Ok(scope.stored())
    }

    /// A grant for each kind in which `grant` reaches a resource, the bucket first. It omits those that `who` cannot use.
    /// Blocking.
    pub fn existing(&self, who: Option<&Identity>, grant: &Grant) -> Result<Vec<Grant>> {
        let name = grant.name.as_str();

        let mut grants = Vec::new();
        if self.view.context.views.names()?.bucket(name)?.is_some() {
            grants.push(Grant::new(BUCKET, name));
        }

        for (kind_name, action) in KINDS.into_iter().filter(|(kind, _)| grant.kind.reaches(kind)) {
            let Some(kind) = self.kinds.iter().find(|kind| kind.name == kind_name) else {
                continue;
            };

            let item = kind.resource.first_at_or_below(&self.view.of_module(kind.module), name)?;
            if item.is_some_and(|item| who.is_none_or(|who| may_use(who, action, name, &item))) {
                grants.push(Grant::new(kind_name, name));
            }
        }
        Ok(grants)
    }

    /// A grant for each kind that has `name` in the trash. Blocking.
    pub fn trashed(&self, name: &str) -> Result<Vec<Grant>> {
        let is_grantable =
            |kind: &&Kind| kind.name == BUCKET || KINDS.iter().any(|(own, _)| *own == kind.name);

        let mut grants = Vec::new();
        for kind in self.kinds.iter().filter(|kind| kind.reversible).filter(is_grantable) {
            let entries = kind.resource.trashed(&self.view.of_module(kind.module))?;
            let grant = Grant::new(kind.name, name);
            if entries.iter().any(|entry| grant.reaches(&entry.kind, &entry.name)) {
                grants.push(grant);
            }
        }
        Ok(grants)
    }

    /// A grant for each kind whose names cannot be looked up.
    pub fn unlisted(&self, name: &str) -> Vec<Grant> {
        self.unlisted.iter().map(|kind| Grant::new(kind, name)).collect()
    }
}

/// Other users' resources must neither make a name ambiguous nor appear in an error.
fn may_use(who: &Identity, action: &str, name: &str, first: &Item) -> bool {
    let service = action.split(':').next().unwrap_or_default();
    let write_action = format!("{service}:Write");

    // A role may allow only writes. The first resource below the name may be closed although the others are open.
    let mut operations = [name, first.name.as_str()]
        .into_iter()
        .flat_map(|resource| [Operation::read(action, resource), Operation::write(&write_action, resource)]);

    match kind_of_action(action) {
        // A model can be open to all users.
        MODEL => true,
        DATABASE => {
            let is_open =
                first.owner.as_ref().map_or(who.is_restricted(), |owner| *owner == who.canonical_id);
            let may_open = is_open || Permission::OpenOthersDatabase.allows(who);
            may_open && operations.any(|operation| operation.check(who).is_ok())
        }
        // NBD does not require a role or a grant.
        "volume" => operations.any(|operation| operation.check(who).is_ok()),
        _ => operations.any(|operation| operation.check_granted(who).is_ok()),
    }
}

/// The `scope` and the `grants` of a listed key. The former lists each name once, without its kind.
pub fn listed(scope: &KeyScope) -> (Scope, Vec<String>) {
    let mut names = Vec::new();
    for grant in &scope.grants {
        if !names.contains(&grant.name) {
            names.push(grant.name.clone());
        }
    }
    (Scope { read_only: scope.read_only, buckets: names }, scope.stored().buckets)
}
