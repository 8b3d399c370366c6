//! Races connection attempts to a host's IPv6 and IPv4 addresses ("Happy Eyeballs", RFC 8305).

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::io::Result;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// The head start of an attempt over the next one.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the first connection that succeeds, the last error, or `None` without addresses.
pub(super) async fn first_connection<T, F: Future<Output = Result<T>>>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> Option<Result<T>> {
    let mut waiting = alternate_families(addresses).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = None;
    loop {
        if let Some(address) = waiting.next() {
            attempts.push(connect(address));
        }
        match timeout(ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some(Ok(connection))) => return Some(Ok(connection)),
            Ok(Some(Err(error))) => last_error = Some(error),
            Ok(None) => return last_error.map(Err),
            Err(_still_connecting) => {}
        }
    }
}

/// Keeps the resolver's first address first, and its order within each family.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);
    let mut others = others.into_iter();
    let mut ordered = Vec::new();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::io::Error;

    fn addresses() -> Vec<SocketAddr> {
        let texts = ["[::1]:1", "[::1]:2", "127.0.0.1:3", "127.0.0.1:4"];
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[tokio::test]
    async fn ipv4_wins_if_ipv6_never_answers() {
        let tried = RefCell::new(Vec::new());
        let connect = |address: SocketAddr| {
            tried.borrow_mut().push(address.port());
            async move {
                if address.is_ipv6() {
                    std::future::pending::<()>().await;
                }
                Ok(address.port())
            }
        };
        assert_eq!(first_connection(addresses(), connect).await.unwrap().unwrap(), 3);
        assert_eq!(*tried.borrow(), [1, 3]);
    }

    #[tokio::test]
    async fn the_last_error_is_reported() {
        let refuse = |address: SocketAddr| async move { Err::<(), _>(Error::other(address.to_string())) };
        let error = first_connection(addresses(), refuse).await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "127.0.0.1:4");
        assert!(first_connection(Vec::new(), refuse).await.is_none());
    }
}
