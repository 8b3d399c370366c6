//! Runs the storage conformance tests against a real server. It writes below a new prefix, and leaves objects there.

use clap::Parser;
use stead_location::Location;
use stead_runtime::{Rng, Tasks};

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    location: Location,
}

#[tokio::main]
async fn main() -> Result<(), String> {
    let location = Arguments::parse().location.complete().map_err(|failure| failure.message)?;
    let prefix = format!("conformance-{}", Rng::system().below(u64::MAX));
    let storage = location.open("conformance", &prefix, true, &Tasks::new()).await;
    stead_remote::storage_conformance(storage.map_err(|error| error.to_string())?).await;
    println!("{location} conforms");
    Ok(())
}
