//! Imports of single mirrors. tests/cluster covers inventories, symlinks and real servers.

use super::parsers::damaged;
use crate::Fleet;
use crate::import::{Inventory, Migration, Server, import_repository, import_server};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const NGINX: &str = r#"server { listen 80; return 301 https://$host$request_uri; }
server {
    root "/www"; autoindex on; # comment
    location /old/ { alias /www/a/sub/; }
    location /a/staff/ { allow 192.0.2.0/24; deny all; }
    location /secret/ { auth_basic "Staff"; }
    location ~ ^/vault { internal; }
    rewrite ^/x /a/ permanent;
}"#;
const RSYNCD: &str = "[a]\npath = /www/a\n[ b-mod ]\ncomment = B\npath = /www/pub/b/\n[all.x]\npath = /www\n\
    [hidden]\npath = /opt/hidden\nAuth Users = u\n";
const SCRIPT: &str = r#"ARGS=(-a --delete # comment
  --exclude={'x y',/z})
pull() { flock /lock rsync "${ARGS[@]}" "$@" >>/log 2>&1 || echo rsync failed; }
for name in a secret; do pull hub.test::$name/ /www/${name}/; done
pull --password-file=/etc/b rsync://u@hub.test/m/b /www/pub
"#;

fn convert(
    nginx: &str,
    rsyncd: &str,
    script: &str,
    more: &[(&str, &str)],
) -> Result<Migration, crate::Error> {
    let directories =
        ["/www/a/sub/", "/www/pub/b/", "/www/secret/", "/www/vault/", "/opt/hidden/"].map(|path| (path, ""));
    let files = [("/nginx", nginx), ("/rsyncd", rsyncd), ("/script", script)];
    let files = files.iter().chain(&directories).chain(more);
    let files: BTreeMap<String, String> = files.map(|&(path, text)| (path.into(), text.into())).collect();
    let server = Server {
        nginx: (!nginx.is_empty()).then(|| "/nginx".into()),
        rsyncd: Some("/rsyncd".into()),
        scripts: vec!["/script".into()],
        ..Server::default()
    };
    import_server(&server, &files)
}

fn document(migration: &Migration) -> Value {
    toml::from_str(&migration.imported.text).unwrap()
}

#[track_caller]
fn assert_reported(migration: &Migration, expected: &[&str]) {
    let warnings = &migration.imported.warnings;
    for start in expected {
        assert!(warnings.iter().any(|warning| warning.starts_with(start)), "{start}: {warnings:#?}");
    }
}

#[test]
fn public_names_are_kept_and_private_ones_reported() {
    let migration = convert(NGINX, RSYNCD, SCRIPT, &[]).unwrap();
    let expected = json!({
        "project": {
            "a": { "upstream": "rsync://hub.test/a", "exclude": ["x y", "/z", "/staff/"] },
            "b": {
                "upstream": "rsync://hub.test/m/b", "exclude": ["x y", "/z"], "description": "B",
                "credentials": { "user": "u", "password_file": "/etc/b" },
            },
        },
        "alias": { "http": { "old": "a/sub", "pub/b": "b" }, "rsync": { "b-mod": "b" } },
    });
    assert_eq!(document(&migration), expected);
    assert_eq!(migration.trees[0].private, ["/staff/"]);
    assert_reported(
        &migration,
        &[
            "/nginx:1: server _ not imported",
            "/nginx:5: /staff/ is excluded from a",
            "/nginx:6: /secret/ not imported",
            "/nginx:7: /vault/ not imported",
            "/nginx:8: `rewrite` not imported",
            "/rsyncd:6: module all.x not imported",
            "/rsyncd:10: module hidden not imported",
            "/script:3: /www/secret not imported",
        ],
    );
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let again = convert(&windows(NGINX), &windows(RSYNCD), &windows(SCRIPT), &[]).unwrap();
    assert_eq!((again.imported.text, again.dropped), (migration.imported.text, migration.dropped));
}

#[test]
fn access_rules_are_inherited_as_the_servers_do() {
    let nginx = "http { deny all; server { root /www; include open/*; location /secret/ { root /www; } } }";
    let rsyncd = "hosts allow = 192.0.2.1\n&include /d\n[vault]\npath = /www/vault\n&merge /comment";
    let more = [
        ("/open/a", "location /a/ { allow all; }"),
        ("/d/b.conf", "hosts allow = *\n[b]\npath = /www/pub/b"),
        ("/d/c.conf", "[c]\npath = /opt/hidden"),
        ("/comment", "comment = x"),
    ];
    let migration = convert(nginx, rsyncd, "", &more).unwrap();
    assert_eq!(Vec::from_iter(migration.trees.iter().map(|tree| &tree.project)), ["a", "b"]);
    assert_reported(&migration, &["/d/b.conf:2: all of /www/pub/b becomes public over HTTP"]);
}

