//! Obtains certificates from an ACME server.
