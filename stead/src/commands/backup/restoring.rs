//! `backup restore` and `backup promote`.

use crate::args::{BackupRestore, Global};
use crate::client::{Needs, Url, find, local_directory};
use crate::failure::Failure;
use crate::output;
use stead_backup_targets::cli::Report;
use stead_cli::confirm;
use stead_node::backup::check_separate;
use stead_node::restore;

pub async fn run(global: &Global, mut args: BackupRestore) -> Result<(), Failure> {
    match (args.only.take(), args.bucket.take()) {
        (Some(resource), _) => {
            args.source.restore_resource(global, args.snapshot, args.tenant, resource, args.name).await
        }
        (_, Some(bucket)) => {
            args.source.restore_bucket(global, args.snapshot, args.tenant, bucket, args.into).await
        }
        _ => cluster(global, &args).await,
    }
}

fn ask_whether_drill() -> Result<bool, Failure> {
    let question = "A drill runs and sends nothing until it is promoted.\n\
                    A replacement starts its apps, and calls the original's webhooks and alert receivers.\n\
                    Is this a [d]rill or a [r]eplacement?";
    match confirm::ask(question)?.as_str() {
        "d" | "drill" => Ok(true),
        "r" | "replacement" => Ok(false),
        _ => Err(confirm::cancelled()),
    }
}

async fn cluster(global: &Global, args: &BackupRestore) -> Result<(), Failure> {
    let (data, source) = (local_directory(global)?, &args.source);
    if source.target.is_some() {
        let next = "add --only KIND/NAME or --bucket NAME; to restore the whole cluster, use --kit FILE and an empty --data directory";
        return Err(Failure::usage("--target restores single resources into the running cluster").next(next));
    }
    let repository = source.open(global).await?;
    source.dir.iter().try_for_each(|dir| check_separate(&data, dir))?;
    let snapshot = tokio::task::block_in_place(|| {
        repository.snapshot(args.snapshot.map_or_else(|| repository.latest(), Ok)?).map_err(Failure::from)
    })?;
    let options = restore::Options {
        allow_incomplete: args.allow_incomplete,
        drill: args.drill || !args.yes && confirm::is_interactive() && ask_whether_drill()?,
    };
    let progress = super::spinner("restoring", global);
    let (copied, missing) =
        restore::run(&repository, &snapshot, &data, &crate::modules::registry()?, options, &progress).await?;
    drop(progress);
    Report::new(&snapshot, missing).print_copied("restored", copied, global);
    if !global.json {
        output::line(format_args!(
            "start the new node with `stead up --data {0}`, or with `stead service install --data {0}`",
            data.display()
        ));
        if options.drill {
            output::line("it runs and sends nothing until `stead backup promote`");
        }
    }
    Ok(())
}

pub async fn promote(global: &Global) -> Result<(), Failure> {
    find(global, Needs::Node).await?.call(http::Method::POST, Url::new("/api/v1/backup/promote")).await?;
    output::report(global, serde_json::json!({ "promoted": true }), |_| {
        output::line(
            "promoted; backups to each target stay paused until `stead backup target set NAME --resume`",
        );
    });
    Ok(())
}
