//! Decides whether a caller may use a model.

use crate::service::{Models, Result};
use crate::state::{Audience, Model};
use std::sync::Arc;
use stead_accounts::ModuleGrant;
use stead_module::auth::Caller;
use stead_module::auth::access::Operation;
use stead_module::auth::role_decision;
use stead_module::auth::scope::MODEL;

/// The policy action. Its resource is the model's name.
pub const INVOKE: &str = "models:Invoke";

impl Models {
    /// Returns the reason for the permission. A role that denies the action overrides the model's setting.
    pub fn authorize(&self, caller: &Caller, name: &str, model: &Model) -> Result<&'static str> {
        self.decide(caller, name, model, caller.identity.scope.reaches(MODEL, name))
    }

    /// For a request that another module makes with the caller's own data. A key's scope then limits only
    /// that data.
    pub fn authorize_indirect(&self, caller: &Caller, name: &str, model: &Model) -> Result<&'static str> {
        self.decide(caller, name, model, true)
    }

    fn decide(&self, caller: &Caller, name: &str, model: &Model, is_in_scope: bool) -> Result<&'static str> {
        // A role that opens another module's route grants nothing here.
        let (context, caller) = (self.host.context(), caller.undelegated());
        let Err(denial) = context.authorize_granted(&caller, Operation::read(INVOKE, name)) else {
            return Ok("a role or the key's scope allows it");
        };
        let who = &caller.identity;
        context.check_caller(who)?;
        let has_ruling = role_decision(who, INVOKE, name).is_some();
        match model.settings.access {
            Audience::Users if !has_ruling && !who.is_anonymous() && is_in_scope => {
                Ok("the model is open to all users")
            }
            _ => Err(denial.into()),
        }
    }

    /// A model that the caller may use.
    pub fn find_for(&self, caller: &Caller, name: &str) -> Result<Model> {
        let model = self.find(name)?;
        self.authorize(caller, name, &model).map(|_| model)
    }
}

/// Makes `stead access check` agree with [`Models::authorize`].
pub fn register(models: &Arc<Models>) {
    let this = models.clone();
    models.host.provide(Arc::new(ModuleGrant::new(move |who, action, name| {
        let model = this.find(name).ok().filter(|_| action == INVOKE)?;
        let caller = Caller::new(who.clone(), Default::default());
        this.authorize(&caller, name, &model).ok().map(str::to_owned)
    })));
}
