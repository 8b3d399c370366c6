//! Relates the locations that have had the same key.
//!
//! A renamed folder takes its locations along. A file that is copied back to its old key gets a new location, while its
//! earlier versions stay at the first one.

use super::Trash;
use crate::ObjectError;
use std::collections::BTreeSet;
use stead_event::Position;
use stead_view::Locations;

/// The layout before the last rename of a folder above `key`.
fn before_rename(layout: &Locations, key: &str) -> Result<Option<Locations>, ObjectError> {
    let renamed: Option<Position> = layout.renames("", key)?.into_iter().max();
    Ok(renamed.map(|position| layout.at(position - 1)))
}

impl Trash<'_> {
    /// All keys that a location has had.
    pub(super) fn keys_of(&self, location: &str) -> Result<BTreeSet<String>, ObjectError> {
        let mut keys = BTreeSet::new();
        let mut next = Some(self.locations.clone());
        while let Some(layout) = next {
            let key = layout.key(location)?;
            next = before_rename(&layout, &key)?;
            keys.insert(key);
        }
        Ok(keys)
    }

    /// All locations that have had a key of this one, including itself.
    pub(super) fn namesakes(&self, location: &str) -> Result<BTreeSet<String>, ObjectError> {
        let mut locations = BTreeSet::from([location.to_owned()]);
        for key in self.keys_of(location)? {
            let mut next = Some(self.locations.clone());
            while let Some(layout) = next {
                locations.insert(layout.locate(&key)?);
                next = before_rename(&layout, &key)?;
            }
        }
        Ok(locations)
    }
}
