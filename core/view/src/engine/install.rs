//! Installs a snapshot from another node: its log lines, which are folded here unless its views were staged.
//!
//! A new node, or one that lags beyond the write-ahead log, catches up this way. The installation is atomic, so after a
//! crash the node resumes from its previous state.

use super::{Core, checkpoint, rebuild};
use crate::database;
use crate::error::ViewError;
use crate::projection::Projections;
use crate::tables::Tables;
use bytes::Bytes;
use redb::Durability;
use stead_event::Tenant;
use stead_log::archive;
use stead_log::purge::Purge;
use stead_log::{LogPoint, MachineError, Marker, NextLines, Tail};

impl Core {
    /// Installs the lines and their marker.
    pub(super) fn install_snapshot(&mut self, next: NextLines<'_>, marker: Marker) -> Result<(), ViewError> {
        self.ready()?;
        let taken = self.take_over(next, marker);
        if let Err(error) = &taken {
            // These lines lack their marker, so a checkpoint must not make them durable.
            self.broken = Some(format!("snapshot installation failed: {error}"));
        }
        taken
    }

    fn take_over(&mut self, next: NextLines<'_>, marker: Marker) -> Result<(), ViewError> {
        let staged = self.staged.take();
        let mut has_gap = false;
        loop {
            match next() {
                Ok(Some((tenant, lines))) => {
                    has_gap |= self.skip_archived(&tenant, &lines)?;
                    if has_gap || staged.is_some() {
                        self.store_lines(&tenant, &lines)?;
                    } else {
                        self.adopt_lines(&tenant, &lines)?;
                    }
                }
                Ok(None) => break,
                Err(MachineError::Damaged(why)) => return Err(ViewError::Diverged(why)),
                Err(error) => {
                    return Err(ViewError::Io {
                        what: "install a snapshot".into(),
                        source: std::io::Error::other(error.to_string()),
                    });
                }
            }
        }
        self.marker = marker;
        if has_gap {
            checkpoint::fetch_file(&self.paths.log, &self.store, &self.options.mirror)?;
        }
        if let Some(database) = staged {
            return self.install(database);
        }
        if has_gap {
            self.sync_log_and_blocks()?;
            let progress = self.progress();
            let cache_bytes = self.options.cache_bytes;
            let database = rebuild::rebuild_in_place(
                &self.paths,
                &self.shared.modules,
                &progress,
                cache_bytes,
                &mut |_, _| {},
            )?;
            return self.put_in_service(database, progress);
        }
        let database = self.shared.database()?;
        let mut transaction = database.begin_write()?;
        transaction.set_durability(Durability::None)?;
        database::set_marker(&mut Tables::new(&transaction), &self.marker)?;
        self.shared.commit(transaction)?;
        drop(database);
        self.shared.count_configured();
        self.checkpoint().map(drop)
    }

    /// Continues a log after its archived segments, if `lines` start there. The system log has arrived before.
    fn skip_archived(&mut self, tenant: &Tenant, lines: &[Bytes]) -> Result<bool, ViewError> {
        let next = self.writer(tenant)?.head().seq + 1;
        let first = lines.first().and_then(|line| archive::position_of(line));
        let Some(first) = first.filter(|first| *first > next) else {
            return Ok(false);
        };
        let record = Tail::open(&self.paths.log).and_then(|tail| archive::last_record(&tail));
        let head = record.map_err(ViewError::log(tenant))?.map(|record| record.span(tenant).archived);
        // The writer refuses any other gap.
        let Some(head) = head.filter(|head| head.seq + 1 == first) else {
            return Ok(false);
        };
        let start = LogPoint { head, segment: first, offset: 0 };
        let writer = self.open_writer(tenant, start)?;
        self.writers.insert(tenant.clone(), writer);
        Ok(true)
    }

    fn store_lines(&mut self, tenant: &Tenant, lines: &[Bytes]) -> Result<(), ViewError> {
        let writer = self.writer(tenant)?;
        let pushed = lines.iter().try_for_each(|line| writer.push_unparsed(line));
        pushed.and_then(|()| writer.flush()).map_err(ViewError::log(tenant))
    }

