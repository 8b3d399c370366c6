//! Copies buckets from another S3 server.
