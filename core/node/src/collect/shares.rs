//! Divides a history budget among homes, and among the users whose changes fill it.

/// How much it matters to keep past content, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Worth {
    /// An overwritten file of which the same user has saved a later version that is also in the history.
    Surplus,
    /// The same for a program that saves by deleting or renaming the old file.
    Replaced,
    /// The last version that was overwritten.
    Previous,
    /// A deleted file.
    Deleted,
    /// A user's last version, which somebody else has overwritten or deleted.
    Displaced,
}

/// The content that one or more past states refer to.
#[derive(Clone, Copy)]
pub(super) struct Item {
    pub id: u128,
    pub worth: Worth,
    pub bytes: u64,
}

/// The history that one user's changes have left under one budget.
#[derive(Default)]
pub(super) struct Account {
    /// The most valuable first.
    kept: Vec<Item>,
    used: u64,
    pub evicted: Vec<u128>,
}

impl Account {
    /// Keeps the first of `items` that fit into `budget`.
    pub fn new(items: impl IntoIterator<Item = Item>, budget: u64) -> Self {
        let mut account = Self::default();
        for item in items {
            // An item that can never fit must not take the others with it.
            if item.bytes > budget {
                account.evicted.push(item.id);
            } else {
                account.used = account.used.saturating_add(item.bytes);
                account.kept.push(item);
            }
        }

        while account.used > budget {
            account.evict_last();
        }
        account
    }

    fn has_surplus(&self) -> bool {
        self.kept.last().is_some_and(|item| item.worth < Worth::Previous)
    }

    /// Returns the bytes that this frees.
    fn evict_last(&mut self) -> u64 {
        let Some(item) = self.kept.pop() else {
            return std::mem::take(&mut self.used);
        };
        self.used = self.used.saturating_sub(item.bytes);
        self.evicted.push(item.id);
        item.bytes
    }
}

fn total_used(accounts: &[Account]) -> u64 {
    accounts.iter().map(|account| account.used).fold(0, u64::saturating_add)
}

/// The max-min fair share: the most that each of the sizes may be if their sum may be `limit`.
fn fair_share(sizes: impl Iterator<Item = u64>, limit: u64) -> u64 {
    let mut sizes = Vec::from_iter(sizes);
    sizes.sort_unstable();

    let mut left = limit;
    for (index, size) in sizes.iter().enumerate() {
        let share = left / (sizes.len() - index) as u64;
        if *size > share {
            return share;
        }
        left -= size;
    }
    limit
}

/// Evicts until the accounts together fit into `limit`. An account within its fair share loses only surplus versions,
/// which must not push out the deleted files of another. One within a quarter of its share loses nothing.
pub(super) fn fit(accounts: &mut [Account], limit: u64) {
    let share = fair_share(accounts.iter().map(|account| account.used), limit);
    let mut total = total_used(accounts);

    while total > limit {
        let above = accounts
            .iter_mut()
            .filter(|account| account.used > if account.has_surplus() { share / 4 } else { share });
        let order = |account: &Account| (account.kept.last().map(|item| item.worth), u64::MAX - account.used);
        let Some(account) = above.min_by_key(|account| order(account)) else {
            break;
        };
        total = total.saturating_sub(account.evict_last());
    }
}

/// Evicts until the homes together fit into `limit`. A home within its fair share loses nothing, however many accounts
/// the others have.
pub(super) fn fit_homes(mut homes: Vec<&mut [Account]>, limit: u64) {
    let share = fair_share(homes.iter().map(|home| total_used(home)), limit);
    let mut total = homes.iter().map(|home| total_used(home)).fold(0, u64::saturating_add);

    // The largest goes first, because the others can keep whatever it frees below its share.
    homes.sort_by_cached_key(|home| std::cmp::Reverse(total_used(home)));
    for home in homes {
        let others = total.saturating_sub(total_used(home));
        fit(home, share.max(limit.saturating_sub(others)));
        total = others.saturating_add(total_used(home));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The id of each item is its index.
    fn account(worth: Worth, sizes: &[u64]) -> Account {
        let items = sizes.iter().zip(0..).map(|(bytes, id)| Item { id, worth, bytes: *bytes });
        Account::new(items, 100)
    }

    #[test]
    fn an_oversized_item_goes_alone() {
        assert_eq!(account(Worth::Deleted, &[101, 60, 40, 1]).evicted, [0, 3]);
    }

    #[test]
    fn an_account_within_its_fair_share_loses_nothing() {
        let mut accounts = [
            account(Worth::Previous, &[20, 20]),
            account(Worth::Deleted, &[30, 30, 30]),
            account(Worth::Surplus, &[1]),
        ];
        fit(&mut accounts, 100);
        assert_eq!(accounts.map(|account| account.used), [40, 30, 1]);
    }

    #[test]
    fn surplus_goes_before_deleted_files_of_a_larger_account() {
        let mut accounts = [account(Worth::Deleted, &[40, 30]), account(Worth::Surplus, &[10; 6])];
        fit(&mut accounts, 100);
        assert_eq!(accounts.map(|account| account.used), [70, 30]);
    }

    #[test]
    fn a_home_within_an_equal_share_keeps_even_its_surplus() {
        let mut small = [account(Worth::Surplus, &[10; 5])];
        let mut large = [(); 3].map(|()| account(Worth::Deleted, &[10; 3]));
        fit_homes(vec![&mut small[..], &mut large[..]], 100);
        assert_eq!((total_used(&small), total_used(&large)), (50, 50));
    }
}
