//! Cuts the power while a client writes to a volume. Every acknowledged write must survive, and none may be torn.

use super::Bench;
use crate::content::Random;
use crate::powercut::PowerCut;
use crate::server::{Server, Settings};
use crate::{Outcome, process};
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::{Command, Stdio};

const SIZE: u64 = 8 << 20;
const ROUNDS: u64 = 8;
/// Enough to fill several journal segments and to start a checkpoint.
const WRITES: u64 = 300;

type Write = (Range<usize>, u8);

pub fn run(bench: &Bench) -> Outcome {
    let (settings, mut random) = (bench.settings("data", "")?, Random::new(1));
    std::fs::create_dir(&settings.data)?;
    let mut disk = PowerCut::mount(&settings.data)?;
    let toml = settings.data.join("stead.toml");
    std::fs::write(&toml, "[modules]\nenable = [\"nbd\"]\n")?;
    for path in [&toml, &settings.data] {
        std::fs::File::open(path)?.sync_all()?;
    }
    let mut server = Server::start(&settings, None)?;
    process::output(&mut settings.stead(&["volume", "create", "disk", "--size", &SIZE.to_string()]))?;
    let (key, mut model) = (server.key.clone(), vec![0; SIZE as usize]);
    for round in 0..ROUNDS {
        let writes = (0..WRITES).map(|_| {
            let (start, limit) = (random.below(SIZE), [8192, 1 << 20][random.below(2) as usize]);
            (start as usize..SIZE.min(start + 1 + random.below(limit)) as usize, random.next() as u8)
        });
        let writes: Vec<Write> = writes.collect();
        let acknowledged = write_and_kill(&settings, server, &writes, 1 + random.below(WRITES) as usize)?;
        disk.cut((round % 2 == 1).then_some(&mut random))?;
        server = Server::start(&settings, Some(&key))?;

        let image = bench.work.join(format!("{round}.raw"));
        process::output(settings.stead(&["volume", "export", "disk"]).arg(&image))?;
        let content = std::fs::read(image)?;
        for (range, byte) in &writes[..acknowledged] {
            model[range.clone()].fill(*byte);
        }
        // One write may have been in flight.
        if let Some((range, byte)) = writes.get(acknowledged).filter(|_| content != model) {
            model[range.clone()].fill(*byte);
        }
        if content != model {
            return Err(format!(
                "round {round}: the volume differs after {acknowledged} acknowledged writes"
            )
            .into());
        }
    }
    server.kill()
}

/// Kills the node once `target` writes are acknowledged, and returns how many were acknowledged in the end.
fn write_and_kill(settings: &Settings, server: Server, writes: &[Write], target: usize) -> Outcome<usize> {
    let status: serde_json::Value =
        serde_json::from_str(&process::output(&mut settings.stead(&["status", "--json"]))?)?;
    let endpoint = status["endpoints"]["nbd"].as_str().ok_or("NBD is not running")?;
    let mut command = Command::new("stdbuf");
    command.args(["-oL", "qemu-io", "-f", "raw", "-t", "writeback", &format!("{endpoint}/disk")]);
    for (range, byte) in writes {
        command.args(["-c", &format!("write -P {byte} {} {}", range.start, range.len())]);
    }
    let mut client = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let lines = BufReader::new(client.stdout.take().ok_or("no output")?).lines();
    let mut acknowledgements = lines.map_while(Result::ok).filter(|line| line.starts_with("wrote "));
    let before = acknowledgements.by_ref().take(target).count();
    server.kill()?;
    let total = before + acknowledgements.count();
    client.wait()?;
    match before == target {
        true => Ok(total),
        false => Err(format!("qemu-io stopped after {before} writes").into()),
    }
}
