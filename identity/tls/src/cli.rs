//! `stead tls`, and the TLS options of `stead up`.

use crate::api::{TlsStatus, disabled};
use crate::health::{CERTIFICATE, ENABLE};
use crate::settings::Mode;
use http::Method;
use serde_json::json;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, progress};
use stead_module::failure::{self, Failure};
use stead_module::health::Verdict;
use stead_module::text;

/// The TLS options of a command that starts a node.
#[derive(Clone, Debug, clap::Args)]
pub struct TlsArgs {
    /// Require TLS on every listener, with certificates from the cluster CA; later starts and joining nodes keep it on, unless tls.mode is off
    #[arg(long, value_name = "MODE")]
    tls: Option<Mode>,
    /// Additional host names or IP addresses for the certificate from the cluster CA
    #[arg(long, value_name = "NAME[,NAME]", value_delimiter = ',')]
    tls_name: Vec<String>,
    /// Use TLS with this PEM certificate chain, and reload it when it changes
    #[arg(long, value_name = "FILE", requires = "tls_key", value_parser = absolute)]
    tls_cert: Option<String>,
    /// The PEM private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert", value_parser = absolute)]
    tls_key: Option<String>,
}

impl TlsArgs {
    /// The files that the node must be able to read.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.tls_cert.iter().chain(&self.tls_key).map(String::as_str)
    }

    /// The options as local settings in TOML.
    pub fn settings(&self) -> String {
        let values = [
            // Certificate files override a shared `off`.
            ("mode", json!(self.tls.or(self.tls_cert.as_ref().map(|_| Mode::Auto)))),
            ("names", json!(Some(&self.tls_name).filter(|names| !names.is_empty()))),
            ("cert_file", json!(self.tls_cert)),
            ("key_file", json!(self.tls_key)),
        ];
        let given = values.iter().filter(|(_, value)| !value.is_null());
        given.map(|(key, value)| format!("tls.{key} = {value}\n")).collect()
    }
}

fn absolute(path: &str) -> std::io::Result<String> {
    Ok(std::path::absolute(path)?.display().to_string())
}

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Show and renew TLS certificates
    #[command(
        subcommand,
        after_help = "Examples:\n  stead up --tls auto\n  stead tls ca > ca.pem\n  stead tls status"
    )]
    Tls(TlsCommand),
}

#[derive(clap::Subcommand)]
pub(crate) enum TlsCommand {
    /// Print the certificate of the cluster CA, for clients to trust
    #[command(after_help = "Example:\n  stead tls ca > ca.pem\n  export AWS_CA_BUNDLE=$PWD/ca.pem")]
    Ca,
    /// List the certificates that this node serves
    #[command(after_help = "Example:\n  stead tls status")]
    Status,
    /// Renew this node's certificate and the ACME certificate now
    #[command(
        after_help = "Example:\n  stead tls renew\n\nRenewal is automatic. Use this to retry after you fix a failed order."
    )]
    Renew,
    /// Stop serving a shared certificate on all nodes
    #[command(
        after_help = "Example:\n  stead config unset acme.domains\n  stead tls remove acme\n\nRemove its settings first, or the certificate is loaded or ordered again."
    )]
    Remove {
        /// An id from `stead tls status`
        id: String,
    },
}

pub(crate) async fn run(global: &Global, Command::Tls(command): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match command {
        TlsCommand::Ca => match client.get(Url::new("/api/v1/tls")).await? {
            TlsStatus { ca: Some(ca), .. } if global.json => output::json(&json!({ "ca": ca })),
            TlsStatus { ca: Some(ca), .. } => output::print(&ca),
            TlsStatus { enabled: false, .. } => return Err(disabled().into()),
            _ => {
                return Err(Failure::new(CERTIFICATE, "this node does not have the cluster CA yet")
                    .next("run `stead tls status`"));
            }
        },
        TlsCommand::Status => print_status(global, client.get(Url::new("/api/v1/tls")).await?),
        TlsCommand::Renew => {
            let spinner = progress::spinner("Renewing certificates", global.json);
            let status = client.post(Url::new("/api/v1/tls/renew"), &json!({})).await;
            spinner.finish_and_clear();
            print_status(global, status?);
        }
        TlsCommand::Remove { id } => {
            client.call(Method::DELETE, Url::new("/api/v1/tls/certificates").key(&id)).await?;
            match global.json {
                true => output::json(&json!({ "removed": id })),
                false => output::line(format!(
                    "Removed certificate {id}. It returns if a node still has its settings."
                )),
            }
        }
    }
    Ok(failure::OK)
}

fn print_status(global: &Global, status: TlsStatus) {
    if global.json {
        return output::json(&status);
    }
    if !status.enabled {
        return output::line(format!("TLS is off. To turn it on, {ENABLE}."));
    }
    let mut table = Table::new(&["ID", "EXPIRES", "ISSUER", "NAMES"].map(|title| (title, Align::Left)));
    for certificate in status.certificates {
        table.row([
            certificate.id,
            text::moment(certificate.expires),
            certificate.issuer,
            certificate.names.join(", "),
        ]);
    }
    table.print();
    for check in status.checks.iter().filter(|check| check.verdict != Verdict::Ok) {
        output::line(format!("\nwarning: {}\nnext step: {}", check.message, check.next));
    }
}
