//! Request coalescing: concurrent callers share one request.

use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

/// A shared request. A caller only gets the result of a request that started after its call, so it never sees stale
/// state.
#[derive(Default)]
pub(crate) struct Coalesced<T> {
    /// The number of requests started.
    asked: AtomicU64,
    /// The number and the result of the last completed request.
    last: Mutex<(u64, Option<T>)>,
}

impl<T: Clone> Coalesced<T> {
    /// Returns the result of a request that starts after this call. Runs `ask` unless another caller already has.
    pub async fn get<F>(&self, ask: impl FnOnce() -> F) -> Option<T>
    where
        F: Future<Output = Option<T>>,
    {
        let came = self.asked.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 > came {
            return last.1.clone();
        }
        let number = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let answer = ask().await;
        *last = (number, answer.clone());
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn who_came_before_a_question_shares_its_answer_and_who_came_during_it_does_not() {
        let (truth, common) = (AtomicU64::new(0), Coalesced::default());
        let ask = || async {
            let read = truth.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(10)).await;
            Some(read)
        };
        let late = |after: u64| {
            let (common, ask) = (&common, &ask);
            async move {
                tokio::time::sleep(Duration::from_millis(after)).await;
                common.get(ask).await
            }
        };
        let answers = join_all([0, 1, 2, 3, 11, 12].map(late)).await;
        assert_eq!(answers, [0, 1, 1, 1, 2, 2].map(Some));
        // One who gives up leaves the question to the next.
        assert!(tokio::time::timeout(Duration::from_millis(1), common.get(ask)).await.is_err());
        assert_eq!(common.get(ask).await, Some(4));
    }
}
