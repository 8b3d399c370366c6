//! Access keys for the API, which uses Signature Version 4 with the service and region `stead`.

use stead_sigv4::Signer;

/// An access key and its secret. `Debug` omits the secret.
#[derive(Clone)]
pub struct Key {
    access_key: String,
    secret: String,
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Key").field(&self.access_key).finish()
    }
}

impl Key {
    /// Creates a key from its id and secret.
    pub fn new(access_key: &str, secret: &str) -> Self {
        Self { access_key: access_key.to_owned(), secret: secret.to_owned() }
    }

    pub(crate) fn signer(&self) -> Signer {
        Signer::new(&self.access_key, &self.secret, "stead").for_service("stead")
    }
}
