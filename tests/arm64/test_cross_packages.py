"""The arm64 packages contain a program that runs, and a missing toolchain gives a clear error."""

import json
import os
import subprocess

import pytest
from containers import XTASK, run
from emulation import ARM64_ELF

TARGET = "aarch64-unknown-linux-gnu"


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    out = tmp_path_factory.mktemp("packages")
    # The licence notices need Cargo's metadata, but the man pages must not need a native build.
    cargo = tmp_path_factory.mktemp("programs") / "cargo"
    cargo.write_text('#!/bin/sh\ncase "$1" in tree | metadata) exec cargo "$@" ;; esac\nexit 1\n')
    cargo.chmod(0o755)
    run("env", f"CARGO={cargo}", XTASK, "package", "--binary", ARM64_ELF, "--fast", "--out", out, timeout=900)
    run("sha256sum", "--check", "SHA256SUMS-arm64", cwd=out)
    return out


def test_the_packages_hold_the_same_arm64_program(built, tmp_path):
    (deb,), (tarball,), (image,) = (built.glob(f"*arm64.{suffix}") for suffix in ("deb", "tar.gz", "oci.tar"))
    assert run("dpkg-deb", "--field", deb, "Architecture").stdout == "arm64\n"
    run("dpkg-deb", "--extract", deb, tmp_path / "deb")
    run("tar", "-xf", tarball, "-C", tmp_path, "--strip-components=1")
    assert json.loads(run("skopeo", "inspect", "--config", f"oci-archive:{image}").stdout)["architecture"] == "arm64"
    run("skopeo", "copy", f"oci-archive:{image}", f"oci:{tmp_path}/image:stead")
    run("umoci", "unpack", "--image", f"{tmp_path}/image:stead", tmp_path / "bundle")
    root = tmp_path / "bundle/rootfs"
    for prefix in (tmp_path, tmp_path / "deb/usr"):
        run("cmp", prefix / "bin/stead", root / "usr/bin/stead")
        assert "stead\\-up" in run("zcat", prefix / "share/man/man1/stead-up.1.gz").stdout
        assert "bucket" in (prefix / "share/bash-completion/completions/stead").read_text()

    # QEMU falls back to this machine's files, so check where the loader finds each library.
    loader = ["qemu-aarch64", root / "lib/ld-linux-aarch64.so.1", "--library-path", root / "lib/aarch64-linux-gnu"]
    libraries = run(*loader, "--list", root / "usr/bin/stead").stdout.splitlines()
    assert libraries and all(str(root) in line for line in libraries if "=>" in line), libraries
    assert run(*loader, root / "usr/bin/stead", "--version").stdout.startswith("stead ")


def error(tmp_path, *options, **environment):
    command = [XTASK, "package", "--out", tmp_path / "out", *options]
    done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode != 0 and not (tmp_path / "out").exists()
    return done.stderr


def test_a_missing_toolchain_is_named(tmp_path):
    message = error(tmp_path, "--target", TARGET, RUSTC=str(tmp_path / "rustc"))
    assert f"rustup target add {TARGET}" in message and "libstd-rust-web-dev:arm64" in message

    # A compiler that reports a standard library, and no linker.
    (tmp_path / "libstd-0.rlib").touch()
    (rustc := tmp_path / "rustc").write_text(f"#!/bin/sh\necho {tmp_path}\n")
    rustc.chmod(0o755)
    assert "apt-get install crossbuild-essential-arm64" in error(tmp_path, "--target", TARGET, PATH=str(tmp_path))


def test_a_binary_that_needs_small_pages_is_refused(tmp_path):
    (source := tmp_path / "main.c").write_text("int main(void) { return 0; }")
    run("aarch64-linux-gnu-gcc", "-Wl,-z,max-page-size=4096", "-o", tmp_path / "small", source)
    assert "64 KiB pages" in error(tmp_path, "--binary", tmp_path / "small")
