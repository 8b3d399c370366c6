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
    /// The query and the page use the caller's [short paths](stead_auth::access::ShortPath).
    pub fn browse(
        &self,
        who: &Identity,
        bucket: &str,
        query: &ListQuery,
    ) -> Result<(Page, Position), ObjectError> {
        let mut short_paths = who.short_paths().iter();
        if let Some(path) =
            short_paths.find(|path| path.bucket == bucket && query.prefix.starts_with(&path.short))
        {
            return self.list_under(who, bucket, query, (&path.short, &path.real));
        }

        if !self.lists_only_folders(who, bucket, query) {
            return self.list(who, bucket, query);
        }
        let mut page = Page::default();
        let folders = who.listed_folders(bucket, &query.prefix);

        // The API passes a cursor as a real key.
        let shown_after = |(shown, real): &(&str, &str)| {
            let rest = query.after.as_ref()?.strip_prefix(real)?;
            Some(format!("{shown}{rest}"))
        };
        let after = folders.iter().find_map(shown_after).or_else(|| query.after.clone());
        let query = &ListQuery { after, ..query.clone() };

        match query.delimiter.as_deref() {
            _ if query.max == 0 => {}
            Some("/") => self.list_next_segments(bucket, query, &folders, &mut page)?,
            _ => self.list_folder_contents(who, bucket, query, &folders, &mut page)?,
        }
        Ok((page, self.context.views.names()?.position()?))
    }

    /// Lists a folder under the prefix `shown`, with which the query's prefix starts.
    fn list_under(
        &self,
        who: &Identity,
        bucket: &str,
        query: &ListQuery,
        (shown, real): (&str, &str),
    ) -> Result<(Page, Position), ObjectError> {
        let to_real = |key: &str| key.strip_prefix(shown).map(|rest| format!("{real}{rest}"));
        let after = query.after.as_deref();
        let is_past_end = after.is_some_and(|after| after > shown && !after.starts_with(shown));
        let stored = ListQuery {
            prefix: format!("{real}{}", &query.prefix[shown.len()..]),
            after: after.and_then(to_real),
            delimiter: query.delimiter.clone(),
            max: if is_past_end { 0 } else { query.max },
        };

        let (mut page, position) = self.list(who, bucket, &stored)?;
        let objects = page.objects.iter_mut().map(|(key, _)| key);
        for key in objects.chain(&mut page.prefixes).chain(&mut page.next) {
            key.replace_range(..real.len(), shown);
        }
        Ok((page, position))
    }

    fn list_next_segments(
        &self,
        bucket: &str,
        query: &ListQuery,
        folders: &[(&str, &str)],
        page: &mut Page,
    ) -> Result<(), ObjectError> {
        let names = self.context.views.names()?;
        for (folder, real) in folders {
            let Some(slash) = folder[query.prefix.len()..].find('/') else {
                continue;
            };
            let segment = &folder[..=query.prefix.len() + slash];
            let previous = page.prefixes.last().or(query.after.as_ref());
            let first_key = ListQuery { prefix: (*real).to_owned(), max: 1, ..ListQuery::default() };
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
        folders: &[(&str, &str)],
        page: &mut Page,
    ) -> Result<(), ObjectError> {
        for &(folder, real) in folders {
            // One more key than fits shows that there is another page.
            let part = ListQuery {
                prefix: folder.to_owned(),
                after: query.after.clone(),
                delimiter: None,
                max: query.max + 1 - page.objects.len(),
            };
            let found = match self.list_under(who, bucket, &part, (folder, real)) {
                Err(ObjectError::Denied { .. }) => continue,
                result => result?.0,
            };
            page.objects.extend(found.objects);
            if page.objects.len() > query.max || found.next.is_some() {
                page.objects.truncate(query.max);
                page.next = page.objects.last().map(|(key, _)| key.clone());
                break;
            }
        }
        Ok(())
    }
}
