#!/bin/sh
# JSON output is unstable. Setting this variable for Cargo instead would rerun build scripts and rebuild dependencies.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
