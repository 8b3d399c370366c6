//! Issues, shares and renews TLS certificates.
