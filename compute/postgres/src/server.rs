//! The settings of a server, and the app that they stand for.

use crate::history::Lineage;
use std::collections::BTreeMap;
use stead_event::Timestamp;
use stead_module::{Failure, codes};
use stead_workload::{
    BucketMount, Definition, Deployment, File, HealthCheck, Image, Mount, MountKind, Options,
    POSTGRES_DIRECTORY, Restart, Service, Task, database_app,
};

pub const SERVICE: &str = "postgres";
pub const PORT: u16 = 5432;
/// In a range that Debian reserves, so that no account of the node has it.
const USER: u32 = 65_432;
/// Volumes are thin, so only their content takes space.
const VOLUME_BYTES: u64 = 1 << 40;
/// A rollout includes the replay of WAL. A server that fails exits, and so ends its rollout at once.
const ROLLOUT_TIMEOUT_SECS: u64 = 86_400;
/// The time for the checkpoint of a shutdown, and for archiving the last segment.
const STOP_MILLIS: u64 = 120_000;
const SHARED_MEMORY_BYTES: u64 = 1 << 30;
const SETTINGS_FILE: &str = "/stead/settings.conf";

/// The source of the PostgreSQL programs.
#[derive(Clone)]
pub enum Program {
    /// The distribution's package of this major version.
    Package(u32),
    /// An image. The map is empty until its name is resolved.
    Image(String, BTreeMap<String, Image>),
}

impl std::fmt::Display for Program {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Package(major) => write!(formatter, "package postgresql-{major}"),
            Self::Image(name, _) => write!(formatter, "image {name}"),
        }
    }
}

pub fn package_program(major: u32) -> String {
    format!("{POSTGRES_DIRECTORY}{major}/bin/postgres")
}

/// The name that apps resolve to a database's server.
pub fn host_name(database: &str) -> String {
    format!("{database}.postgres.internal")
}

/// The work that a lineage needs before its first start.
#[derive(Clone, Default)]
pub struct Recovery {
    /// The time to which WAL is replayed, as PostgreSQL prints it. Empty for none.
    pub target: String,
    /// The time of the base.
    pub base: String,
    /// Replaces the `ALTER SYSTEM` settings of the base, which WAL does not contain.
    pub settings: Option<String>,
}

impl Recovery {
    pub fn replay(target: Timestamp, base: Timestamp) -> Self {
        let text = target.to_string().replace('T', " ");
        let (seconds, fraction) =
            text.trim_end_matches('Z').split_once('.').unwrap_or((text.trim_end_matches('Z'), ""));
        let fraction = fraction.trim_end_matches('0');
        Self {
            target: format!("{seconds}{}{fraction}+00", if fraction.is_empty() { "" } else { "." }),
            base: base.to_string(),
            settings: None,
        }
    }
}

/// One revision of a server.
#[derive(Clone)]
pub struct Settings {
    pub name: String,
    pub program: Program,
    pub memory_bytes: Option<u64>,
    /// Hexadecimal, so that it needs no quoting in SQL or in a URL.
    pub password: String,
    /// Random, and replaced with the password. The server sets the password only when this value changes.
    pub password_id: String,
    pub lineage: Lineage,
    pub recovery: Recovery,
    /// The nonce of the revision that discards the `ALTER SYSTEM` settings.
    pub reset: String,
    /// Random. A new value makes the server restart, and apply its name.
    pub nonce: String,
}

impl Settings {
    /// Reads what [`Self::deployment`] has written.
    pub fn of(deployment: &Deployment) -> Result<Self, Failure> {
        let read = || {
            let task = &deployment.services.get(SERVICE)?.task;
            let variable = |name: &str| task.environment.get(name).cloned();
            let program = match variable("STEAD_PACKAGE") {
                Some(major) => Program::Package(major.parse().ok()?),
                None => Program::Image(task.image.clone(), task.images.clone()),
            };
            Some(Self {
                name: variable("STEAD_DATABASE")?,
                program,
                memory_bytes: task.memory_bytes,
                password: variable("STEAD_PASSWORD")?,
                password_id: variable("STEAD_PASSWORD_ID").unwrap_or_default(),
                lineage: Lineage::parse(&task.mounts_of(MountKind::Volume).next()?.source)?,
                recovery: Recovery {
                    target: variable("STEAD_TARGET")?,
                    base: variable("STEAD_BASE")?,
                    settings: task
                        .files
                        .iter()
                        .find(|file| file.target == SETTINGS_FILE)
                        .map(|file| file.content.clone()),
                },
                reset: variable("STEAD_RESET")?,
                nonce: variable("STEAD_REVISION")?,
            })
        };
        read().ok_or_else(|| {
            Failure::new(codes::MODULE_STATE, "this release cannot read the database's settings")
        })
    }

