//! The fuzz targets. Each feeds its input to a parser, and panics if the parser breaks a promise.
//!
//! `cargo xtask fuzz` runs them with libFuzzer. The test suite replays their seeds and past findings, in `fuzz/corpus`.

mod aws_rechunk;
mod bitswap_message;
mod dag_decode;
mod database_input;
mod event_line;
mod forwarded_headers;
mod journal_record;
mod lab_toml;
mod mirror_fleet;
mod mirror_index;
mod mirror_request;
mod pack_record;
mod range_header;
mod tls_certificate;

use Target::{Bytes, Text};

/// A function under test.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Target {
    /// Takes any bytes.
    Bytes(fn(&[u8])),
    /// Takes UTF-8.
    Text(fn(&str)),
}

const TARGETS: &[(&str, Target)] = &[
    ("aws_rechunk", Bytes(aws_rechunk::run)),
    ("backup_index", Bytes(stead_remote::fuzz_index)),
    ("bitswap_message", Bytes(bitswap_message::run)),
    ("compose", Bytes(stead_compose::fuzz)),
    ("compose_template", Bytes(stead_compose::template::fuzz)),
    ("dag_decode", Bytes(dag_decode::run)),
    ("database_input", Bytes(database_input::run)),
    ("dhcp_packet", Bytes(stead_netboot::fuzz_dhcp)),
    ("dns_query", Bytes(stead_dns::fuzz_query)),
    ("dockerfile", Bytes(stead_engine::fuzz)),
    ("document", Bytes(stead_documents::fuzz)),
    ("document_filter", Bytes(stead_models::fuzz_filter)),
    ("event_line", Bytes(event_line::run)),
    ("file_name", Bytes(stead_files::fuzz_name)),
    ("forwarded_headers", Bytes(forwarded_headers::run)),
    ("gguf_header", Bytes(stead_inference::gguf::fuzz)),
    ("image_tags", Text(stead_images::fuzz_tags)),
    ("ingress_path", Text(stead_workload::fuzz_path)),
    ("journal_record", Bytes(journal_record::run)),
    ("lab_toml", Text(lab_toml::run)),
    ("ldap", Bytes(stead_gateway_ldap::fuzz_requests)),
    ("line_protocol", Bytes(stead_models::series::fuzz_lines)),
    ("metrics_filter", Text(stead_metrics::fuzz_filter)),
    ("mirror_fleet", Text(mirror_fleet::run)),
    ("mirror_index", Bytes(mirror_index::run)),
    ("mirror_request", Bytes(mirror_request::run)),
    ("mount_table", Bytes(stead_encryption::fuzz)),
    ("nbd_message", Bytes(stead_gateway_nbd::fuzz_messages)),
    ("nfs_call", Bytes(stead_gateway_nfs::fuzz_call)),
    ("numbers", Bytes(stead_database::numbers::fuzz_numbers)),
    ("pack_record", Bytes(pack_record::run)),
    ("posix_acl", Bytes(stead_files::fuzz_acl)),
    ("postgres", Bytes(stead_gateway_postgres::fuzz_input)),
    ("recovery_kit", Text(stead_backup_targets::fuzz_kit)),
    ("promql", Text(stead_promql::fuzz_query)),
    ("range_header", Text(range_header::run)),
    ("redis", Bytes(stead_gateway_redis::fuzz_requests)),
    ("redis_payload", Bytes(stead_gateway_redis::fuzz_payloads)),
    ("remote_write", Bytes(stead_gateway_timeseries::fuzz_remote_write)),
    ("rest_request", Bytes(stead_gateway_rest::fuzz_request)),
    ("schema", Text(stead_schema::fuzz)),
    ("search_query", Text(stead_search::fuzz_query)),
    ("solid_patch", Text(stead_gateway_solid::fuzz)),
    ("sql", Bytes(stead_database::sql::fuzz_sql)),
    ("table_file", Bytes(stead_database_api::fuzz_import)),
    ("tls_certificate", Text(tls_certificate::run)),
    ("units", Text(stead_units::fuzz)),
    ("video_date", Bytes(stead_thumbnails::fuzz_date)),
    ("wav_header", Bytes(stead_media::fuzz_wav)),
    ("windows_acl", Bytes(stead_files::fuzz_windows_acl)),
];

impl Target {
    /// Finds a target by the name of its corpus directory.
    pub fn named(name: &str) -> Option<Self> {
        TARGETS.iter().find(|(own, _)| *own == name).map(|(_, target)| *target)
    }

    /// Runs one input.
    pub fn run(self, input: &[u8]) {
        match self {
            Bytes(run) => run(input),
            Text(run) => run(&String::from_utf8_lossy(input)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn every_target_passes_its_corpus() {
        assert_eq!(fs::read_dir("corpus").unwrap().count(), TARGETS.len(), "each target needs a seed");
        for (name, target) in TARGETS {
            for entry in fs::read_dir(format!("corpus/{name}")).expect(name) {
                let path = entry.unwrap().path();
                println!("{}", path.display());
                target.run(&fs::read(path).unwrap());
            }
        }
    }
}
