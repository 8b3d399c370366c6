//! The modules of the `stead` program.

use std::path::Path;
use stead_module::{Failure, Registry};
use stead_node::{Builder, Node};

/// The manifests of all modules.
pub fn registry() -> Result<Registry, Failure> {
    node(Path::new("")).registry()
}

/// A node with all modules of this build.
pub fn node(data: &Path) -> Builder {
    let mut builder = Node::builder(data);
    if crate::features::missing().next().is_some() {
        // It is first, so that no other module starts if it refuses.
        builder = builder.module(crate::state_guard::StateGuard);
    }
    add_modules(builder)
}

/// Takes the modules, each with its Cargo feature if it is optional.
macro_rules! modules {
    ($($module:expr $(=> $feature:literal)?,)*) => {
        fn add_modules(builder: Builder) -> Builder {
            $(
                $(#[cfg(feature = $feature)])?
                let builder = builder.module($module);
            )*
            builder
        }

        /// The manifests of the modules that a feature adds.
        #[cfg(test)]
        pub fn manifests_of(feature: &str) -> Vec<stead_module::Manifest> {
            let mut manifests = Vec::new();
            $($(
                #[cfg(feature = $feature)]
                if feature == $feature {
                    manifests.push(stead_module::Module::manifest(&$module));
                }
            )?)*
            manifests
        }
    };
}

// A module is listed after those whose services it requires.
modules! {
    stead_tls::TlsModule,
    stead_identity::IdentityModule,
    stead_module_power::PowerModule => "lab",
    stead_resources::ResourcesModule::default(),
    stead_stores::StoresModule => "storage",
    stead_backup_targets::BackupsModule,
    stead_locks::LocksModule,
    stead_log_search::LogsModule,
    stead_encryption::EncryptionModule,
    stead_volumes::VolumesModule => "storage",
    stead_gateway_nbd::NbdModule => "storage",
    stead_ipfs::IpfsModule,
    stead_gateway_ipfs::IpfsGatewayModule => "information",
    stead_gateway_bitswap::BitswapModule => "information",
    stead_gateway_s3::S3Module,
    stead_files::FilesModule,
    stead_thumbnails::ThumbnailsModule => "storage",
    stead_gateway_webdav::WebDavModule => "storage",
    stead_gateway_nfs::NfsModule => "storage",
    stead_gateway_fuse::FuseModule => "storage",
    stead_gateway_smb::SmbModule => "storage",
    stead_snapshots::SnapshotsModule => "storage",
    stead_quotas::QuotasModule => "storage",
    stead_scheduled_jobs::SchedulesModule::default(),
    stead_database_api::DatabasesModule => "database",
    stead_models::ModelsModule => "database",
    stead_types::TypesModule => "information",
    stead_streams::StreamsModule => "information",
    stead_process::ProcessModule => "information",
    stead_inventory::InventoryModule => "information",
    stead_gateway_solid::SolidModule => "information",
    stead_search::SearchModule => "information",
    stead_mcp::McpModule => "information",
    stead_system_db::SystemDbModule => "database",
    stead_gateway_postgres::PostgresModule => "database",
    stead_gateway_redis::RedisModule => "database",
    stead_gateway_rest::RestModule => "database",
    stead_gateway_timeseries::TimeSeriesModule => "database",
    stead_identity::TenantsModule,
    stead_identity::SecretsModule,
    stead_identity::AuditModule,
    stead_sso::SsoModule => "identity",
    stead_oidc::OidcModule => "identity",
    stead_gateway_ldap::LdapModule => "identity",
    stead_identity::AccountModule,
    stead_sharing::SharingModule => "identity",
    stead_images::ImagesModule => "compute",
    stead_registry::RegistryModule => "compute",
    stead_scheduler::ComputeModule => "compute",
    stead_devices::DevicesModule => "compute",
    stead_apps::AppsModule => "compute",
    stead_managed_postgres::ManagedPostgresModule => "compute",
    stead_inference::InferenceModule => "compute",
    stead_vms::VmsModule => "compute",
    stead_media::MediaModule => "compute",
    stead_ci::CiModule => "compute",
    stead_ingress::IngressModule => "compute",
    stead_functions::FunctionsModule => "functions",
    stead_floating_ip::FloatingIpModule => "compute",
    stead_vpn::VpnModule => "compute",
    stead_dns::DnsModule => "compute",
    stead_import::ImportModule => "storage",
    stead_alerts::AlertsModule => "operations",
    stead_plan_api::PlannerModule => "lab",
    stead_mirror::MirrorModule => "mirror",
    stead_netboot::NetbootModule => "operations",
    stead_setup::SetupModule::new(stead_engine::programs::find).sandbox(crate::service::unit::denies_executable_memory),
    stead_upgrade::UpgradeModule::new(crate::staged::build(), crate::launcher::trial()),
    stead_gateway_api::ApiModule,
    stead_gateway_web::WebModule,
}

#[cfg(test)]
mod tests {
    use stead_module::log_archive::omitted_kinds;
    use stead_module::state::Schema;

    /// Before you change a version here, migrate that module's rows when a state checkpoint is loaded.
    #[test]
    fn the_modules_whose_events_can_be_dropped_keep_their_schema_version() {
        let released = [
            ("backups", 1),
            ("ci", 1),
            ("compute", 2),
            ("databases", 2),
            ("files", 2),
            ("floating-ip", 1),
            ("functions", 1),
            ("images", 1),
            ("models", 1),
            ("nfs", 1),
            ("resources", 1),
            ("smb", 1),
            ("snapshots", 1),
            ("stores", 1),
            ("streams", 3),
            ("tls", 1),
            ("volumes", 1),
            ("webdav", 1),
        ];
        let registry = super::registry().unwrap();
        for (module, kind) in omitted_kinds(&registry) {
            let (_, schema) = registry.declared::<Schema>().find(|(name, _)| *name == module).unwrap();
            assert!(released.contains(&(module, schema.version())), "{module}");
            assert!(schema.kinds().any(|own| own == kind), "{module} {kind}");
        }
    }

    #[test]
    fn every_module_works_with_permits() {
        for manifest in super::registry().unwrap().manifests() {
            assert!(stead_module::is_built_in(manifest.name), "{}", manifest.name);
        }
    }
}
