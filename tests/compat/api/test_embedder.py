"""The dependencies that each release's manual gives still resolve, to one copy of the node."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
CURRENT = re.search(r"```toml\n(.*?)```", (ROOT / "docs/reference/library.md").read_text(), re.DOTALL)[1]
RELEASED = """
[dependencies]
stead-node = { path = "../stead/crates/node" }
stead-gateway-api = { path = "../stead/operations/api" }

[patch.crates-io]
base2histogram = { path = "../stead/patches/base2histogram" }
"""


@pytest.mark.parametrize("dependencies", [CURRENT, RELEASED], ids=["current", "5e0e1292"])
def test_the_manual_resolves(tmp_path, dependencies):
    (tmp_path / "stead").symlink_to(ROOT)
    program = tmp_path / "program"
    (program / "src").mkdir(parents=True)
    (program / "src/lib.rs").touch()
    (program / "Cargo.toml").write_text(f'[package]\nname = "program"\nedition = "2024"\n{dependencies}')
    shutil.copy(ROOT / "Cargo.lock", program)
    tree = subprocess.check_output(["cargo", "tree", "--prefix=none"], cwd=program, text=True)
    assert len(set(re.findall(r"^stead-node \S+ \(.*/core/node\)", tree, re.MULTILINE))) == 1
