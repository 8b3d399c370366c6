"""The dependencies that the library's manual gives resolve, to one copy of the node."""

import re
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
DEPENDENCIES = re.search(r"```toml\n(.*?)```", (ROOT / "docs/reference/library.md").read_text(), re.DOTALL)[1]


def test_the_manual_resolves(tmp_path):
    (tmp_path / "stead").symlink_to(ROOT)
    program = tmp_path / "program"
    (program / "src").mkdir(parents=True)
    (program / "src/lib.rs").touch()
    (program / "Cargo.toml").write_text(f'[package]\nname = "program"\nedition = "2024"\n{DEPENDENCIES}')
    shutil.copy(ROOT / "Cargo.lock", program)

    # The test has no network, and the workspace's build has already downloaded the crates.
    tree = subprocess.check_output(["cargo", "tree", "--offline", "--prefix=none"], cwd=program, text=True)
    assert len(set(re.findall(r"^stead-node \S+ \(.*/core/node\)", tree, re.MULTILINE))) == 1
