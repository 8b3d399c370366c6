#!/bin/sh
# A RUSTC_WORKSPACE_WRAPPER that adds libFuzzer's coverage counters to the workspace's crates.
# It needs no nightly compiler, and third-party crates are reused from the test build.
case " $* " in
*" build_script_build "*) exec "$@" ;;
esac
exec "$@" -Cpasses=sancov-module \
    -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
    -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares
