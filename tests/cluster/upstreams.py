"""Upstreams for mirror tests: an rsync daemon, an HTTP server, a signed apt repository and an apt client.

The repository holds real Debian packages, repacked from the installed ones, so it needs no network.
"""

import email.utils
import functools
import gzip
import hashlib
import http.server
import io
import lzma
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tarfile
import threading
import time

from nodes import wait_for
from prerequisites import require_root

# Small packages that every Debian system has.
PACKAGES = ("hostname", "sed", "gzip")


def run(*command, **options):
    """Runs a command that must succeed, and returns its output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False, **options)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout


def write(path, content):
    """Replaces a file, with a later mtime than before: rsync compares only size and whole seconds."""
    path.parent.mkdir(parents=True, exist_ok=True)
    mtime = max(time.time(), path.stat().st_mtime + 1 if path.exists() else 0)
    temporary = path.with_name(f".{path.name}.new")
    temporary.write_bytes(content.encode() if isinstance(content, str) else content)
    os.utime(temporary, (mtime, mtime))
    temporary.replace(path)


class Upstream:
    """Serves `self.root` at `self.rsync_url` and `self.http_url`. Use it as a context manager."""

    def __init__(self, directory, name="demo", address="127.0.0.1"):
        # rsync daemons switch groups if they appear to be root, which a user namespace forbids.
        require_root()
        self.directory = pathlib.Path(directory)
        self.root = self.directory / name
        self.root.mkdir(parents=True)
        self.log = self.directory / f"{name}.log"
        self.http_requests = requests = []

        class Handler(http.server.SimpleHTTPRequestHandler):
            def log_message(self, *_):
                requests.append(self.path)

        self.http = http.server.ThreadingHTTPServer((address, 0), functools.partial(Handler, directory=self.root))
        threading.Thread(target=self.http.serve_forever, args=(0.1,), daemon=True).start()
        self.http_url = f"http://{address}:{self.http.server_port}"

        with socket.create_server((address, 0)) as probe:
            port = probe.getsockname()[1]
        self.config = config = self.directory / f"{name}.conf"
        config.write_text(
            f"use chroot = no\nmunge symlinks = no\nreverse lookup = no\nlog file = {self.log}\n"
            + ("uid = 0\ngid = 0\n" if os.getuid() == 0 else "")
            + f"[{name}]\npath = {self.root}\n"
        )
        self.daemon = subprocess.Popen(
            ["rsync", "--daemon", "--no-detach", f"--config={config}", f"--address={address}", f"--port={port}"],
            stdin=subprocess.DEVNULL,
            start_new_session=True,
        )
        self.rsync_url = f"rsync://{address}:{port}/{name}"

        def listening():
            with socket.socket() as client:
                return client.connect_ex((address, port)) == 0

        wait_for(listening, otherwise="the rsync daemon did not start")

    def write(self, path, content):
        write(self.root / path, content)

    def configure(self, line):
        """Adds a setting to the rsync module. The daemon reads its file for each connection."""
        self.config.write_text(f"{self.config.read_text()}{line}\n")

    def hang(self):
        """Stops the rsync daemon; its port still accepts connections."""
        os.killpg(self.daemon.pid, signal.SIGSTOP)

    def resume(self):
        os.killpg(self.daemon.pid, signal.SIGCONT)

    def close(self):
        if self.daemon.poll() is None:
            os.killpg(self.daemon.pid, signal.SIGKILL)
            self.daemon.wait()
        self.http.shutdown()
        self.http.server_close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class SigningKey:
    """An OpenPGP key. `self.public` is the path of its armored public key."""

    def __init__(self, directory):
        self.home = pathlib.Path(directory)
        self.home.mkdir(mode=0o700, parents=True)
        self.public = self.home / "public.asc"
        self.gpg("--passphrase", "", "--quick-generate-key", "archive@example.org", "ed25519", "sign", "never")
        self.public.write_text(self.gpg("--armor", "--export"))

    def gpg(self, *arguments, **options):
        try:
            return run("gpg", "--homedir", self.home, "--batch", *arguments, **options)
        finally:
            run("gpgconf", "--homedir", self.home, "--kill", "gpg-agent")


def repack(package, suffix, architecture):
    """Returns the control fields and the .deb of an installed package, with `suffix` added to its version."""
    fields = (
        f"Package: {package}\nVersion: ${{Version}}{suffix}\nArchitecture: {architecture}\n"
        "Maintainer: ${Maintainer}\nDescription: ${binary:Summary}\n"
    )
    control = run("dpkg-query", "--show", f"--showformat={fields}", package)
    metadata, data = io.BytesIO(), io.BytesIO()
    with tarfile.open(fileobj=metadata, mode="w", format=tarfile.GNU_FORMAT) as archive:
        entry = tarfile.TarInfo("./control")
        entry.size = len(control.encode())
        archive.addfile(entry, io.BytesIO(control.encode()))
    with tarfile.open(fileobj=data, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path in run("dpkg-query", "--listfiles", package).splitlines():
            if os.path.exists(path):
                archive.add(os.path.realpath(path), f".{path}", recursive=False)
    deb = b"!<arch>\n"
    members = {"debian-binary": b"2.0\n", "control.tar": metadata.getvalue(), "data.tar": data.getvalue()}
    for name, content in members.items():
        deb += f"{name:<16}{0:<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n".encode() + content
    return control, deb


class AptRepository:
    """A signed repository in `root`, with the component `main` and the freshness file `timestamp`."""

    def __init__(self, root, key):
        self.root = pathlib.Path(root)
        self.key = key
        self.date = int(time.time()) - 3600

    def publish(self, revision=0, packages=PACKAGES, suite="stable", architectures=("amd64",), fields="", date=None, codename=None):
        """Replaces the suite, and returns the paths of its packages. Each revision has new versions and paths."""
        dists, paths, sums = self.root / "dists" / suite, [], ""
        for directory in (self.root / "pool" / suite, *dists.glob("main/*/by-hash")):
            shutil.rmtree(directory, ignore_errors=True)
        for architecture in architectures:
            index = ""
            for package in packages:
                control, deb = repack(package, f"+r{revision}", architecture)
                paths.append(f"pool/{suite}/{package}_0+r{revision}_{architecture}.deb")
                write(self.root / paths[-1], deb)
                index += f"{control}Filename: {paths[-1]}\nSize: {len(deb)}\n"
                index += f"SHA256: {hashlib.sha256(deb).hexdigest()}\n\n"
            plain, directory = index.encode(), f"main/binary-{architecture}"
            for suffix, content in (("", plain), (".gz", gzip.compress(plain)), (".xz", lzma.compress(plain))):
                digest = hashlib.sha256(content).hexdigest()
                sums += f" {digest} {len(content)} {directory}/Packages{suffix}\n"
                # Like Debian, list the uncompressed index without serving it.
                if suffix:
                    write(dists / directory / f"Packages{suffix}", content)
                    write(dists / directory / "by-hash/SHA256" / digest, content)
        self.date += 1
        release = (
            f"Suite: {suite}\nCodename: {codename or suite}\n"
            f"Date: {email.utils.formatdate(date or self.date, usegmt=True)}\n{fields}"
            f"Acquire-By-Hash: yes\nArchitectures: {' '.join(architectures)}\nComponents: main\nSHA256:\n{sums}"
        )
        write(dists / "Release", release)
        write(dists / "Release.gpg", self.key.gpg("--armor", "--detach-sign", input=release))
        write(dists / "InRelease", self.key.gpg("--clearsign", input=release))
        write(self.root / "timestamp", f"{time.time():.0f}\n{self.date}\n")
        return paths


class AptClient:
    """The real apt-get, with its own configuration and state."""

    def __init__(self, directory, url, key, suite="stable"):
        self.directory = pathlib.Path(directory)
        for path in ("etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/apt/lists/partial", "var/cache/apt"):
            (self.directory / path).mkdir(parents=True)
        (self.directory / "etc/apt/sources.list").write_text(f"deb [signed-by={key.public}] {url} {suite} main\n")
        (self.directory / "apt.conf").write_text(
            f'Dir "{self.directory}";\nDir::State::status "/dev/null";\nAPT::Architecture "amd64";\nAPT::Architectures "amd64";\n'
            'APT::Sandbox::User "root";\nAcquire::http::Proxy "DIRECT";\nAcquire::Retries "0";\n'
        )

    def apt_get(self, *arguments):
        environment = {**os.environ, "APT_CONFIG": str(self.directory / "apt.conf")}
        return run("apt-get", *arguments, cwd=self.directory, env=environment)

    def update(self):
        self.apt_get("update", "--error-on=any")

    def download(self, packages=PACKAGES):
        """Downloads packages, which apt verifies against the signed index. Returns their file names."""
        self.apt_get("download", *packages)
        files = sorted(self.directory.glob("*.deb"))
        assert len(files) == len(packages), files
        for file in files:
            file.unlink()
        return [file.name for file in files]
