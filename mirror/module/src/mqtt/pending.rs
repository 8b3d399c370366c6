//! Combines announcements, and slows down the requests for a project that is announced continuously.

use std::collections::BTreeMap;

/// The longest pause between two requests for one project, in ticks.
const MAX_PAUSE: u32 = 11;

#[derive(Default)]
pub struct Pending(BTreeMap<String, Entry>);

#[derive(Default)]
struct Entry {
    announced: bool,
    /// Ticks until the next request is allowed.
    remaining: u32,
    next_pause: u32,
}

impl Pending {
    pub fn add<'a>(&mut self, projects: impl IntoIterator<Item = &'a String>) {
        for project in projects {
            self.0.entry(project.clone()).or_default().announced = true;
        }
    }

    /// Advances by one tick, and returns the projects to sync now.
    pub fn tick(&mut self) -> Vec<String> {
        let mut due = Vec::new();
        self.0.retain(|project, entry| {
            if entry.remaining > 0 {
                entry.remaining -= 1;
                return true;
            }
            let announced = std::mem::take(&mut entry.announced);
            if announced {
                due.push(project.clone());
                entry.remaining = entry.next_pause;
                entry.next_pause = (entry.next_pause * 2 + 1).min(MAX_PAUSE);
            }
            announced
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_throttled_without_losing_its_last_message_or_delaying_others() {
        let (mut pending, busy, quiet) = (Pending::default(), "busy".to_owned(), "quiet".to_owned());
        let mut requests = Vec::new();
        for tick in 0..80 {
            pending.add((tick < 40).then_some(&busy));
            pending.add((tick == 20).then_some(&quiet));
            let due = pending.tick();
            assert_eq!(due.contains(&quiet), tick == 20);
            requests.extend(due.contains(&busy).then_some(tick));
        }
        assert_eq!(requests, [0, 1, 3, 7, 15, 27, 39]);
        assert!(pending.0.is_empty());
    }
}
