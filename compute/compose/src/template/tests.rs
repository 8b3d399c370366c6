//! Tests of the translation, on templates that were written for them.

use super::*;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;
use stead_workload::{MountKind, Restart, Task};

const SAMPLE: &str = r#"
services:
  web:
    image: web:${TAG:-1}
    environment:
      - SERVICE_URL_WEB_3000
      - SERVICE_FQDN_API_4000=/v1
      - BASE_URL=${SERVICE_URL_WEB_3000}
      - DATABASE=postgres://$SERVICE_USER_DB:${SERVICE_PASSWORD_DB}@db/${DB_NAME}
      - LEVEL=${LEVEL:?info}
    ports: ["3000:3000", "2222:22"]
    volumes:
      - uploads:/uploads
      - ./state:/state
      - {type: bind, source: ./web.conf, target: /etc/web.conf, read_only: true, content: "root $HOME ${"}
      - {type: bind, source: ./state/index.db, target: /index.db, isDirectory: false, content: ""}
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: web:${TAG:-1}
    exclude_from_hc: true
    command: [migrate, $DB_USER, $$SHELL]
  db:
    image: postgres
    ports: ["5432:5432"]
    environment:
      DB_USER: $SERVICE_USER_DB
      DB_NAME: ${DB_NAME:-notes}
"#;

fn parse(compose: &str) -> Result<Template> {
    Template::parse(&Entry { compose: compose.into(), port: Some(3000), ..Entry::default() })
}

/// A template with one service that has these further keys.
fn service(keys: &str) -> String {
    format!("services:\n  web: {{image: web, {keys}}}\n")
}

fn generate(template: &Template, mut state: u32) -> Variables {
    let mut random = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_be_bytes()[0]
    };
    let mut values = Variables::new();
    template.generate(&mut values, &mut random, 1000);
    values
}

fn load_at(template: &Template, host: &str, settings: &[(&str, &str)]) -> Result<Loaded> {
    template.load(&Inputs {
        app: "notes",
        host,
        default_host: "notes.lab.test",
        url: &format!("https://{host}:8443"),
        settings: &settings.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        generated: &generate(template, 1),
    })
}

fn load(compose: &str, settings: &[(&str, &str)]) -> Loaded {
    load_at(&parse(compose).unwrap(), "notes.lab.test", settings).unwrap()
}

fn task<'a>(loaded: &'a Loaded, service: &str) -> &'a Task {
    &loaded.application.deployment.services[service].task
}

fn routes(loaded: &Loaded, service: &str) -> Vec<String> {
    let routes = loaded.application.deployment.services[service].service.routes.iter();
    routes.map(|route| format!("{} {}", route.location, route.port)).collect()
}

#[test]
fn a_broken_entry_affects_only_itself() {
    let compose = BASE64_STANDARD.encode(SAMPLE);
    let catalogue = json!({
        "good": { "compose": compose, "slogan": "a\u{1b}[2Jb", "port": "80, 81", "documentation": "javascript:1" },
        "Bad\nName": { "compose": compose },
        "binary": { "compose": "/w==" },
        "deep": "DEEP",
        "number": 1,
    });
    let text = catalogue.to_string().replace("\"DEEP\"", &("[".repeat(200) + &"]".repeat(200)));
    let entries = parse_catalogue(text.as_bytes()).unwrap();

    let usable = Vec::from_iter(entries.iter().map(|entry| (&*entry.name, Template::parse(entry).is_ok())));
    assert_eq!(
        usable,
        [("Bad\\nName", false), ("binary", false), ("deep", false), ("good", true), ("number", false)]
    );
    assert_eq!(
        (&*entries[3].summary, entries[3].port, &entries[3].documentation),
        ("a [2Jb", Some(80), &None)
    );

    assert!(parse_catalogue(b"[]").is_err());
    assert!(parse_catalogue(&vec![b' '; MAX_CATALOGUE_BYTES + 1]).unwrap_err().contains("exceeds"));
}

#[test]
fn variables_follow_coolify() {
    let template = parse(SAMPLE).unwrap();
    assert_eq!(Vec::from_iter(template.settings.keys()), ["DB_NAME", "DB_USER", "LEVEL", "TAG"]);

    let values = generate(&template, 1);
    let user = &values["SERVICE_USER_DB"];
    let password = &values["SERVICE_PASSWORD_DB"];
    let loaded = load(SAMPLE, &[]);
    let web = &task(&loaded, "web").environment;
    assert_eq!(web["DATABASE"], format!("postgres://{user}:{password}@db/notes"));
    assert_eq!(web["LEVEL"], "info");

    let migrate = task(&loaded, "migrate");
    assert_eq!(migrate.command, Some(vec!["migrate".into(), user.clone(), "$SHELL".into()]));
    assert_eq!(&migrate.environment["SERVICE_PASSWORD_DB"], password);
    assert_eq!(migrate.environment["SERVICE_NAME_DB"], "db");
}