    fn adopt_lines(&mut self, tenant: &Tenant, lines: &[Bytes]) -> Result<(), ViewError> {
        let database = self.shared.database()?;
        let writer = self.writer(tenant)?;
        let mut events = Vec::with_capacity(lines.len());
        for line in lines {
            events.push(writer.push_line(line).map_err(ViewError::log(tenant))?);
        }
        writer.flush().map_err(ViewError::log(tenant))?;
        let (head, point) = (writer.head(), writer.point());
        let mut transaction = database.begin_write()?;
        transaction.set_durability(Durability::None)?;
        {
            let mut tables = Tables::new(&transaction);
            let mut projections = Projections::new(&self.shared.modules);
            for event in &events {
                projections.fold(&mut tables, tenant, event)?;
            }
            projections.finish(&mut tables)?;
            database::set_point(&mut tables, tenant, &point)?;
        }
        let publication = self.shared.tail.begin_publication();
        self.shared.commit(transaction)?;
        self.shared.tail.publish(tenant, head);
        drop(publication);
        let purges = events.iter().filter_map(|event| Purge::decode(tenant, &event.body));
        self.forget(purges.map(|purge| (purge.tenant, purge.position)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::testing::{create, marker, open};
    use bytes::Bytes;
    use stead_event::Tenant;
    use stead_log::{Machine, MachineError, Tail};

    /// Lines of `main` in `tail` after a position, a few at a time.
    fn lines(
        tail: &Tail,
        mut after: u64,
    ) -> impl FnMut() -> Result<Option<(Tenant, Vec<Bytes>)>, MachineError> {
        let tail = tail.clone();
        move || {
            let lines = tail.read(&Tenant::main(), after + 1, 7).unwrap();
            after += lines.len() as u64;
            let bytes: Vec<Bytes> = lines.into_iter().map(|line| line.bytes).collect();
            Ok((!bytes.is_empty()).then(|| (Tenant::main(), bytes)))
        }
    }

    #[test]
    fn what_is_taken_over_is_what_the_other_has_and_goes_on_with_it() {
        let [one, two] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (mut first, first_views, first_tail) = open(one.path(), "aa");
        let (mut second, second_views, second_tail) = open(two.path(), "bb");
        for number in 1..=40 {
            first.apply(vec![create(number)]).unwrap();
            if number <= 3 {
                second.apply(vec![create(number)]).unwrap();
            }
        }
        second.install_snapshot(&mut lines(&first_tail, 3), marker(40)).unwrap();
        assert_eq!(second.applied(), marker(40));
        assert_eq!(second.heads(), first.heads());
        for engine in [&mut first, &mut second] {
            engine.apply(vec![create(41)]).unwrap();
        }
        let main = Tenant::main();
        assert_eq!(second_tail.head(&main), first_tail.head(&main));
        assert_eq!(second_views.dump_hash().unwrap(), first_views.dump_hash().unwrap());
        assert_eq!(second_views.names().unwrap().buckets().unwrap().len(), 41);
    }

    #[test]
    fn a_tenant_s_lines_change_only_its_own_tables() {
        let [one, two] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (mut first, first_views, tail) = open(one.path(), "aa");
        let (mut second, second_views, _) = open(two.path(), "bb");
        let (acme, mut entry): (Tenant, _) = ("acme".parse().unwrap(), create(1));
        entry.appends[0].tenant = acme.clone();
        first.apply(vec![entry]).unwrap();
        let lines = tail.read(&acme, 1, 1).unwrap().into_iter().map(|line| line.bytes);
        let mut chunk = Some((acme, lines.collect()));
        second.install_snapshot(&mut || Ok(chunk.take()), marker(1)).unwrap();
        assert!(second_views.names().unwrap().buckets().unwrap().is_empty());
        assert_eq!(second_views.dump_hash().unwrap(), first_views.dump_hash().unwrap());
    }

    #[test]
    fn lines_that_do_not_follow_are_refused_and_leave_nothing_behind() {
        let [one, two] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (mut first, _, first_tail) = open(one.path(), "aa");
        for number in 1..=20 {
            first.apply(vec![create(number)]).unwrap();
        }
        let (mut second, views, _) = open(two.path(), "bb");
        second.apply(vec![create(1)]).unwrap();
        second.checkpoint().unwrap();
        // The first chunk follows; then one is left out.
        let mut from = lines(&first_tail, 1);
        let mut count = 0;
        let mut gap = || {
            count += 1;
            if count == 2 {
                from()?;
            }
            from()
        };
        assert!(second.install_snapshot(&mut gap, marker(20)).is_err());
        assert!(second.apply(vec![create(2)]).is_err(), "it must be opened again first");
        drop((second, views));
        let (second, views, tail) = open(two.path(), "bb");
        assert_eq!(second.applied(), marker(1));
        assert_eq!(tail.head(&Tenant::main()).seq, 1);
        assert_eq!(views.names().unwrap().buckets().unwrap().len(), 1);
    }
}
