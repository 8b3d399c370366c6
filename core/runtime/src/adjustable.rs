//! A shared value that can change at runtime.

use std::sync::Arc;
use tokio::sync::watch;

/// A shared value that can change at runtime. Cheap to clone; all clones see the same value.
#[derive(Clone, Debug)]
pub struct Adjustable<T>(Arc<watch::Sender<T>>);

impl<T: Clone + PartialEq> Adjustable<T> {
    /// Creates it with an initial value.
    pub fn new(value: T) -> Self {
        Self(Arc::new(watch::Sender::new(value)))
    }

    /// The current value.
    pub fn get(&self) -> T {
        self.0.borrow().clone()
    }

    /// Sets the value, and wakes the waiters if it has changed.
    pub fn set(&self, value: T) {
        self.0.send_if_modified(|now| {
            let differs = *now != value;
            if differs {
                *now = value;
            }
            differs
        });
    }

    /// Subscribes to future changes.
    pub fn changes(&self) -> Changes<T> {
        Changes(self.0.subscribe())
    }
}

impl<T: Clone + PartialEq + Default> Default for Adjustable<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

/// Waits for changes of a value.
pub struct Changes<T>(watch::Receiver<T>);

impl<T> Changes<T> {
    /// Waits for a change since the previous call. Never returns once all writers are dropped.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_different_value_wakes_a_waiter() {
        let value = Adjustable::new(1);
        let mut changes = value.changes();
        value.set(1);
        assert!(poll_change(&mut changes).await.is_none());
        value.clone().set(2);
        assert_eq!(value.get(), 2);
        assert!(poll_change(&mut changes).await.is_some());
        assert!(poll_change(&mut changes).await.is_none());
    }

    /// Whether there is a change at once.
    async fn poll_change<T>(changes: &mut Changes<T>) -> Option<()> {
        tokio::select! {
            biased;
            () = changes.next() => Some(()),
            () = std::future::ready(()) => None,
        }
    }
}
