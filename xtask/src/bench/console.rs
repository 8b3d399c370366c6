//! `cargo xtask bench console`: the overview page and a folder of photos, in Chromium over loopback.

use super::page::{Row, Section};
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::suite::console;
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

const PAINT_MS: f64 = 300.0;
const TRANSFER_KIB: f64 = 150.0;
const THUMBNAIL_MS: f64 = 1000.0;
const PHOTOS: u64 = 10_000;

/// `cargo xtask bench console [--part overview|photos] [--rounds N] [--photos N]`
pub fn run(mut args: Args) -> Outcome {
    let part = args.value("--part")?;
    let (rounds, photos) = (args.number("--rounds", 15)?, args.number("--photos", PHOTOS)?);
    args.done()?;
    let overview = || section(&measure("paint.mjs", ("ROUNDS", rounds), fill)?, rounds).write();
    let folder = || {
        let section = photo_section(&measure("photos.mjs", ("PHOTOS", photos), |_| Ok(()))?, photos);
        // A smaller folder is only a trial.
        if photos < PHOTOS { section.verdict() } else { section.write() }
    };
    match part.as_deref() {
        Some("overview") => overview(),
        Some("photos") => folder(),
        Some(other) => Err(format!("unknown part {other:?}; use overview or photos").into()),
        None => overview().and(folder()),
    }
}

/// Runs a script against a new node, and returns the JSON that it prints.
fn measure(script: &str, (name, value): (&str, u64), prepare: fn(&Settings) -> Outcome) -> Outcome<Value> {
    let scripts = console::scripts()?;
    let stead = binary(Build::Release)?;
    let work = paths::scratch("bench-console")?;
    let settings = Settings::new(&stead, &work.join("data"), &work.join("server.log"));
    let server = Server::start(&settings, None)?;
    prepare(&settings)?;
    let mut command = Command::new("node");
    command
        .arg(scripts.join(script))
        .env("STEAD_BIN", &settings.binary)
        .env("STEAD_DATA", &settings.data)
        .env(name, value.to_string());
    let result = serde_json::from_str(process::output(&mut command)?.trim())?;
    server.stop(Duration::from_secs(30))?;
    std::fs::remove_dir_all(&work)?;
    Ok(result)
}

fn photo_section(result: &Value, photos: u64) -> Section {
    let about = format!(
        "`cargo xtask bench console --part photos`: a folder of {photos} JPEGs in My files, in Chromium {} \
         over loopback. The first {} are distinct generated 12-megapixel images of {:.1} MB, and the rest \
         are copies. Times run from navigation with an empty browser cache, and are the median (worst) of \
         {} rounds. \"Cold\" means that the node has no thumbnails yet; the files are in the page cache.",
        result["browser"].as_str().unwrap_or_default(),
        result["distinct"],
        result["photo_bytes"].as_f64().unwrap_or(f64::NAN) / 1e6,
        result["rounds"],
    );
    let mut section = Section::new("Photo folders", &about);
    for case in result["cases"].as_array().into_iter().flatten() {
        let all = format!("all {} visible thumbnails", case["visible"]);
        for (field, title, target) in
            [("first_ms", "first thumbnail", Some(THUMBNAIL_MS)), ("all_ms", &all, None)]
        {
            let [median, worst] =
                ["median", "worst"].map(|which| case[field][which].as_f64().unwrap_or(f64::NAN));
            section.row(&Row {
                what: format!("{}: {title}", case["name"].as_str().unwrap_or_default()),
                bar: target.map(|ms| format!("≤ {ms} ms")).unwrap_or_default(),
                figure: format!("**{median:.0} ms** ({worst:.0})"),
                met: target.map(|ms| median <= ms),
            });
        }
    }
    section
}

/// A node that has something to show: buckets, objects, events.
fn fill(settings: &Settings) -> Outcome {
    let file = settings.data.with_file_name("some.txt");
    std::fs::write(&file, "something to show\n")?;
    for bucket in ["photos", "films", "notes", "backup"] {
        process::output(&mut settings.stead(&["bucket", "create", bucket]))?;
        for key in ["a.txt", "b.txt", "c.txt"] {
            let to = format!("{bucket}/{key}");
            process::output(&mut settings.stead(&["cp", &file.to_string_lossy(), &to]))?;
        }
    }
    Ok(())
}

fn section(answer: &Value, rounds: u64) -> Section {
    let of = |name: &str, which: &str| answer[name][which].as_f64().unwrap_or(f64::NAN);
    let (paint, kib) = (of("paint_ms", "median"), of("transfer_bytes", "median") / 1024.0);
    let about = format!(
        "`cargo xtask bench console`: the overview in Chromium {} over loopback, {rounds} times with nothing cached.",
        answer["browser"].as_str().unwrap_or_default()
    );
    let mut section = Section::new("The console", &about);
    section.row(&Row {
        what: "overview to first paint, median (worst)".to_owned(),
        bar: format!("≤ {PAINT_MS} ms"),
        figure: format!("**{paint:.0} ms** ({:.0})", of("paint_ms", "worst")),
        met: Some(paint <= PAINT_MS),
    });
    section.row(&Row {
        what: "total transfer size".to_owned(),
        bar: format!("≤ {TRANSFER_KIB} KiB"),
        figure: format!("**{kib:.0} KiB** in {:.0} requests", of("requests", "median")),
        met: Some(kib <= TRANSFER_KIB),
    });
    section.row(&Row {
        what: "time until data is shown, median (worst)".to_owned(),
        bar: String::new(),
        figure: format!("{:.0} ms ({:.0})", of("filled_ms", "median"), of("filled_ms", "worst")),
        met: None,
    });
    section
}
