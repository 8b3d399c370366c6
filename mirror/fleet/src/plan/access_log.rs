//! Derives demand from access logs in the common or combined format of nginx and Apache.

use super::{Demand, Scope, Source};
use crate::error::DEMAND;
use crate::options::Aliases;
use crate::route::Client;
use crate::{Error, Fleet};
use jiff::Timestamp;
use serde::Serialize;
use std::collections::{BTreeSet, HashMap};
use std::io::{self, BufRead, BufReader, Read};
use std::net::IpAddr;

const MAX_LINE_BYTES: u64 = 64 << 10;
const MAX_CACHED_CLIENTS: usize = 100_000;

/// A longer gap between requests is a missing log or a wrong clock, not idle time.
const MAX_GAP_HOURS: i64 = 7 * 24;

/// The lines of one log, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LogSummary {
    /// Successful `GET` requests for the fleet's projects.
    pub downloads: u64,
    /// Other requests.
    pub ignored: u64,
    /// Lines in another format.
    pub malformed: u64,
}

/// Accumulates logs, which may be consecutive or come from several servers.
pub struct AccessLogs<'a, 'b> {
    totals: Demand<'a>,
    prefix: &'b str,
    aliases: Aliases,
    locate: &'b dyn Fn(IpAddr) -> Client,
    regions: HashMap<IpAddr, Option<String>>,
    hours: BTreeSet<i64>,
}

impl<'a, 'b> AccessLogs<'a, 'b> {
    /// `prefix` is the directory that contains the projects on the logging server.
    pub fn new(
        fleet: &'a Fleet,
        scope: Scope,
        prefix: &'b str,
        locate: &'b dyn Fn(IpAddr) -> Client,
    ) -> Self {
        Self {
            totals: Demand::new(fleet, scope, Source::AccessLogs),
            prefix: prefix.trim_matches('/'),
            aliases: Aliases::default(),
            locate,
            regions: HashMap::new(),
            hours: BTreeSet::new(),
        }
    }

    /// Counts requests below these HTTP aliases for their projects.
    pub fn with_aliases(self, aliases: Aliases) -> Self {
        Self { aliases, ..self }
    }

    /// Reads a plain or gzip-compressed log. Fails if most of its lines are malformed.
    pub fn read(&mut self, name: &str, mut log: impl BufRead) -> Result<LogSummary, Error> {
        let failed = |error| Error::new(DEMAND, format!("cannot read {name}: {error}"));
        let summary = match log.fill_buf().map_err(failed)? {
            [0x1f, 0x8b, ..] => {
                self.read_lines(&mut BufReader::new(flate2::bufread::MultiGzDecoder::new(log)))
            }
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
                Err(io::Error::other("the file is UTF-16; convert it to UTF-8"))
            }
            _ => self.read_lines(&mut log),
        }
        .map_err(failed)?;
        let parsed = summary.downloads + summary.ignored;
        if summary.malformed > parsed {
            let (malformed, lines) = (summary.malformed, summary.malformed + parsed);
            return Err(Error::new(
                DEMAND,
                format!("{name}: {malformed} of {lines} lines are not in common or combined log format"),
            ));
        }
        Ok(summary)
    }

    /// The average over the hours that the logs span.
    pub fn finish(mut self) -> Demand<'a> {
        let gaps = self.hours.iter().zip(self.hours.iter().skip(1)).map(|(earlier, later)| later - earlier);
        let hours = 1 + gaps.map(|gap| if gap > MAX_GAP_HOURS { 1 } else { gap }).sum::<i64>();
        for bytes in self.totals.rates.values_mut().flat_map(|regions| regions.values_mut()) {
            *bytes *= 24.0 / hours as f64;
        }
        self.totals
    }

    fn read_lines(&mut self, log: &mut dyn BufRead) -> io::Result<LogSummary> {
        let (mut summary, mut line) = (LogSummary::default(), Vec::new());
        while log.take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? > 0 {
            if !line.ends_with(b"\n") {
                log.skip_until(b'\n')?;
            }
            let text = String::from_utf8_lossy(&line);
            if text.trim().contains('\r') && summary == LogSummary::default() {
                return Err(io::Error::other("lines end with a carriage return; convert them to LF"));
            } else if !text.trim().is_empty() {
                match Request::parse(stead_text::strip_bom(&text)).map(|request| self.count(&request)) {
                    Some(true) => summary.downloads += 1,
                    Some(false) => summary.ignored += 1,
                    None => summary.malformed += 1,
                }
            }
            line.clear();
        }
        Ok(summary)
    }

    /// Returns whether the request is a download of a project.
    fn count(&mut self, request: &Request) -> bool {
        self.hours.insert(request.time.as_second() / 3600);
        let Some(target) = request.line.strip_prefix("GET ").filter(|_| matches!(request.status, 200 | 206))
        else {
            return false;
        };
        let target =
            percent_encoding::percent_decode_str(target.split([' ', '?']).next().unwrap_or_default())
                .decode_utf8_lossy()
                .replace("//", "/");
        let target = target.trim_start_matches('/');
        let resolved = self.aliases.resolve(target.as_bytes());
        let path = match &resolved {
            Some(path) => str::from_utf8(path).ok(),
            None => target.strip_prefix(self.prefix),
        };
        let Some((project, path)) = path.and_then(|path| path.trim_start_matches('/').split_once('/')) else {
            return false;
        };
        if self.regions.len() >= MAX_CACHED_CLIENTS {
            self.regions.clear();
        }
        let region = request.address.and_then(|address| {
            let locate = || self.totals.scope.client_region(self.totals.fleet, &(self.locate)(address));
            self.regions.entry(address).or_insert_with(locate).clone()
        });
        self.totals.add(project, path, region, request.bytes as f64)
    }
}

struct Request<'a> {
    address: Option<IpAddr>,
    time: Timestamp,
    line: &'a str,
    status: u16,
    bytes: u64,
}

impl<'a> Request<'a> {
    /// Parses `ADDRESS IDENT USER [TIME] "REQUEST" STATUS BYTES`, with any syslog or virtual host prefix.
    fn parse(text: &'a str) -> Option<Self> {
        let (head, rest) = text.split_once("] \"")?;
        let (client, time) = head.rsplit_once('[')?;
        // Apache logs a quote within the request as `\"`.
        let (end, _) = rest.match_indices('"').find(|(end, _)| !rest[..*end].ends_with('\\'))?;
        let mut fields = rest[end + 1..].split_whitespace();
        Some(Self {
            address: client.split_whitespace().nth_back(2)?.parse().ok(),
            time: Timestamp::strptime("%d/%b/%Y:%H:%M:%S %z", time).ok()?,
            line: &rest[..end],
            status: fields.next()?.parse().ok()?,
            bytes: fields.next().and_then(|bytes| if bytes == "-" { Some(0) } else { bytes.parse().ok() })?,
        })
    }
}
