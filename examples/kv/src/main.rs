//! Runs one node with the `kv` module, and with the API so that the `stead` command can manage it.

use std::process::ExitCode;
use stead_example_kv::KvModule;
use stead_gateway_api::ApiModule;
use stead_node::{Failure, Node};

#[tokio::main]
async fn main() -> ExitCode {
    let Err(failure) = run().await else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{failure}");
    failure.exit.into()
}

async fn run() -> Result<(), Failure> {
    let usage = || Failure::usage("invalid arguments").next("run `kv DATA_DIR IP:PORT [TICKET]`");
    let args: Vec<String> = std::env::args().skip(1).collect();
    let ([data, listen] | [data, listen, _]) = &args[..] else {
        return Err(usage());
    };
    let mut builder = Node::builder(data)
        .module(ApiModule)
        .module(KvModule)
        .enable("kv")
        .listen(listen.parse().map_err(|_| usage())?);
    if let Some(ticket) = args.get(2) {
        builder =
            builder.join(ticket.parse().map_err(Failure::usage)?, |code| println!("approval code: {code}"));
    }
    let node = builder.start().await?;
    println!("listening on: {}", node.endpoints()["kv"]);
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = node.stop_requested() => {}
    }
    node.stop().await
}