    fn environment(&self) -> BTreeMap<String, String> {
        let mut variables = vec![
            ("PGDATA", "/stead/data/pgdata".to_owned()),
            ("PGHOST", "/tmp".to_owned()),
            ("PGUSER", "postgres".to_owned()),
            ("STEAD_DATABASE", self.name.clone()),
            ("STEAD_LINEAGE", self.lineage.key()),
            ("STEAD_PASSWORD", self.password.clone()),
            ("STEAD_PASSWORD_ID", self.password_id.clone()),
            ("STEAD_REVISION", self.nonce.clone()),
            ("STEAD_RESET", self.reset.clone()),
            ("STEAD_TARGET", self.recovery.target.clone()),
            ("STEAD_BASE", self.recovery.base.clone()),
        ];
        if let Program::Package(major) = self.program {
            variables.push(("STEAD_PACKAGE", major.to_string()));
            variables.push(("PATH", format!("{POSTGRES_DIRECTORY}{major}/bin:/usr/bin:/bin")));
        }
        variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn task(&self) -> Task {
        let words = |words: &[&str]| Some(words.iter().map(|word| word.to_string()).collect());
        let file =
            |target: &str, content| File { target: target.into(), content, mode: 0o444, ..File::default() };
        let (image, images) = match &self.program {
            Program::Package(_) => Default::default(),
            Program::Image(name, images) => (name.clone(), images.clone()),
        };
        let buffers = self.memory_bytes.map(|bytes| format!("--shared-buffers={}MB", bytes >> 22));
        Task {
            image,
            images,
            entrypoint: words(&["/bin/sh", "/stead/server.sh"]),
            command: Some(Vec::from_iter(buffers)),
            environment: self.environment(),
            user: Some(format!("{USER}:{USER}")),
            working_dir: Some("/".into()),
            mounts: vec![
                Mount {
                    source: self.lineage.volume(),
                    target: "/stead/data".into(),
                    size_bytes: Some(VOLUME_BYTES),
                    ..Mount::default()
                },
                Mount { kind: MountKind::Tmpfs, target: "/tmp".into(), ..Mount::default() },
            ],
            files: [
                file("/stead/server.sh", include_str!("server.sh").into()),
                file("/etc/passwd", format!("postgres:x:{USER}:{USER}::/tmp:/bin/sh\n")),
            ]
            .into_iter()
            .chain(self.recovery.settings.clone().map(|text| file(SETTINGS_FILE, text)))
            .collect(),
            memory_bytes: self.memory_bytes,
            shm_bytes: Some(SHARED_MEMORY_BYTES),
            health: Some(HealthCheck {
                command: words(&["pg_isready", "-h", "127.0.0.1", "-t", "0"]),
                interval_millis: Some(10_000),
                start_millis: Some(ROLLOUT_TIMEOUT_SECS * 1000),
                ..HealthCheck::default()
            }),
            restart: Restart::Always,
            stop_signal: Some("INT".into()),
            stop_millis: Some(STOP_MILLIS),
            read_only: true,
            cap_drop: vec!["ALL".into()],
            ..Task::default()
        }
    }

    /// The app that runs the server.
    pub fn deployment(&self) -> Deployment {
        let mut task = self.task();
        let mut service = Service { replicas: 1, aliases: vec![host_name(&self.name)], ..Service::default() };
        service.needs.architectures = task.images.keys().cloned().collect();

        let archive = BucketMount { bucket: self.lineage.bucket(), read_only: false };
        task.options = Options {
            buckets: [("/stead/wal".into(), archive)].into(),
            networks: [database_app(&self.name)].into(),
            volume_owner: Some(USER),
            no_new_privileges: true,
            ..Options::default()
        };
        if let Program::Package(major) = self.program {
            task.options.host_program = Some(package_program(major));
        }

        Deployment {
            services: [(SERVICE.into(), Definition { service, task })].into(),
            timeout_secs: Some(ROLLOUT_TIMEOUT_SECS),
            ..Deployment::default()
        }
    }
}
