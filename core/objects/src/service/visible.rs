//! Removes the contents of closed folders from listings.

use super::ObjectError;
use stead_auth::access::files::FileAccess;
use stead_view::{ListQuery, ObjectRecord, Page, UploadPage, UploadQuery, VersionPage, VersionQuery};

/// The origin of a name in a listing. The folder that closed a past one may have been deleted since.
pub(super) enum Origin<'a> {
    Present,
    PastState(&'a ObjectRecord),
    PastPrefix,
}

type IsShown<'a> = &'a mut dyn FnMut(&str, Origin<'_>) -> bool;

/// A page of a listing.
pub(super) trait Listed {
    type Query: Clone;

    fn retain(&mut self, is_shown: IsShown<'_>);

    fn is_empty(&self) -> bool;

    /// The key after which the next page starts, if there is one.
    fn next_key(&self) -> Option<&str>;

    fn continue_after(&mut self, key: String);

    /// Lets the next page start after the last entry of this one.
    fn continue_after_last(&mut self);

    /// Turns the query of this page into that of the next.
    fn advance(self, query: &mut Self::Query);
}

/// Reads a page of an authorized listing of `prefix`. It can be short, but is empty only at the end.
pub(super) fn visible_page<P: Listed>(
    files: Option<&FileAccess<'_>>,
    prefix: &str,
    query: &P::Query,
    read: impl Fn(&P::Query) -> Result<P, stead_view::ViewError>,
) -> Result<P, ObjectError> {
    let Some(files) = files else {
        return Ok(read(query)?);
    };

    let mut query = query.clone();
    loop {
        let mut page = read(&query)?;
        let mut failure = None;
        page.retain(&mut |key, origin| {
            is_shown(files, prefix, key, origin).unwrap_or_else(|error| {
                failure = Some(error);
                false
            })
        });
        if let Some(error) = failure {
            return Err(error);
        }

        let Some(next) = page.next_key() else {
            return Ok(page);
        };
        if !page.is_empty() {
            // The marker of the next page must not name a hidden key.
            page.continue_after_last();
            return Ok(page);
        }

        let end = files.hiding_folder(prefix, next)?.map(|folder| format!("{folder}{}", char::MAX));
        if let Some(end) = end.filter(|end| end.as_str() > next) {
            page.continue_after(end);
        }
        page.advance(&mut query);
    }
}

fn is_shown(
    files: &FileAccess<'_>,
    prefix: &str,
    key: &str,
    origin: Origin<'_>,
) -> Result<bool, ObjectError> {
    if files.hiding_folder(prefix, key)?.is_some() {
        return Ok(false);
    }
    match origin {
        Origin::Present => Ok(true),
        Origin::PastState(state) => files.may_find_past(key, state),
        Origin::PastPrefix => files.may_find_past_prefix(key),
    }
}

impl Listed for Page {
    type Query = ListQuery;

    fn retain(&mut self, is_shown: IsShown<'_>) {
        self.objects.retain(|(key, record)| {
            is_shown(key, record.superseded.map_or(Origin::Present, |_| Origin::PastState(record)))
        });
        self.prefixes.retain(|prefix| is_shown(prefix, Origin::Present));
    }

    fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.prefixes.is_empty()
    }

    fn next_key(&self) -> Option<&str> {
        self.next.as_deref()
    }

    fn continue_after(&mut self, key: String) {
        self.next = Some(key);
    }

    fn continue_after_last(&mut self) {
        self.next = self.objects.last().map(|(key, _)| key).max(self.prefixes.last()).cloned();
    }

    fn advance(self, query: &mut ListQuery) {
        query.after = self.next;
    }
}

impl Listed for VersionPage {
    type Query = VersionQuery;

    fn retain(&mut self, is_shown: IsShown<'_>) {
        self.versions.retain(|version| is_shown(&version.key, Origin::PastState(&version.record)));
        self.prefixes.retain(|prefix| is_shown(prefix, Origin::PastPrefix));
    }

    fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.prefixes.is_empty()
    }

    fn next_key(&self) -> Option<&str> {
        self.next.as_ref().map(|(key, _)| key.as_str())
    }

    fn continue_after(&mut self, key: String) {
        self.next = Some((key, None));
    }

    fn continue_after_last(&mut self) {
        let version =
            self.versions.last().map(|last| (last.key.clone(), Some(last.record.version_id().to_owned())));
        self.next = version.max(self.prefixes.last().map(|prefix| (prefix.clone(), None)));
    }

    fn advance(self, query: &mut VersionQuery) {
        let (key, version) = self.next.unzip();
        query.key_marker = key;
        query.version_marker = version.flatten();
    }
}

impl Listed for UploadPage {
    type Query = UploadQuery;

    fn retain(&mut self, is_shown: IsShown<'_>) {
        self.uploads.retain(|upload| is_shown(&upload.key, Origin::Present));
        self.prefixes.retain(|prefix| is_shown(prefix, Origin::Present));
    }

    fn is_empty(&self) -> bool {
        self.uploads.is_empty() && self.prefixes.is_empty()
    }

    fn next_key(&self) -> Option<&str> {
        self.next.as_ref().map(|(key, _)| key.as_str())
    }

    fn continue_after(&mut self, key: String) {
        self.next = Some((key, None));
    }

    fn continue_after_last(&mut self) {
        let upload = self.uploads.last().map(|last| (last.key.clone(), Some(last.id.to_string())));
        self.next = upload.max(self.prefixes.last().map(|prefix| (prefix.clone(), None)));
    }

    fn advance(self, query: &mut UploadQuery) {
        let (key, upload) = self.next.unzip();
        query.key_marker = key;
        query.upload_marker = upload.flatten();
    }
}
