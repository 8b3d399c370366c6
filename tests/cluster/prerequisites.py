"""Skips a test that this user cannot run, except in CI. `xtask/src/suite/prerequisites.rs` does so for whole steps."""

import os

import pytest

# Read at import: after `lab.leave`, every user appears to be root.
IS_ROOT = os.geteuid() == 0
IS_CI = os.environ.get("CI", "") not in ("", "0", "false")

# The reasons of the skipped tests, for the summary.
missing = set()


def require(condition, reason):
    if not condition:
        assert not IS_CI, reason
        missing.add(reason)
        pytest.skip(reason)


def require_root():
    """For containers, devices, and servers that switch users."""
    require(IS_ROOT, 'needs root: `sudo -E env "PATH=$PATH" cargo xtask test`')


def require_fuse():
    require_root()
    require(os.path.exists("/dev/fuse"), "needs /dev/fuse: `modprobe fuse`")


def without_programs(*names):
    """A prefix for a node's command that hides programs. A short PATH cannot, because a node also searches /usr/bin."""
    paths = " ".join(f"/usr/{directory}/{name}" for name in names for directory in ("bin", "sbin"))
    script = f'for path in {paths}; do [ ! -e $path ] || mount --bind /dev/null $path; done; exec "$@"'
    return ["unshare", "--mount", "sh", "-ec", script, "sh"]
