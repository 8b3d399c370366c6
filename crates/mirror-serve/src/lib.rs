//! Serves mirror trees over HTTP, HTTPS and rsync, and counts traffic.
