//! Verifies passwords at LDAP servers: searches for the user, binds as it, and reads its groups.

mod client;
mod groups;
pub mod sync;
mod users;

use crate::Sso;
use crate::provider::Provider;
use std::sync::Arc;
use stead_accounts::{Account, PasswordProvider, Person, Result};
use stead_event::{Tenant, Via};
use stead_module::async_trait;

impl Sso {
    /// Checks that the server is reachable and that a user is visible below the base.
    pub(crate) async fn probe_directory(&self, provider: &Provider) -> Result<()> {
        let secret = self.secret(provider)?;
        self.call(provider, async {
            let mut connection = self.connect(provider, secret.as_deref()).await?;
            let (base, attribute) = (&provider.config.base, provider.config.user_attribute());
            match connection.has_match(client::present(attribute)).await? {
                true => Ok(()),
                false => Err(format!("no visible entry below {base} has the attribute {attribute}")),
            }
        })
        .await
    }

    async fn find_person(
        &self,
        provider: &Provider,
        secret: Option<&str>,
        name: &str,
        password: &str,
    ) -> Result<Option<Person>, String> {
        let mut connection = self.connect(provider, secret).await?;
        let Some(user) = connection.find_user(name).await? else {
            return Ok(None);
        };
        // OpenLDAP accepts the bind of a user whose `shadowExpire` has passed.
        if !connection.bind_as(&user, password).await?
            || users::is_blocked(&user, self.accounts.context().now())
        {
            return Ok(None);
        }
        if !provider.config.client.is_empty() {
            connection.bind_for_search().await?;
        }
        let mut person = users::person(provider, &user);
        connection.add_groups(&user, &mut person).await?;
        Ok(Some(person))
    }
}

pub struct Directories(pub Arc<Sso>);

#[async_trait]
impl PasswordProvider for Directories {
    async fn verify(
        &self,
        tenant: &Tenant,
        name: &str,
        password: &str,
        via: &Via,
    ) -> Result<Option<Account>> {
        let (sso, mut result) = (&self.0, Ok(None));
        for provider in
            sso.providers()?.iter().filter(|provider| provider.config.is_ldap() && provider.tenant == *tenant)
        {
            let secret = sso.secret(provider)?;
            match sso.call(provider, sso.find_person(provider, secret.as_deref(), name, password)).await {
                Ok(Some(person)) => return sso.accounts.link(&person, via).await.map(Some),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }
}
