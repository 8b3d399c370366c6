//! Listings for users who may use only some folders of a bucket.

use super::list::Listing;
use super::{ObjectError, Reader};
use stead_auth::Identity;
use stead_auth::access::Action;
use stead_event::Position;
use stead_view::{ListQuery, Page};

impl Reader {
    /// Whether [`Self::browse`] would show only the way to the caller's folders.
    pub fn lists_only_folders(&self, who: &Identity, bucket: &str, query: &ListQuery) -> bool {
        let listing = Listing::new(who, &query.prefix, query.delimiter.as_deref(), query.max);
        matches!(query.delimiter.as_deref(), None | Some("" | "/"))
            && self.context.check_caller(who).is_ok()
            && self
                .context
                .access()
                .lists_only_folders(&listing.ask(Action::ListBucket, bucket), &query.prefix)
    }

    /// Like [`Self::list`]. Above its home and shared folders, a caller who may not list everything sees only those.
    pub fn browse(
        &self,
        who: &Identity,
        bucket: &str,
        query: &ListQuery,
    ) -> Result<(Page, Position), ObjectError> {
        if !self.lists_only_folders(who, bucket, query) {
            return self.list(who, bucket, query);
        }
        let mut page = Page::default();
        let folders = who.folders_below(bucket, &query.prefix);
        match query.delimiter.as_deref() {
            _ if query.max == 0 => {}
            Some("/") => self.list_next_segments(bucket, query, &folders, &mut page)?,
            _ => self.list_folder_contents(who, bucket, query, &folders, &mut page)?,
        }
        Ok((page, self.context.views.names()?.position()?))
    }

    fn list_next_segments(
        &self,
        bucket: &str,
        query: &ListQuery,
        folders: &[&str],
        page: &mut Page,
    ) -> Result<(), ObjectError> {
        let names = self.context.views.names()?;
        for folder in folders {
            let Some(slash) = folder[query.prefix.len()..].find('/') else {
                continue;
            };
            let segment = &folder[..=query.prefix.len() + slash];
            let previous = page.prefixes.last().or(query.after.as_ref());
            let first_key = ListQuery { prefix: (*folder).to_owned(), max: 1, ..ListQuery::default() };
            if previous.is_some_and(|previous| segment <= previous.as_str())
                || names.list(bucket, &first_key)?.objects.is_empty()
            {
                continue;
            }
            if page.prefixes.len() == query.max {
                page.next = page.prefixes.last().cloned();
                break;
            }
            page.prefixes.push(segment.to_owned());
        }
        Ok(())
    }

    fn list_folder_contents(
        &self,
        who: &Identity,
        bucket: &str,
        query: &ListQuery,
        folders: &[&str],
        page: &mut Page,
    ) -> Result<(), ObjectError> {
        for folder in folders {
            // One more key than fits shows that there is another page.
            let part = ListQuery {
                prefix: (*folder).to_owned(),
                after: query.after.clone(),
                delimiter: None,
                max: query.max + 1 - page.objects.len(),
            };
            match self.list(who, bucket, &part) {
                Err(ObjectError::Denied { .. }) => continue,
                result => page.objects.extend(result?.0.objects),
            }
            if page.objects.len() > query.max {
                page.objects.truncate(query.max);
                page.next = page.objects.last().map(|(key, _)| key.clone());
                break;
            }
        }
        Ok(())
    }
}