#[test]
fn a_project_at_the_document_root_keeps_its_urls_and_restrictions() {
    let nginx =
        "server { root /www/a; location /staff { deny all; }\nlocation ~ /$ { proxy_pass http://x; } }";
    let rsyncd = "[push]\npath = /www/a\nauth users = u";
    let migration = convert(nginx, rsyncd, "rsync -a hub.test::a /www/a", &[("/www/a/staff/", "")]).unwrap();
    assert_eq!(document(&migration)["alias"], json!({ "http": { "sub": "a/sub" } }));
    assert_eq!(migration.trees[0].private, ["/staff*"]);
    assert_reported(
        &migration,
        &["/nginx:2: regular expression", "/rsyncd:3: files of the restricted module"],
    );
}

#[test]
fn cron_jobs_are_followed_and_guesses_are_refused() {
    let cron = "MAILTO = root\n5 1,9,17 * * * user /pull a\n@daily ftpsync\n0 0 * * * /guess";
    let more = [
        ("/pull", "#!/bin/sh\n. /conf\nrsync -aL --exclude-from /list $HUB/$1/x/ /www/$1/sub/"),
        ("/conf", "HUB=${HUB:-rsync://hub.test:8730}"),
        ("/list", "# comment\n- *.iso"),
        ("/guess", "#!/bin/sh\ncase $1 in a) M=a;; *) M=b;; esac\nrsync hub.test::$M /www/vault"),
    ];
    let migration = convert("", "[a]\npath = /www/a/sub", cron, &more).unwrap();
    let expected = json!({ "upstream": "rsync://hub.test:8730/a/x", "exclude": ["*.iso"], "schedule": "8h" });
    assert_eq!(document(&migration)["project"], json!({ "a": expected }));
    assert_reported(
        &migration,
        &[
            "/pull:3: option -L not imported",
            "/pull:3: the command has no --delete",
            "/script:3: cron job not imported",
            "/guess:3: rsync command not imported: it uses a variable",
        ],
    );
}

#[test]
fn a_command_that_is_assembled_in_an_array_is_found() {
    let script = r#"function pull {
  local -a command=(rsync -a --delete)
  if tty -s; then command+=(-v); else command+=(--bwlimit 500); fi
  "${command[@]}" "$@"
}
cat <<END
It's not a command: rsync hub.test::vault /www/a
END
pull rsync://hub.test/a//stamp /www/a/stamp
pull rsync://hub.test/a/ /www/a"#;
    let migration = convert("", "[a]\npath = /www/a", script, &[]).unwrap();
    let expected = json!({ "upstream": "rsync://hub.test/a", "bandwidth_limit": "500 KiB/s" });
    assert_eq!(document(&migration)["project"]["a"], expected);
    assert_eq!(migration.dropped, []);
}

#[test]
fn a_module_above_a_synced_subtree_stays_one_project() {
    let script = "rsync -a --delete --exclude /x rsync://hub.test/m/sub/ /www/a/sub/";
    let migration = convert("", "[a]\npath = /www/a", script, &[]).unwrap();
    let expected =
        json!({ "upstream": "rsync://hub.test/m", "exclude": ["/sub/x", "/*"], "include": ["/sub/"] });
    assert_eq!(document(&migration)["project"]["a"], expected);
}

#[test]
fn unconverted_rules_mark_the_directories_that_they_may_restrict() {
    let (none, a, both): (&[&str], &[&str], &[&str]) = (&[], &["a"], &["a", "b"]);
    for (nginx, rsyncd, expected) in [
        ("location /a/ { if ($outside) { return 403; } }", "", a),
        ("location /a/sub/ { try_files /none =404; }", "", a),
        ("location /a { unknown_module on; }", "", a),
        ("location /a/ { deny 192.0.2.0/24; }", "", a),
        ("location /a/sub/ { root /elsewhere; }", "", a),
        (r"location ~ \.key$ { deny all; }", "", a),
        ("rewrite ^/a/sub/ /gone;", "", a),
        ("location ~ (?!x) { deny all; }", "", both),
        ("if ($outside) { return 403; }", "", both),
        (r"location ~ /\.ht { deny all; } rewrite ^/x /a/;", "", none),
        ("add_header A b; try_files $uri $uri/ =404;", "", none),
        ("if ($scheme = http) { return 301 https://$host$request_uri; }", "", none),
        ("", "pre-xfer exec = /check", a),
        ("", "exclude = /sub/*.key", a),
        ("", "exclude = lost+found/\nmax connections = 9", none),
    ] {
        let config = format!("server {{ root /www; location ~ ^/(secret|vault)/ {{ internal; }} {nginx} }}");
        let modules = format!("[b]\npath = /www/pub/b\n[a]\npath = /www/a\n{rsyncd}");
        let migration = convert(&config, &modules, "", &[("/www/a/sub/x.key", "")]).unwrap();
        let marked = migration.trees.iter().filter(|tree| !tree.restrictions.is_empty());
        assert_eq!(Vec::from_iter(marked.map(|tree| &tree.project)), expected, "{nginx}{rsyncd}");
        assert_eq!(
            migration.imported.warnings.concat().contains("may restrict /www/a,"),
            !expected.is_empty()
        );
    }
    let disabled = convert("", "[a]\npath = /www/a\nmax connections = -1", "", &[]).unwrap_err();
    assert!(disabled.message.contains("`max connections` restricts it"));
}

