//! The lock service authorizes its callers.
#![allow(clippy::unwrap_used)] // in tests

use crate::common::{Node, assert_denied};
use std::time::Duration;
use stead_auth::access::ADMINISTRATOR;
use stead_locks::{LockRequest, LockService};
use stead_objects::ObjectError;

#[tokio::test]
async fn unauthorized_callers_are_refused_and_change_nothing() {
    let node = Node::new();
    let locks = LockService::new(node.objects.clone());
    let request = |name: &str| LockRequest {
        name: name.into(),
        owner: "owner".into(),
        request: "1".into(),
        ttl_s: 60,
        wait: Duration::ZERO,
    };
    let holder = node.user(ADMINISTRATOR, false, &[]).await;
    let token = locks.acquire(request("held"), &holder).await.unwrap().token;
    let mut callers = node.outsiders().await;
    callers.push(node.user(ADMINISTRATOR, true, &[]).await);
    let before = node.position();
    for caller in &callers {
        assert_denied(locks.acquire(request("free"), caller).await);
        assert_denied(locks.break_lock("held", caller).await);
        let renewed = locks.renew("held", token, caller).await;
        assert!(matches!(renewed, Err(ObjectError::LockLost { .. })));
        let released = locks.release("held", token, caller).await;
        assert!(matches!(released, Err(ObjectError::LockLost { .. })));
    }
    assert_eq!(node.position(), before);
    locks.release("held", token, &holder).await.unwrap();
}
