//! The trace files that Debian and Ubuntu expect each mirror to add to `project/trace`.

use crate::error::Result;
use crate::manifest::{Listing, Record, sha256};
use crate::repository::View;
use crate::store::Store;
use jiff::Timestamp;
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::{AssignedProject, Assignment};
use url::Url;

pub const DIRECTORY: &str = "project/trace";
const MAX_BYTES: u64 = 64 << 10;
/// The formats of `date -uR` and `date -u`.
const RFC_2822: &str = "%a, %d %b %Y %H:%M:%S +0000";
const FIRST_LINE: &str = "%a %b %e %H:%M:%S UTC %Y\n";

pub fn is_trace(path: &Path) -> bool {
    let rest = path.as_os_str().as_encoded_bytes().strip_prefix(DIRECTORY.as_bytes());
    rest.is_some_and(|rest| rest.starts_with(b"/"))
}

/// One sync, as the trace file describes it.
pub struct Trace<'a> {
    pub assignment: &'a Assignment,
    pub job: &'a AssignedProject,
    pub url: &'a str,
    pub started: i64,
    pub now: i64,
}

fn host_of(url: &str) -> Option<String> {
    Some(Url::parse(url).ok()?.host_str()?.trim_matches(['[', ']']).into())
}

impl Trace<'_> {
    /// The name under which clients reach this node.
    fn host(&self) -> String {
        let own = Some(self.assignment.node.hostname.clone()).filter(|name| !name.is_empty());
        let name = own.or_else(|| host_of(self.assignment.site.url.as_ref()?));
        name.unwrap_or_else(|| rustix::system::uname().nodename().to_string_lossy().replace('/', "-"))
    }

    /// The node's own trace file, and the lists of mirrors that it extends.
    ///
    /// ftpsync does not download `_hierarchy`, and reads the copy `_hierarchy.mirror` instead.
    pub fn paths(&self) -> [PathBuf; 4] {
        [&self.host(), "_hierarchy", "_hierarchy.mirror", "_traces"]
            .map(|name| Path::new(DIRECTORY).join(name))
    }

    /// Writes the files to [`Store::generated`], and adds them to `listing`.
    pub fn add(&self, store: &Store, source: &Listing, listing: &mut Listing) -> Result {
        let source = View { listing: source, origins: &[&store.source] };
        let read = |name: &str| -> Result<String> {
            let mut bytes = Vec::new();
            if let Some(file) = source.file(&Path::new(DIRECTORY).join(name))? {
                File::open(file)?.take(MAX_BYTES).read_to_end(&mut bytes)?;
            }
            Ok(String::from_utf8_lossy(&bytes).into())
        };
        let (host, upstream) = (self.host(), host_of(self.url).unwrap_or_default());
        let extend = |text: String, line: String| {
            let others = text.lines().filter(|other| other.split(' ').next() != Some(&host));
            others.chain([line.as_str()]).flat_map(|line| [line, "\n"]).collect::<String>()
        };
        let hierarchy = extend(read("_hierarchy")?, format!("{host} {host} {host} {upstream}"));
        let texts = [
            self.text(&read("master")?, listing, &upstream)?,
            hierarchy.clone(),
            hierarchy,
            extend(read("_traces")?, host.clone()),
        ];
        fs::create_dir_all(store.generated().join(DIRECTORY))?;
        for (path, text) in self.paths().iter().zip(texts) {
            let file = store.generated().join(path);
            fs::write(&file, text)?;
            fs::set_permissions(&file, Permissions::from_mode(0o644))?;
            let mut record = Record::new(&file.metadata()?, PathBuf::new)?;
            record.sha256 = Some(sha256(&file)?);
            listing.set(path, Some(record.into()))?;
        }
        Ok(())
    }

    fn text(&self, master: &str, listing: &Listing, upstream: &str) -> Result<String> {
        let (node, project) = (&self.assignment.node, &self.job.project);
        let date = |secs, format: &str| {
            let time = Timestamp::from_second(secs).unwrap_or(Timestamp::UNIX_EPOCH);
            time.strftime(format).to_string()
        };
        let mut architectures = BTreeSet::new();
        for row in listing.below("dists".as_ref()) {
            let (path, record) = row?;
            let name = path.file_name().and_then(|name| name.to_str()).filter(|_| record.is_dir());
            let found =
                name.and_then(|name| name.strip_prefix("binary-").or((name == "source").then_some(name)));
            architectures.extend(found.filter(|name| !name.contains(char::is_control)).map(String::from));
        }
        let architectures = Vec::from_iter(architectures).join(" ");
        let configuration = match project.exclude.is_empty() && self.job.selection.is_whole() {
            true => "ALL".into(),
            false => format!("INCLUDE {architectures}"),
        };
        let sponsor = node.sponsor.as_ref().map(|name| match &node.sponsor_url {
            Some(url) => format!("{name} <{url}>"),
            None => name.clone(),
        });
        let serial = master.lines().find_map(|line| line.strip_prefix("Archive serial:"));
        let fields = [
            ("Date", Some(date(self.now, RFC_2822))),
            ("Date-Started", Some(date(self.started, RFC_2822))),
            ("Archive serial", serial.map(|serial| serial.trim().into())),
            ("Creator", Some(concat!("stead ", env!("CARGO_PKG_VERSION")).into())),
            ("Running on host", Some(self.host())),
            ("Maintainer", self.assignment.site.contact.clone()),
            ("Sponsor", sponsor),
            ("Country", node.location.country.clone()),
            ("Location", node.location.city.clone()),
            ("Architectures", Some(architectures)),
            ("Architectures-Configuration", Some(configuration)),
            ("Upstream-mirror", Some(upstream.into())),
        ];
        let lines = fields.into_iter().filter_map(|(name, value)| Some(format!("{name}: {}\n", value?)));
        Ok(std::iter::once(date(self.now, FIRST_LINE)).chain(lines).collect())
    }
}
