//! `stead mirror edge`

use std::net::IpAddr;
use std::path::PathBuf;
use stead_cli::Global;
use stead_cli::client::given_directory;
use stead_cli::signals::StopSignals;
use stead_metrics::Metrics;
use stead_mirror_edge::protocol::Token;
use stead_mirror_edge::{CertificateFiles, Edge, EdgeOptions, upgrade};
use stead_module::{Failure, failure};
use stead_net::Runtime;
use stead_runtime::{Clock, Tasks};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror edge --data /srv/mirror --token-file token.txt
  stead mirror edge --data /srv/mirror --tls-cert chain.pem --tls-key key.pem

The first start needs a token from `stead mirror token NODE`. Projects, ports
and ACME settings come from the fleet file.")]
pub struct Args {
    /// Enrolment token; - is standard input [default: $STEAD_EDGE_TOKEN]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Listen only on this address
    #[arg(long, value_name = "IP")]
    bind: Option<IpAddr>,
    /// PEM certificate chain to use instead of ACME
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// PEM private key for --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Install the executables that `stead mirror upgrade` rolls out
    #[arg(long)]
    accept_upgrades: bool,
    /// Require upgrades to be signed with this armored OpenPGP key
    #[arg(long, value_name = "FILE", requires = "accept_upgrades")]
    upgrade_key: Option<PathBuf>,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    if args.accept_upgrades && [&args.token_file, &args.upgrade_key].contains(&&Some("-".into())) {
        let failure = Failure::usage("--accept-upgrades restarts the edge, so it cannot use standard input");
        return Err(failure.next("pass a file"));
    }
    let file_name = args.token_file.as_ref().map(|file| file.to_string_lossy());
    if file_name.is_some_and(|name| Token::is_token(&name)) {
        let failure = Failure::usage("--token-file takes a file name, not the token");
        return Err(failure.next("save the token in a file, or set STEAD_EDGE_TOKEN"));
    }
    let no_directory = || Failure::usage("an edge needs its own data directory").next("add --data DIR");
    let options = EdgeOptions {
        dir: given_directory(global)?.ok_or_else(no_directory)?,
        token: match &args.token_file {
            Some(file) => Some(super::read_file(file)?),
            None => std::env::var("STEAD_EDGE_TOKEN").ok().filter(|token| !token.is_empty()),
        },
        bind: args.bind,
        upgrade_keys: args.upgrade_key.as_deref().map(super::read_file).transpose()?,
        certificate: args.tls_cert.zip(args.tls_key).map(|(chain, key)| CertificateFiles { chain, key }),
    };
    let mut signals = StopSignals::listen()?;
    let stop = async {
        signals.next().await;
    };
    if args.accept_upgrades && !upgrade::is_launched() {
        return upgrade::launch(&options.dir, stop).await;
    }
    let runtime = Runtime { clock: Clock::system(), tasks: Tasks::new(), metrics: Metrics::new() };
    Edge::open(options, runtime)?.run(stop).await?;
    Ok(failure::OK)
}
