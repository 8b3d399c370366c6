"""Runs the examples of the how-to pages, and compares the commands of the introductory pages with `--help`."""

import functools
import re
import subprocess

import pytest
from compute import compute_cluster
from conftest import WHY_NO_LAB
from manual import DOCS, run_examples
from nodes import BINARY
from pools import Disks, new_node
from storage import mixed, put, verify

PAGES = sorted([*DOCS.glob("how-to/*.md"), *DOCS.glob("start/*.md")])
QUOTED = re.compile(r"'[^'\n]*'|\"[^\"\n]*\"")
# A command starts a line or a substitution, or follows a prompt, a pipe or `sudo`.
COMMAND = re.compile(r"(?:^\s*|\$\(|[$#|;&] |sudo )stead ([^|;&#<>)\n]*)", re.MULTILINE)


@pytest.fixture
def apps_cluster():
    yield from compute_cluster(["apps"], settings='[postgres]\nlisten = "127.0.0.1:5432"\n')


def test_databases(apps_cluster, tmp_path):
    # The default port is free only in the tests' own network.
    assert WHY_NO_LAB is None, WHY_NO_LAB
    run_examples("how-to/databases.md", apps_cluster.found(), tmp_path)


@pytest.fixture
def disks(cluster):
    with Disks(cluster.directory) as disks:
        yield disks
        cluster.end()


def test_add_a_disk(cluster, disks, tmp_path):
    # Parity 2 needs the system disk, which a pool does not use if it is nearly full, as the host's may be.
    node = new_node(cluster, disks).start()
    node.run("bucket", "create", "box")
    objects = put(node, mixed())
    kept = disks.new("a")
    removed = disks.new("b")
    run_examples("how-to/add-a-disk.md", node, tmp_path, [("/mnt/stead", str(disks.directory))])
    assert [path.name for path in kept.iterdir()] == ["stead-disk"]
    assert not list(removed.iterdir())
    verify(node, objects)


def test_restore(cluster, tmp_path):
    node = cluster.found()
    backup = tmp_path / "backup"
    backup.mkdir()
    node.run("setup", "--backup-dir", backup)
    run_examples("how-to/restore.md", node, tmp_path)
    assert "practice" not in node.run("resource", "list").stdout


def commands(text):
    """The arguments of each `stead` command in the code blocks and the inline code of a page."""
    parts = text.replace("\\\n", " ").split("```")
    inline = [span.replace("\n", " ") for prose in parts[::2] for span in prose.split("`")[1::2]]
    return [QUOTED.sub("TEXT", found).split() for code in parts[1::2] + inline for found in COMMAND.findall(code)]


@functools.cache
def help_text(*path):
    done = subprocess.run([BINARY, *path, "--help", *([] if path else ["--all"])], capture_output=True, text=True, timeout=60, check=False)
    return done.stdout if done.returncode == 0 else None


def options(text):
    """Maps each option in a help text to whether it takes a value."""
    found = re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)( \[?<)?", text, re.MULTILINE)
    return {name: bool(value) for short, long, value in found for name in (short, long) if name}


def unknown_word(arguments):
    """The first subcommand or option that `--help` does not have."""
    path, words, operands = [], iter(arguments), 0
    for word in words:
        text = help_text(*path)
        if word == "--":
            break
        if word.startswith("-") and word != "-":
            name, _, value = word.partition("=")
            if name not in options(text):
                return name
            if options(text)[name] and not value:
                next(words, None)
        elif usage := re.search(r"^(?:Usage:| {6}) (.*)[<\[]COMMAND[>\]]$", text, re.MULTILINE):
            # `backup target add NAME dir` has an operand before its subcommand.
            if operands < usage[1].count("<"):
                operands += 1
            elif help_text(*path, word) is None:
                return word
            else:
                operands = 0
            path.append(word)
    return None


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_commands_and_options_exist(page):
    found = commands(page.read_text())
    assert found
    assert not [f"{word} in: stead {' '.join(arguments)}" for arguments in found if (word := unknown_word(arguments))]


def test_wrong_commands_are_reported():
    text = """Run `stead bucket
    make x`, or `stead --data DIR status --json`.
```sh
sudo stead backup target add nas floppy
psql "$(stead db url shop --every-node)" | stead cp -r - 'a -z'
```"""
    assert [unknown_word(arguments) for arguments in commands(text)] == ["floppy", "--every-node", None, "make", None]
