//! Looks up clients in the operator's MaxMind DB files.

use crate::errors;
use crate::service::Mirror;
use crate::wire::Origin;
use maxminddb::PathElement::{self, Key};
use maxminddb::Reader;
use serde::de::DeserializeOwned;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use stead_mirror_fleet::Location;
use stead_module::{Failure, health};
use stead_runtime::{blocking, scaled};
use tokio::sync::watch;

const RELOAD_INTERVAL: Duration = Duration::from_secs(30);

/// City, country and ASN databases in the GeoLite2 layout. The first one that has a field supplies it.
#[derive(Default)]
pub struct Geo(Vec<Reader<Vec<u8>>>);

impl Geo {
    /// Reads the files into memory. A mapping would crash the node if an updater truncated the file.
    pub fn open(files: &[PathBuf]) -> Result<Self, Failure> {
        let open = |file: &PathBuf| {
            Reader::open_readfile(file).map_err(|error| {
                errors::failure(&errors::MMDB, format!("cannot load {}: {error}", file.display()))
            })
        };
        files.iter().map(open).collect::<Result<_, _>>().map(Self)
    }

    pub fn lookup(&self, address: IpAddr) -> Origin {
        let address = address.to_canonical();
        Origin {
            asn: self.field(address, &[Key("autonomous_system_number")]),
            location: Location {
                continent: self.field(address, &[Key("continent"), Key("code")]),
                country: self.field(address, &[Key("country"), Key("iso_code")]),
                latitude: self.field(address, &[Key("location"), Key("latitude")]),
                longitude: self.field(address, &[Key("location"), Key("longitude")]),
                ..Location::default()
            },
        }
    }

    fn field<T: DeserializeOwned>(&self, address: IpAddr, path: &[PathElement]) -> Option<T> {
        (self.0.iter()).find_map(|reader| reader.lookup(address).ok()?.decode_path(path).ok()?)
    }
}

/// Loads the files of `mirror.mmdb`, and reloads them when they change.
pub async fn start(mirror: &Arc<Mirror>) -> Result<(), Failure> {
    if mirror.settings.mmdb.is_empty() {
        return Ok(());
    }
    let mut loaded = load(mirror.clone(), Vec::new()).await?;
    let (failure, last_failure) = watch::channel(None::<Failure>);
    mirror.host.health_check(move || {
        let check = match &*last_failure.borrow() {
            None => health::ok("mirror mmdb", "the location databases are loaded"),
            Some(failure) => health::warn("mirror mmdb", &failure.message, &failure.next),
        };
        vec![(errors::MMDB.code, check)]
    });
    let service = mirror.clone();
    mirror.host.spawn("mirror-mmdb", async move {
        loop {
            tokio::time::sleep(scaled(RELOAD_INTERVAL)).await;
            let result = load(service.clone(), loaded.clone()).await;
            failure.send_replace(result.map(|times| loaded = times).err());
        }
    });
    Ok(())
}

type ModificationTimes = Vec<Option<SystemTime>>;

async fn load(mirror: Arc<Mirror>, loaded: ModificationTimes) -> Result<ModificationTimes, Failure> {
    blocking(move || {
        let files: Vec<_> = mirror.settings.mmdb.iter().map(|file| mirror.host.data().join(file)).collect();
        let times: Vec<_> = files.iter().map(|file| file.metadata().ok()?.modified().ok()).collect();
        if times != loaded {
            *mirror.geo.write() = Geo::open(&files)?;
        }
        Ok(times)
    })
    .await
}