#[test]
fn local_files_are_reported_and_nested_projects_excluded() {
    let script = "rsync -a --delete --exclude=HEADER.html --exclude=/absent hub.test::a /www/a
        rsync -a --delete hub.test::other /www/a/sub";
    let more = [("/www/a/x/HEADER.html", ""), ("/www/a/sub/HEADER.html", "")];
    let migration = convert("server { root /www; }", "", script, &more).unwrap();
    assert_eq!(document(&migration)["project"]["a"]["exclude"], json!(["HEADER.html", "/absent", "/sub/"]));
    let warning = "/script:1: /www/a has excluded files, which Stead will not serve: x/HEADER.html";
    assert!(migration.imported.warnings.contains(&warning.into()));
}

#[test]
fn https_listings_and_root_modules_are_explained() {
    let nginx =
        "server { listen 80; root /www; autoindex on;\nlisten 443 ssl;\nlocation /a/ { autoindex off; } }";
    assert_reported(
        &convert(nginx, RSYNCD, SCRIPT, &[]).unwrap(),
        &[
            "/nginx:2: HTTPS beside HTTP needs an edge",
            "/nginx:3: `autoindex off` not imported",
            "/rsyncd:6: module all.x not imported: a module with several projects",
        ],
    );
}

#[test]
fn relative_destinations_follow_the_working_directory() {
    let script = "cd /www; pushd pub/b > /dev/null; rsync -a --delete hub.test::b ./; popd
        rsync -a --delete hub.test::a a/
        if true; then cd a; fi; rsync -a --delete hub.test::c .";
    let migration = convert("", "[a]\npath = /www/a\n[b]\npath = /www/pub/b", script, &[]).unwrap();
    let expected =
        json!({ "a": { "upstream": "rsync://hub.test/a" }, "b": { "upstream": "rsync://hub.test/b" } });
    assert_eq!(document(&migration)["project"], expected);
    assert_reported(&migration, &["/script:3: rsync command not imported"]);
}

#[test]
fn cycles_and_runaway_input_fail_with_a_position() {
    let loops = format!("{}:{}", "for a in 1 2 3 4 5 6 7 8 9; do ".repeat(9), "; done".repeat(9));
    for (nginx, rsyncd, script, expected) in [
        ("include /nginx;", "", "", "/nginx:1: nesting"),
        (&"a {".repeat(100), "", "", "/nginx:1: nesting"),
        ("\ninclude /missing;", "", "", "/nginx:2: cannot read /missing"),
        ("server {\nroot /www\n}", "", "", "/nginx:2: the closing ;"),
        ("", "&merge /rsyncd", "", "/rsyncd:1: nesting"),
        ("", &"#".repeat(2 << 20), "", "/rsyncd:1: the file exceeds"),
        ("", "", "\necho 'a", "/script:2: the closing '"),
        ("", "", &loops, "/script:1: the configuration is too large"),
        ("", "[a]\npath = /www/a\nlist = no", "", "found no public directory\n/rsyncd:3"),
    ] {
        let message = convert(nginx, rsyncd, script, &[]).unwrap_err().message;
        assert!(message.starts_with(expected), "{message}");
    }
    let inventory = Inventory {
        hosts: [("a.test".into(), "hostedprojects: [a]".into())].into(),
        script: "\n{% for a in range(9999) %}{% for b in range(9999) %}x{% endfor %}{% endfor %}".into(),
        upstream: None,
    };
    let message = import_repository(&inventory, &BTreeMap::new()).unwrap_err().message;
    assert!(message.starts_with("templates/update-mirror.sh:2: cannot render"), "{message}");
}

fn check(result: Result<Migration, crate::Error>) -> Result<(), TestCaseError> {
    match result {
        Ok(migration) => {
            prop_assert_eq!(
                Fleet::parse(&migration.imported.text).unwrap().0.projects.len(),
                migration.trees.len()
            );
            prop_assert!(migration.dropped.iter().all(|dropped| (1..=12).contains(&dropped.line)));
        }
        Err(error) => prop_assert!(error.message.starts_with('/'), "{error}"),
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn damaged_files_give_a_valid_fleet_or_a_position(
        nginx in damaged(NGINX), rsyncd in damaged(RSYNCD), script in damaged(SCRIPT),
    ) {
        check(convert(&nginx, RSYNCD, SCRIPT, &[]))?;
        check(convert(NGINX, &rsyncd, SCRIPT, &[]))?;
        check(convert(NGINX, RSYNCD, &script, &[]))?;
    }

    #[test]
    fn arbitrary_shell_syntax_is_handled(
        script in r#"([a1é=$(){}'"\\<>;|&`#* \n-]|rsync |for a in |do |done){0,30}"#,
    ) {
        prop_assume!(script.lines().count() < 12);
        check(convert(NGINX, RSYNCD, &script, &[]))?;
    }
}
