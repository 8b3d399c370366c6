//! `stead tls`, and the TLS options of `stead up`.

use crate::api::{TlsStatus, disabled};
use crate::health::{CERTIFICATE, ENABLE};
use crate::replacement::not_prepared;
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
    /// `auto` requires TLS on every listener, with certificates from the cluster CA; `off` serves plain text and accepts passwords in it [default: auto for a new node beyond loopback, else as before]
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
    /// Show, renew and replace TLS certificates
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
    Ca {
        /// Print only the CA that `stead tls replace-ca` has prepared
        #[arg(long)]
        next: bool,
    },
    /// Replace the cluster CA: prepare a new one, let clients trust it, then finish
    #[command(
        after_help = "Examples:\n  stead tls replace-ca\n  stead tls ca > ca.pem    # both CAs; give this file to every client\n  stead tls replace-ca --finish\n\nThe nodes use the old CA until you finish."
    )]
    ReplaceCa {
        /// Switch all nodes to the prepared CA; clients that do not trust it can no longer connect
        #[arg(long, conflicts_with = "cancel")]
        finish: bool,
        /// Discard the prepared CA
        #[arg(long)]
        cancel: bool,
    },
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
        TlsCommand::Ca { next } => {
            let ca = select_ca(client.get(Url::new("/api/v1/tls")).await?, next)?;
            match global.json {
                true => output::json(&json!({ "ca": ca })),
                false => output::print(&ca),
            }
        }
        TlsCommand::ReplaceCa { finish: true, .. } => {
            let status: TlsStatus = client.post(Url::new("/api/v1/tls/next-ca/activate"), &json!({})).await?;
            output::report(global, status, |_| {
                output::line("Replaced the cluster CA. Remove the old one from the devices that trust it.");
            });
        }
        TlsCommand::ReplaceCa { cancel: true, .. } => {
            client.call(Method::DELETE, Url::new("/api/v1/tls/next-ca")).await?;
            let status: TlsStatus = client.get(Url::new("/api/v1/tls")).await?;
            output::report(global, status, |_| output::line("Discarded the prepared CA."));
        }
        TlsCommand::ReplaceCa { .. } => {
            let status: TlsStatus = client.post(Url::new("/api/v1/tls/next-ca"), &json!({})).await?;
            output::report(global, status, print_prepared);
        }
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

fn select_ca(status: TlsStatus, next: bool) -> Result<String, Failure> {
    if !status.enabled {
        return Err(disabled().into());
    }
    if next {
        return status.next_ca.ok_or_else(|| not_prepared().into());
    }

    status.ca.ok_or_else(|| {
        Failure::new(CERTIFICATE, "this node does not have the cluster CA yet").next("run `stead tls status`")
    })
}

fn print_prepared(status: TlsStatus) {
    output::line(
        "A new cluster CA is prepared. The nodes still use the old one.\n\n\
         1. Make every client trust the new CA. `stead tls ca` prints both, and `stead tls ca --next` only the new one.\n\
         2. Run `stead tls replace-ca --finish`.",
    );

    if !status.names_outside_next_ca.is_empty() {
        output::line(format!(
            "\nThe new CA does not permit these names. If clients use one, first add it to tls.names: {}",
            status.names_outside_next_ca.join(", ")
        ));
    }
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
