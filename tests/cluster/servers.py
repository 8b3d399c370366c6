"""Runs third-party servers on loopback."""

import contextlib
import os
import socket
import subprocess

from nodes import wait_for


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def background(*command, kill=False, **options):
    """Runs a program during the block, and then ends it with SIGTERM, or with SIGKILL if `kill` is set."""
    with subprocess.Popen(list(map(str, command)), **options) as process:
        try:
            yield process
        finally:
            (process.kill if kill else process.terminate)()


@contextlib.contextmanager
def running(command, port, host="127.0.0.1", **env):
    """Starts a server, waits for its port, and kills it afterwards."""

    def is_listening():
        assert process.poll() is None, f"{command[0]} exited"
        with socket.socket() as probe:
            return probe.connect_ex((host, port)) == 0

    with subprocess.Popen(command, env={**os.environ, **env}) as process:
        try:
            wait_for(is_listening)
            yield process
        finally:
            process.kill()


def certificate(directory):
    """Writes a self-signed certificate for loopback and its key, and returns their paths."""
    public, private = directory / "public.crt", directory / "private.key"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    command += ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost"]
    command += ["-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*command, "-out", public, "-keyout", private], check=True, capture_output=True)
    return public, private
