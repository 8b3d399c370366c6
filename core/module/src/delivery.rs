//! Delivers messages in log order, at least once.
//!
//! The log is the queue. A [`Consumer`] turns its events into messages and stores its position. [`run`] retries each
//! message until the receiver accepts it, and gives up only on one that the receiver keeps rejecting.

use crate::Failure;
use std::time::Duration;
use stead_runtime::{Backoff, Rng};
use tokio::time::{Instant, sleep};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(60));
const SAVE_RETRY: Duration = Duration::from_secs(2);
/// The position is also stored at this interval within a batch, which limits repeats after a failover.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Poll interval for changes to a consumer that is waiting to retry.
const POLL: Duration = Duration::from_millis(250);

/// The result of sending a message once.
#[derive(Debug)]
#[non_exhaustive]
pub enum Attempt {
    /// The receiver accepted it.
    Delivered,
    /// The receiver is offline or failing, so the message is retried without limit.
    Failed(String),
    /// The receiver refuses this message, which counts towards [`Consumer::max_rejections`].
    Rejected(String),
}

/// The source and the receiver of one ordered series of messages.
pub trait Consumer: Send {
    /// The payload of one attempt.
    type Message: Send + Sync;
    /// The shortest time between saves, each of which appends to the log.
    const SAVE_DELAY: Duration = Duration::ZERO;

    /// Waits for the next messages. It returns an empty batch when idle, if a delayed save may be due.
    fn next(&mut self) -> impl Future<Output = Result<Vec<Self::Message>, Failure>> + Send;

    /// Sends a message that has been failing for this long.
    fn send(
        &mut self,
        message: &Self::Message,
        failing: Duration,
    ) -> impl Future<Output = Result<Attempt, Failure>> + Send;

    /// Stores the position after a message. With an error, the message becomes a dead letter.
    fn save(
        &mut self,
        message: &Self::Message,
        error: Option<&str>,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Shows the error that is being retried, or clears it.
    fn report(&self, error: Option<&str>);

    /// False once the consumer has changed, or another node is responsible for it.
    fn is_current(&self) -> bool;

    /// The number of rejections that make a dead letter.
    fn max_rejections(&self) -> u32 {
        u32::MAX
    }

    /// Whether a message is a dead letter that is being sent again. Later positions do not cover it.
    fn is_dead_letter(&self, _message: &Self::Message) -> bool {
        false
    }
}

/// Runs until the consumer is outdated or fails. Start again from the stored position in either case.
pub async fn run<C: Consumer>(consumer: &mut C, rng: &Rng) -> Result<(), Failure> {
    let (mut saved, mut unsaved) = (Instant::now(), None);
    while consumer.is_current() {
        for message in consumer.next().await? {
            let error = match deliver(consumer, &message, rng).await? {
                None => return Ok(()),
                Some(result) => result.err(),
            };
            if error.is_some()
                || consumer.is_dead_letter(&message)
                || saved.elapsed() >= C::SAVE_DELAY.max(SAVE_INTERVAL)
            {
                save(consumer, &message, error.as_deref()).await?;
                (saved, unsaved) = (Instant::now(), None);
            } else {
                unsaved = Some(message);
            }
        }
        if let Some(message) = unsaved.take_if(|_| saved.elapsed() >= C::SAVE_DELAY) {
            save(consumer, &message, None).await?;
            saved = Instant::now();
        }
    }
    Ok(())
}

/// Returns the error of a dead letter, or `None` if the consumer is outdated.
async fn deliver<C: Consumer>(
    consumer: &mut C,
    message: &C::Message,
    rng: &Rng,
) -> Result<Option<Result<(), String>>, Failure> {
    let (started, mut failures, mut rejections) = (Instant::now(), 0, 0);
    while consumer.is_current() {
        let attempt = consumer.send(message, started.elapsed()).await?;
        rejections += u32::from(matches!(attempt, Attempt::Rejected(_)));
        let result = match attempt {
            Attempt::Delivered => Ok(()),
            Attempt::Rejected(error) if rejections >= consumer.max_rejections() => Err(error),
            Attempt::Rejected(error) | Attempt::Failed(error) => {
                failures += 1;
                consumer.report(Some(&error));
                pause(consumer, BACKOFF.delay(failures, rng)).await;
                continue;
            }
        };
        consumer.report(None);
        return Ok(Some(result));
    }
    Ok(None)
}

/// Retries, so that a full disk does not repeat the deliveries. Delivery must not continue past an unsaved dead letter, so
/// this fails if the consumer is outdated first.
async fn save<C: Consumer>(
    consumer: &mut C,
    message: &C::Message,
    error: Option<&str>,
) -> Result<(), Failure> {
    while let Err(failure) = consumer.save(message, error).await {
        consumer.report(Some(&failure.message));
        pause(consumer, SAVE_RETRY).await;
        if !consumer.is_current() {
            return Err(failure);
        }
    }
    consumer.report(None);
    Ok(())
}

async fn pause(consumer: &mut impl Consumer, duration: Duration) {
    let started = Instant::now();
    while started.elapsed() < duration && consumer.is_current() {
        sleep(POLL.min(duration.saturating_sub(started.elapsed()))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails for 25 hours, always rejects message 2, and cannot save at first.
    #[derive(Default)]
    struct Receiver {
        received: Vec<u8>,
        saved: Vec<(u8, bool)>,
        has_space: bool,
    }

    impl Consumer for Receiver {
        type Message = u8;

        async fn next(&mut self) -> Result<Vec<u8>, Failure> {
            Ok(vec![1, 2, 3, 4])
        }

        async fn send(&mut self, message: &u8, failing: Duration) -> Result<Attempt, Failure> {
            if *message == 1 && failing < Duration::from_hours(25) {
                return Ok(Attempt::Failed("500".into()));
            }
            self.received.push(*message);
            Ok(if *message == 2 { Attempt::Rejected("400".into()) } else { Attempt::Delivered })
        }

        async fn save(&mut self, message: &u8, error: Option<&str>) -> Result<(), Failure> {
            if !std::mem::replace(&mut self.has_space, true) {
                return Err(Failure::new(crate::codes::DISK_FULL, "full"));
            }
            self.saved.push((*message, error.is_some()));
            Ok(())
        }

        fn report(&self, _: Option<&str>) {}

        fn is_current(&self) -> bool {
            !self.saved.contains(&(4, false))
        }

        fn max_rejections(&self) -> u32 {
            2
        }
    }

    #[tokio::test(start_paused = true)]
    async fn order_survives_a_day_of_failures_and_only_rejections_make_dead_letters() {
        let mut receiver = Receiver::default();
        run(&mut receiver, &Rng::seeded(1)).await.unwrap();
        assert_eq!(receiver.received, [1, 2, 2, 3, 4]);
        assert_eq!(receiver.saved, [(1, false), (2, true), (4, false)]);
    }
}
