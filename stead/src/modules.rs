//! The modules of the `stead` program.

use std::path::Path;
use stead_module::{Failure, Registry};
use stead_node::{Builder, Node};

/// The manifests of all modules.
pub fn registry() -> Result<Registry, Failure> {
    node(Path::new("")).registry()
}

/// A node with all modules. A module is listed after those whose services it requires.
pub fn node(data: &Path) -> Builder {
    Node::builder(data)
        .module(stead_tls::TlsModule)
        .module(stead_identity::IdentityModule)
        .module(stead_module_power::PowerModule)
        .module(stead_resources::ResourcesModule::default())
        .module(stead_stores::StoresModule)
        .module(stead_backups::BackupsModule)
        .module(stead_locks::LocksModule)
        .module(stead_logs::LogsModule)
        .module(stead_encryption::EncryptionModule)
        .module(stead_volumes::VolumesModule)
        .module(stead_gateway_nbd::NbdModule)
        .module(stead_ipfs::IpfsModule)
        .module(stead_gateway_ipfs::IpfsGatewayModule)
        .module(stead_gateway_bitswap::BitswapModule)
        .module(stead_gateway_s3::S3Module)
        .module(stead_files::FilesModule)
        .module(stead_thumbnails::ThumbnailsModule)
        .module(stead_gateway_webdav::WebDavModule)
        .module(stead_gateway_nfs::NfsModule)
        .module(stead_gateway_fuse::FuseModule)
        .module(stead_gateway_smb::SmbModule)
        .module(stead_snapshots::SnapshotsModule)
        .module(stead_quotas::QuotasModule)
        .module(stead_schedules::SchedulesModule::default())
        .module(stead_databases::DatabasesModule)
        .module(stead_models::ModelsModule)
        .module(stead_types::TypesModule)
        .module(stead_streams::StreamsModule)
        .module(stead_process::ProcessModule)
        .module(stead_inventory::InventoryModule)
        .module(stead_gateway_solid::SolidModule)
        .module(stead_system_db::SystemDbModule)
        .module(stead_gateway_postgres::PostgresModule)
        .module(stead_gateway_redis::RedisModule)
        .module(stead_gateway_rest::RestModule)
        .module(stead_gateway_timeseries::TimeSeriesModule)
        .module(stead_identity::TenantsModule)
        .module(stead_identity::SecretsModule)
        .module(stead_identity::AuditModule)
        .module(stead_sso::SsoModule)
        .module(stead_oidc::OidcModule)
        .module(stead_gateway_ldap::LdapModule)
        .module(stead_identity::AccountModule)
        .module(stead_sharing::SharingModule)
        .module(stead_images::ImagesModule)
        .module(stead_registry::RegistryModule)
        .module(stead_scheduler::ComputeModule)
        .module(stead_devices::DevicesModule)
        .module(stead_apps::AppsModule)
        .module(stead_managed_postgres::ManagedPostgresModule)
        .module(stead_vms::VmsModule)
        .module(stead_ci::CiModule)
        .module(stead_ingress::IngressModule)
        .module(stead_functions::FunctionsModule)
        .module(stead_floating_ip::FloatingIpModule)
        .module(stead_vpn::VpnModule)
        .module(stead_dns::DnsModule)
        .module(stead_import::ImportModule)
        .module(stead_alerts::AlertsModule)
        .module(stead_planner::PlannerModule)
        .module(stead_mirror::MirrorModule)
        .module(stead_netboot::NetbootModule)
        .module(stead_setup::SetupModule::new(stead_engine::programs::find))
        .module(stead_upgrade::UpgradeModule::new(
            crate::staged::build(),
            crate::launcher::trial(),
        ))
        .module(stead_gateway_api::ApiModule)
        .module(stead_gateway_web::WebModule)
}