#[test]
fn a_required_setting_needs_a_value() {
    let template = parse(&service("environment: ['A=${KEY:?}', 'B=${URL:?Set the address}']")).unwrap();
    let problem = load_at(&template, "a.test", &[]).unwrap_err();
    assert!(problem.contains("required: KEY, URL"), "{problem}");
    assert!(load_at(&template, "a.test", &[("KEY", "k"), ("URL", "u")]).is_ok());
}

#[test]
fn further_addresses_stay_in_the_owners_domain() {
    let loaded = load(SAMPLE, &[]);
    assert_eq!(loaded.urls, ["https://notes.lab.test:8443", "https://notes-api.lab.test:8443/v1"]);
    assert_eq!(routes(&loaded, "web"), ["notes.lab.test 3000", "notes-api.lab.test/v1/ 4000"]);

    let web = &task(&loaded, "web").environment;
    assert_eq!(web["BASE_URL"], "https://notes.lab.test:8443");
    assert_eq!(web["SERVICE_FQDN_API"], "notes-api.lab.test/v1");

    let elsewhere = load_at(&parse(SAMPLE).unwrap(), "notes.co.uk", &[]).unwrap();
    assert_eq!(elsewhere.urls[1], "https://api.notes.co.uk:8443/v1");
}

#[test]
fn a_copied_declaration_routes_to_the_service_that_it_names() {
    let compose =
        "services:\n  a: {image: a, environment: &e [SERVICE_URL_WEB]}\n  web: {image: a, environment: *e}";
    let loaded = load(compose, &[]);
    assert!(routes(&loaded, "a").is_empty());
    assert_eq!(routes(&loaded, "web"), ["notes.lab.test 3000"]);
}

#[test]
fn a_catalogue_of_host_variables_gets_its_urls_back() {
    let cases = [
        ("BASE_URL=${SERVICE_FQDN_A}", "BASE_URL=${SERVICE_URL_A}"),
        ("CORE_SERVICE_FQDN=x", "CORE_SERVICE_URL=x"),
        ("API_HOST=${SERVICE_FQDN_A}/api", "API_HOST=${SERVICE_URL_A}/api"),
        ("SOCKET=wss://$SERVICE_FQDN_A", "SOCKET=wss://$SERVICE_FQDN_A"),
        ("APP_HOST=${APP_HOST:-$SERVICE_FQDN_A}", "APP_HOST=${APP_HOST:-$SERVICE_FQDN_A}"),
    ];
    for (text, expected) in cases {
        assert_eq!(url_variables::restore(text), (expected.to_owned(), text.starts_with("APP_HOST")));
    }
}

#[test]
fn an_app_is_held_starts_patiently_and_opens_few_ports() {
    let loaded = load(SAMPLE, &[]);
    let deployment = &loaded.application.deployment;
    let ports = deployment.services.values().flat_map(|one| &one.service.ports);
    assert_eq!(Vec::from_iter(ports.map(|port| port.published)), [2222]);
    assert!(deployment.hold);

    assert_eq!(task(&loaded, "web").restart, Restart::Always);
    assert_eq!(task(&loaded, "migrate").restart, Restart::Failure);
    assert_eq!(task(&loaded, "db").health.as_ref().unwrap().start_millis, Some(1_200_000));
}

#[test]
fn mounts_become_volumes_and_files() {
    let loaded = load(SAMPLE, &[]);
    let web = task(&loaded, "web");
    let volumes = Vec::from_iter(web.mounts_of(MountKind::Volume).map(|one| (&*one.target, &*one.source)));
    let files = "notes.dir.template-files";
    assert_eq!(
        volumes,
        [
            ("/uploads", "notes.uploads"),
            ("/state", "notes.dir.state"),
            ("/index.db", files),
            ("/state/index.db", files)
        ]
    );
    assert_eq!(web.options.subpaths["/index.db"], "state/index.db");
    assert_eq!((&*web.files[0].target, &*web.files[0].content), ("/etc/web.conf", "root $HOME ${"));
    assert!(loaded.privileges.is_empty());

    let packed = BASE64_STANDARD.decode(&web.options.seeds["/index.db"].archive).unwrap();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&packed[..]));
    let paths = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string());
    assert_eq!(Vec::from_iter(paths), ["template", "template/state", "template/state/index.db"]);
}

#[test]
fn privileges_are_reported() {
    let keys = "cap_add: [net_admin], volumes: ['../../etc:/e:ro', '/etc/localtime:/etc/localtime', '${MEDIA:-/media}:/m']";
    let expected = ["service web: capability NET_ADMIN", "service web: read-only host path /etc"];
    assert_eq!(parse(&service(keys)).unwrap().privileges, expected);
    assert_eq!(
        load(&service(keys), &[("MEDIA", "/mnt/films")]).privileges[2],
        "service web: writable host path /mnt/films"
    );
}

#[test]
fn only_an_app_without_a_web_address_can_use_the_nodes_network() {
    let agent = load(&service("network_mode: host"), &[]);
    assert!(!agent.application.deployment.hold);
    assert_eq!(agent.privileges, ["service web: the node's network, so the app cannot be held"]);

    assert!(
        parse(&service("network_mode: host, environment: [SERVICE_URL_WEB]")).unwrap_err().contains("held")
    );
}

