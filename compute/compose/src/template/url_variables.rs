//! Restores the URL variables of a catalogue that has only host variables.
//!
//! Coolify derives `service-templates.json` from its current catalogue by renaming every `SERVICE_URL` to
//! `SERVICE_FQDN`. Most references in that file therefore need a URL, and only their context tells which.

const HOST: &str = "SERVICE_FQDN";
const URL: &str = "SERVICE_URL";
/// The endings of the names of settings that take a host name.
const HOST_SETTINGS: [&str; 6] = ["_DOMAIN", "_HOST", "HOSTS", "HOSTNAME", "_FQDN", "SERVER_NAME"];
/// The endings of the names of settings that take a URL nevertheless.
const URL_SETTINGS: [&str; 7] = [
    "APPFLOWY_HOST",
    "CLIENT_HOST",
    "GLITCHTIP_DOMAIN",
    "KC_HOSTNAME",
    "LABEL_STUDIO_HOST",
    "PUB_HOSTNAME",
    "SP_HOST",
];

/// The warning for a template in which [`restore`] has guessed.
pub const GUESSED: &str = "this catalogue does not tell host names from URLs, so Stead has guessed from the names of \
    the app's variables; if its links are wrong, use the catalogue's service-templates-latest.json";

pub fn has_url_variable(compose: &str) -> bool {
    compose.contains("SERVICE_URL_")
}

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Returns the file, and whether a variable has stayed a host name only because of its setting's name.
pub fn restore(compose: &str) -> (String, bool) {
    let mut restored = String::new();
    let mut has_guessed = false;
    let mut pieces = compose.split(HOST).peekable();

    while let Some(before) = pieces.next() {
        restored += before;
        let Some(after) = pieces.peek() else { break };

        let is_reference = before.ends_with('$') || before.ends_with("${");
        let prefix = before.trim_end_matches(['$', '{']);
        let suffix = after.trim_start_matches(is_name_character).trim_start_matches('}');
        let is_inside_address = prefix.ends_with("://") || prefix.ends_with(['@', '.']);
        let is_named_host = !is_inside_address && !suffix.starts_with('/') && takes_host(prefix);

        has_guessed |= is_reference && is_named_host;
        restored += if is_reference && (is_inside_address || is_named_host) { HOST } else { URL };
    }

    (restored, has_guessed)
}

/// Whether the text before a value ends with the name of a setting that takes a host name.
fn takes_host(prefix: &str) -> bool {
    let name = prefix.trim_end_matches(['=', ':', '-', ' ', '\'', '"', '[', '\\']).to_ascii_uppercase();
    let has_ending = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
    has_ending(&HOST_SETTINGS) && !has_ending(&URL_SETTINGS)
}
