"""Debian's kernels for emulated guests. Running this file downloads them, because tests have no network access."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "debian"))

from machine import mirror

TARGET = Path(__file__).resolve().parents[2] / "target"
DIRECTORY = Path(os.environ.get("STEAD_GUEST_KERNELS", TARGET / "guest-kernels"))
SUITES = {"6.1": "bookworm", "6.12": "trixie"}


def kernel(version):
    """The image, in `boot` of a directory that also has `lib/modules`."""
    images = list(DIRECTORY.glob(f"{version}/boot/vmlinuz-{version}.*"))
    assert images, f"Linux {version} is missing; run {__file__}"
    return images[0]


def download(version):
    with tempfile.TemporaryDirectory(dir=DIRECTORY) as scratch:
        packages = Path(scratch, "packages")
        extract = ["mmdebstrap", "--variant=extract", "--include=linux-image-amd64", SUITES[version], packages, mirror()]
        subprocess.run(["unshare", "--mount", *extract], stdin=subprocess.DEVNULL, check=True)
        root = Path(scratch, "root")
        (root / "lib").mkdir(parents=True)
        shutil.move(packages / "boot", root)
        modules = next(packages.glob("**/lib/modules"))
        release = next(modules.iterdir()).name
        shutil.move(modules, root / "lib")
        subprocess.run(["depmod", "--basedir", root, release], check=True)
        root.rename(DIRECTORY / version)


if __name__ == "__main__":
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    for version in SUITES:
        if not (DIRECTORY / version).exists():
            download(version)