#[test]
fn a_template_reaches_nothing_of_the_cluster() {
    let cases = [
        ("volumes: ['/var/run/docker.sock:/s']", "", "Docker socket"),
        ("x-stead: {secret_environment: {A: other}}", "", "x-stead"),
        ("volumes: ['a:/a']", "volumes: {a: {x-stead: {bucket: films}}}", "x-stead"),
        ("volumes: ['a:/a']", "volumes: {a: {external: true}}", "external"),
        ("secrets: [a]", "secrets: {a: {external: true}}", "external secret"),
        ("configs: [a]", "configs: {a: {file: /etc/hostname}}", "cannot read files"),
        ("networks: [a]", "networks: {a: {name: other}}", "other apps"),
        ("env_file: /etc/environment", "", "env_file"),
        ("extends: {file: a.yaml, service: a}", "", "extends"),
        ("build: .", "", "build"),
        ("init: true", "include: [a.yaml]", "include"),
    ];
    for (keys, rest, reason) in cases {
        let problem = parse(&(service(keys) + rest)).unwrap_err();
        assert!(problem.contains(reason), "{keys}: {problem}");
    }

    let renamed = load(&(service("volumes: ['a:/a']") + "volumes: {a: {name: other.data}}"), &[]);
    assert_eq!(task(&renamed, "web").mounts[0].source, "notes.a");
}

#[test]
fn an_isolated_service_gets_no_shared_variables() {
    let compose = "
services:
  web: {image: a, networks: [inner, outer], environment: [SERVICE_PASSWORD_DB]}
  sandbox: {image: a, networks: [inner]}
networks: {inner: {internal: true}, outer: {}}";
    let loaded = load(compose, &[]);
    assert_eq!(task(&loaded, "web").environment["SERVICE_PASSWORD_DB"].len(), 32);
    assert!(task(&loaded, "sandbox").environment.is_empty());
}

#[test]
fn a_token_is_signed_with_the_stored_key() {
    let template = parse(&service("command: [$SERVICE_SUPABASEANON_KEY]")).unwrap();
    let mut values = Variables::from([("SERVICE_PASSWORD_JWT".into(), "key".into())]);
    template.generate(&mut values, &mut || unreachable!(), 1000);

    let parts = Vec::from_iter(values["SERVICE_SUPABASEANON_KEY"].split('.'));
    let claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(parts[1]).unwrap()).unwrap();
    assert_eq!(claims, json!({ "iss": "supabase", "role": "anon", "iat": 1000, "exp": 3_153_601_000_u64 }));

    let mut mac = <hmac::Hmac<sha2::Sha256> as hmac::KeyInit>::new_from_slice(b"key").unwrap();
    hmac::Mac::update(&mut mac, parts[..2].join(".").as_bytes());
    hmac::Mac::verify_slice(mac, &BASE64_URL_SAFE_NO_PAD.decode(parts[2]).unwrap()).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(111), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn generated_values_have_their_form(seed: u32) {
        let kinds = [("PASSWORD", 32), ("PASSWORD_64", 64), ("PASSWORDWITHSYMBOLS", 32), ("USER", 16),
            ("LOWERCASEUSER", 16), ("BASE64_128", 128), ("REALBASE64_32", 44), ("HEX_64", 64)];
        let names = kinds.map(|(kind, _)| format!("SERVICE_{kind}_A"));
        let values = generate(&parse(&service(&format!("environment: [{}]", names.join(", ")))).unwrap(), seed);

        prop_assert_eq!(names.map(|name| values[&name].len()), kinds.map(|(_, length)| length));
        prop_assert!(values["SERVICE_HEX_64_A"].chars().all(|c| c.is_ascii_hexdigit()));
        prop_assert!(!values["SERVICE_LOWERCASEUSER_A"].contains(char::is_uppercase));
        prop_assert!(values["SERVICE_PASSWORDWITHSYMBOLS_A"].contains(|c: char| c.is_ascii_punctuation()));
    }

    #[test]
    fn a_setting_stays_text(value in "[a$:#'\"{}\\\\ \n-]{1,12}") {
        let loaded = load(&service("environment: ['A=${B:-x}', B], command: [$B]"), &[("B", &value)]);
        let web = task(&loaded, "web");
        prop_assert_eq!([&web.environment["A"], &web.environment["B"], &web.command.as_ref().unwrap()[0]], [&value; 3]);
    }

    #[test]
    fn damaged_templates_do_not_panic(edits in prop::collection::vec((any::<prop::sample::Index>(), "[-:$?/.{}'\\[\\]\n _0a\u{e9}]{0,3}"), 0..4)) {
        let mut bytes = SAMPLE.as_bytes().to_vec();
        for (index, text) in &edits {
            let index = index.index(bytes.len());
            bytes.splice(index..=index, text.bytes());
        }
        fuzz(&bytes);
    }
}
