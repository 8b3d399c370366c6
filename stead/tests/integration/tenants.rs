//! The state of a module in a deleted tenant.

use std::sync::Arc;
use std::time::Duration;
use stead_accounts::Accounts;
use stead_module::auth::{Caller, Identity};
use stead_module::state::{Schema, StateError};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_node::testing::TestNode;

stead_module::events! {
    "noted" Noted { number: u64 }
}

struct Notes;

#[async_trait]
impl Module for Notes {
    fn manifest(&self) -> Manifest {
        let schema = Schema::new(1).on::<Noted>(|_, _| Ok(()));
        Manifest::new("notes", "A test module").always_on().per_tenant().state(schema)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(Arc::new(host.clone()));
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_to_a_deleted_tenant_is_not_a_conflict() {
    let node =
        TestNode::start(|node| node.module(stead_identity::IdentityModule).module(Notes)).await.unwrap();
    let (accounts, host) = (node.service::<Accounts>().unwrap(), node.service::<Host>().unwrap());
    let caller = Caller::new(Identity::local("ana"), Default::default());
    accounts.create_tenant(&caller, "acme", Default::default()).await.unwrap();
    let state = host.for_tenant(&"acme".parse().unwrap()).await.unwrap().state();
    let create = async || {
        let mut transaction = state.transaction(&caller);
        transaction.expect("note", 0);
        transaction.append("note", &Noted { number: 1 })?;
        transaction.commit().await
    };
    create().await.unwrap();
    assert!(matches!(create().await, Err(StateError::Conflict)));

    accounts.delete_tenant(&caller, "acme", true).await.unwrap();
    let retries = async { while matches!(create().await, Err(StateError::Conflict)) {} };
    tokio::time::timeout(Duration::from_secs(60), retries).await.unwrap();
    assert_eq!(create().await.unwrap_err().to_string(), "tenant acme was deleted");
    node.stop().await.unwrap();
}
