#!/bin/sh
# Runs an arm64 program under QEMU. The suite copies this script beside the arm64 binary, and the copy's name selects
# the mode: `stead-CPU ARGS` runs that binary, and `CPU PROGRAM ARGS` runs any program.
set -eu
directory=${0%/*} name=${0##*/} root=/usr/aarch64-linux-gnu
# An emulated start takes two CPU seconds, so with STEAD_NATIVE_BIN, commands that are only clients run natively.
case "$name $* " in
    stead-*" up --data "* | stead-*" restore "* | stead-*" mount "*) ;;
    stead-*) [ -z "${STEAD_NATIVE_BIN:-}" ] || exec "$STEAD_NATIVE_BIN" "$@" ;;
esac
case $name in
    stead-*) set -- -0 stead "$directory/stead" "$@" ;;
esac
# A library that a test preloads, such as libfaketime, applies to QEMU itself.
case $name in
    *cortex-a72) set -- -cpu cortex-a72 -p 16384 -E "LD_PRELOAD=$directory/no_crypto.so" "$@" ;;
    *cortex-a76) set -- -cpu cortex-a76 -p 65536 -U LD_PRELOAD "$@" ;;
    *) echo "$name does not name a processor" >&2; exit 2 ;;
esac
exec qemu-aarch64 -L $root -E LD_LIBRARY_PATH=$root/lib "$@"
