//! The values that are generated once for each installation, such as `SERVICE_PASSWORD_DB`.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::json;
use sha2::Sha256;

/// The variable whose value signs the tokens.
pub const SIGNING_KEY: &str = "SERVICE_PASSWORD_JWT";
const TOKEN_LIFETIME_SECS: u64 = 100 * 365 * 86_400;

const LOWERCASE: &str = "abcdefghijklmnopqrstuvwxyz";
const UPPERCASE: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
const DIGITS: &str = "0123456789";
/// Templates put passwords into URLs and scripts without escaping them.
const SYMBOLS: &str = "!*-._";

/// The form of a generated value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Generator {
    /// This many letters and digits.
    Alphanumeric(usize),
    /// This many lowercase letters and digits.
    Lowercase(usize),
    /// This many letters, digits and symbols.
    WithSymbols(usize),
    /// This many hexadecimal digits.
    Hex(usize),
    /// This many bytes, in base64.
    Base64(usize),
    /// A JSON Web Token for this role of Supabase.
    Token(&'static str),
}

/// A kind comes before those that are a prefix of it. Despite its name, `BASE64` has only letters and digits.
const KINDS: [(&str, Generator); 17] = [
    ("PASSWORD_64_", Generator::Alphanumeric(64)),
    ("PASSWORD_", Generator::Alphanumeric(32)),
    ("PASSWORDWITHSYMBOLS_64_", Generator::WithSymbols(64)),
    ("PASSWORDWITHSYMBOLS_", Generator::WithSymbols(32)),
    ("USER_", Generator::Alphanumeric(16)),
    ("LOWERCASEUSER_", Generator::Lowercase(16)),
    ("BASE64_128_", Generator::Alphanumeric(128)),
    ("BASE64_64_", Generator::Alphanumeric(64)),
    ("BASE64_", Generator::Alphanumeric(32)),
    ("REALBASE64_128_", Generator::Base64(128)),
    ("REALBASE64_64_", Generator::Base64(64)),
    ("REALBASE64_", Generator::Base64(32)),
    ("HEX_128_", Generator::Hex(128)),
    ("HEX_64_", Generator::Hex(64)),
    ("HEX_", Generator::Hex(32)),
    ("SUPABASEANON_", Generator::Token("anon")),
    ("SUPABASESERVICE_", Generator::Token("service_role")),
];

impl Generator {
    /// The generator that a variable's name asks for.
    pub(super) fn of(variable: &str) -> Option<Self> {
        let rest = variable.strip_prefix("SERVICE_")?;
        let is_name = rest.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let kind = KINDS.iter().find(|(prefix, _)| rest.starts_with(prefix));
        kind.filter(|_| is_name).map(|(_, generator)| *generator)
    }

    pub(super) fn is_token(self) -> bool {
        matches!(self, Self::Token(_))
    }

    pub(super) fn generate(self, random: &mut dyn FnMut() -> u8, key: &str, now_secs: u64) -> String {
        match self {
            Self::Alphanumeric(length) => text(&[LOWERCASE, UPPERCASE, DIGITS], length, random),
            Self::Lowercase(length) => text(&[LOWERCASE, DIGITS], length, random),
            Self::WithSymbols(length) => text(&[LOWERCASE, UPPERCASE, DIGITS, SYMBOLS], length, random),
            Self::Hex(length) => text(&["0123456789abcdef"], length, random),
            Self::Base64(length) => BASE64_STANDARD.encode(Vec::from_iter((0..length).map(|_| random()))),
            Self::Token(role) => token(role, key, now_secs),
        }
    }
}

/// Starts with one character of each class, so that it passes password policies and is a valid SQL identifier.
fn text(classes: &[&str], length: usize, random: &mut dyn FnMut() -> u8) -> String {
    let all = classes.concat();
    let pick = |index: usize| {
        let alphabet = classes.get(index).copied().unwrap_or(all.as_str()).as_bytes();
        // With 32 bits, the bias of the remainder is negligible.
        let number = u32::from_le_bytes([random(), random(), random(), random()]);
        char::from(alphabet[number as usize % alphabet.len()])
    };
    (0..length).map(pick).collect()
}

fn token(role: &str, key: &str, now_secs: u64) -> String {
    let header = json!({ "alg": "HS256", "typ": "JWT" });
    let expiry = now_secs.saturating_add(TOKEN_LIFETIME_SECS);
    let claims = json!({ "iss": "supabase", "role": role, "iat": now_secs, "exp": expiry });
    let message = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");

    let mut mac = Hmac::<Sha256>::new_from_slice(key.as_bytes()).expect("HMAC takes keys of any length");
    mac.update(message.as_bytes());
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes()))
}
