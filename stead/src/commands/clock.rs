//! `clock`, `clock confirm`.

use crate::args::{Clock, ClockCommand, Global};
use crate::client::{Needs, Url, find};
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table, moment};
use stead_client::wire::{ClockSource, ClockStatus, ConfirmClock, Verdict};

pub(super) async fn run(global: &Global, args: &Clock) -> Result<u8, Failure> {
    let confirm = matches!(args.command, Some(ClockCommand::Confirm));
    let client = find(global, if confirm { Needs::Node } else { Needs::Read }).await?;
    let mut status: ClockStatus = client.get(Url::new("/api/v1/clock")).await?;
    if confirm {
        let request = ConfirmClock { time: status.system_time };
        status = client.post(Url::new("/api/v1/clock/confirm"), &request).await?;
    }
    if global.json {
        output::json(&status);
    } else {
        print(&status);
    }
    Ok(failure::OK)
}

fn print(status: &ClockStatus) {
    let source = match status.source {
        ClockSource::Quorum => "system clock, confirmed by a quorum",
        ClockSource::System => "system clock",
        ClockSource::Peers => "from peers",
        ClockSource::Holdover => "holdover",
    };
    let lag = output::duration(status.retention_lag_seconds);
    output::line(format_args!("System time     {}", moment(status.system_time)));
    output::line(format_args!("Cluster time    {} ({source})", moment(status.time)));
    output::line(format_args!("Retention time  {} (lag {lag})", moment(status.retention_time)));
    if !status.peers.is_empty() {
        let mut table = Table::new(&[("NODE", Align::Left), ("NAME", Align::Left), ("OFFSET", Align::Right)]);
        for peer in &status.peers {
            let offset = peer.offset_seconds.map_or("unknown".to_owned(), |seconds| {
                let sign = if seconds < 0 { '-' } else { '+' };
                format!("{sign}{}", output::duration(seconds.unsigned_abs()))
            });
            table.row([peer.id.chars().take(8).collect(), peer.name.clone(), offset]);
        }
        output::line("");
        table.print();
    }
    if status.check.verdict != Verdict::Ok {
        output::line("");
        output::line(format_args!("Warning: {}", status.check.message));
        output::line(format_args!("Next: {}", status.check.next));
    }
}
