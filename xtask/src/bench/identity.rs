//! `cargo xtask bench identity`: the cost of users and tenants, and of many simultaneous sign-ins.

use super::made;
use super::page::{Row, Section};
use super::peers::{self, Peer};
use super::versus::Comparison;
use crate::args::Args;
use crate::client::Client;
use crate::server::{Build, Settings, binary};
use crate::sign::Key;
use crate::{Outcome, paths, process};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Barrier;
use std::time::{Duration, Instant};

const USERS: usize = 1000;
const TENANTS: usize = 100;
const SIGN_INS: usize = 200;
const PASSWORD: &str = "benchmark password";
const ABOUT: &str = "`cargo xtask bench identity`: a node with 1,000 users and 100 tenants, each tenant with a key and an object, \
against an empty node. The first serves a user's key with the role `writer`, and the second the root key. Memory is measured \
after a restart and 20 idle seconds.";

/// `cargo xtask bench identity [--rounds N] [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    if cfg!(debug_assertions) && !smoke {
        return super::in_release();
    }
    let rounds = args.number("--rounds", if smoke { 1 } else { 15 })?;
    args.done()?;
    let (program, dir) =
        (binary(if smoke { Build::Test } else { Build::Release })?, paths::scratch("bench-identity")?);
    let dirs = [made(&dir, "full")?, made(&dir, "empty")?];
    let start =
        |index: usize, key: Option<&Key>| peers::stead(&program, &dirs[index], key).map(|(peer, _)| peer);
    let (full, empty) = (start(0, None)?, start(1, None)?);
    let status = process::output(
        &mut Settings::new(&program, &dirs[0].join("stead"), &dir).stead(&["status", "--json"]),
    )?;
    let api = serde_json::from_str::<Value>(&status)?["endpoints"]["api"]
        .as_str()
        .ok_or("no API address")?
        .trim_start_matches("http://")
        .parse()?;
    let writer = populate(&full, api)?;

    let mut section = Section::new("Users and tenants", ABOUT);
    let (seconds, peak) = (sign_in_together(api)?.as_secs_f64(), process::peak_resident(full.pid())? >> 20);
    section.row(&Row {
        what: format!("Peak memory during {SIGN_INS} simultaneous sign-ins, MiB"),
        bar: "< 256".into(),
        figure: format!("**{peak}**; all done in {seconds:.1} s"),
        met: Some(peak < 256),
    });
    let keys = [full.key.clone(), empty.key.clone()];
    [full, empty].into_iter().try_for_each(|server| server.stop().map(drop))?;
    let mut servers = [start(0, Some(&keys[0]))?, start(1, Some(&keys[1]))?];
    std::thread::sleep(Duration::from_secs(20));
    let [ours, theirs] =
        [process::resident(servers[0].pid())? >> 20, process::resident(servers[1].pid())? >> 20];
    section.row(&Row {
        what: "Idle memory above that of the empty node, MiB".into(),
        bar: "≤ 20".into(),
        figure: format!("**{}**", ours as i64 - theirs as i64),
        met: Some(ours <= theirs + 20),
    });
    servers[0].key = writer;
    Comparison { servers, peer: "empty", targets: [Some(0.95); 4], tls: None, rounds, smoke }
        .run(&mut section)?;
    std::fs::remove_dir_all(&dir)?;
    if smoke { Ok(()) } else { section.write() }
}

fn post(client: &mut Client, path: &str, query: &str, body: Value) -> Outcome<Value> {
    let response =
        client.send("POST", &format!("/api/v1/{path}"), query, &[], body.to_string().as_bytes())?;
    match response.head.status {
        200..300 => Ok(serde_json::from_slice(&response.body).unwrap_or_default()),
        _ => Err(format!("{path}: {}", String::from_utf8_lossy(&response.body)).into()),
    }
}

/// Returns the key of a user with the role `writer`.
fn populate(node: &Peer, api: SocketAddr) -> Outcome<Key> {
    let mut root = Client::api(api, &node.key);
    let key = |issued: Value| {
        let [access, secret] =
            ["access_key", "secret_key"].map(|name| issued[name].as_str().unwrap_or_default().to_owned());
        Key { access, secret, ..node.key.clone() }
    };
    for number in 0..TENANTS {
        post(&mut root, &format!("tenants/t{number}"), "", json!({}))?;
        let issued = post(&mut root, "keys", &format!("tenant=t{number}"), json!({ "name": "app" }))?;
        let mut s3 = Client::new(node.address, &key(issued));
        s3.create_bucket("box")?;
        s3.put("box", "object", b"content")?;
    }
    for number in 0..USERS {
        let (password, tenant) = if number < SIGN_INS {
            (Some(PASSWORD), "main".into())
        } else {
            (None, format!("t{}", number % TENANTS))
        };
        post(
            &mut root,
            &format!("users/u{number}"),
            &format!("tenant={tenant}"),
            json!({ "password": password, "add_roles": ["writer"] }),
        )?;
    }
    post(&mut root, "keys", "", json!({ "name": "u0" })).map(key)
}

fn sign_in_together(api: SocketAddr) -> Outcome<Duration> {
    let (barrier, started) = (&Barrier::new(SIGN_INS), Instant::now());
    let nobody = &Key { access: "none".into(), secret: "none".into(), region: "stead".into() };
    std::thread::scope(|scope| {
        let sign_in = |number| {
            scope.spawn(move || {
                barrier.wait();
                let body = json!({ "user": format!("u{number}"), "password": PASSWORD });
                post(&mut Client::api(api, nobody), "signin/password", "", body)
                    .map(drop)
                    .map_err(|error| error.to_string())
            })
        };
        Vec::from_iter((0..SIGN_INS).map(sign_in))
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| "a client panicked")?)
    })?;
    Ok(started.elapsed())
}
