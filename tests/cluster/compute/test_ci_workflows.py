"""Workflows, conditions and variables, in local runs that need no node."""

import json
import subprocess

import pytest
from compute import Repository, git
from nodes import BINARY


@pytest.fixture
def work(tmp_path):
    repository = Repository(tmp_path)
    repository.push({"web/page": "text"})
    return repository.work


def run(directory, files, *options):
    for name, content in files.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return subprocess.run([BINARY, "ci", "run", "--direct", *options], cwd=directory, capture_output=True, text=True, timeout=120, check=False)


def workflow(command, **keys):
    return {"steps": [{"name": "main", "commands": [command]}], **keys}


def test_a_folder_runs_in_the_order_of_its_dependencies(work):
    files = {
        ".woodpecker/alert.yml": workflow("echo alert >> order", depends_on=["deploy"], runs_on=["failure"]),
        ".woodpecker/deploy.yml": workflow("echo deploy >> order", depends_on=["test"]),
        ".woodpecker/.test.yaml": workflow("echo ${V} >> order; test ${V} != $(cat bad)", matrix={"V": [1, 2]}),
        ".woodpecker/windows.yml": workflow("false", labels={"platform": "windows/amd64"}),
        ".woodpecker/notes.md": "Not a workflow",
    }
    done = run(work, {**files, "bad": "3"})
    assert done.returncode == 0 and (work / "order").read_text().split() == ["1", "2", "deploy"], done.stderr
    assert "[windows] skipped, because it needs another platform" in done.stdout
    done = run(work, {"bad": "1", "order": ""})
    assert "has failed at test#1/main" in done.stderr and (work / "order").read_text().split() == ["1", "2", "alert"]
    done = run(work, {"order": ""}, "--dry-run")
    assert "[alert/main] would run without a container after a failure" in done.stdout and not (work / "order").read_text()


def test_an_invalid_workflow_stops_all_others(work):
    files = {".woodpecker/a.yml": workflow("touch ran"), ".woodpecker/b.yml": {"steps": [{"commands": ["true"], "secrets": ["token"]}]}}
    assert "step b/step-1: the secret token was not granted" in run(work, files).stderr
    assert ".woodpecker/b.yml: when.evnt: unknown condition" in run(work, {".woodpecker/b.yml": workflow("true", when={"evnt": "tag"})}).stderr
    assert not (work / "ran").exists()


def test_events_select_steps_and_set_variables(work):
    text = """
pipeline:
  release: {commands: ['echo ${CI_COMMIT_TAG##v} $DRONE_TAG $(ls)'], directory: web, when: {ref: refs/tags/v*}}
  nightly: {commands: [echo $CI_PIPELINE_CRON], when: {cron: nightly}}
  branch: {commands: ['echo ${CI_COMMIT_BRANCH//\\//-}'], when: {evaluate: 'CI_PIPELINE_EVENT == "push"'}}
"""
    output = lambda *options: [line for line in run(work, {".drone.yml": text}, *options).stdout.splitlines() if "] + " not in line]
    assert {"[release] 1.2 v1.2 page", "[nightly] skipped", "[branch] skipped"} <= set(output("--ref", "refs/tags/v1.2"))
    assert {"[release] skipped", "[nightly] nightly"} <= set(output("--event", "cron", "--cron", "nightly"))
    assert "[branch] fix-a" in output("--event", "push", "--ref", "refs/heads/fix/a")
    assert "refs/tags/TAG" in run(work, {}, "--event", "tag").stderr


def test_a_commit_message_is_never_shell_code(work):
    message = 'It\'s "$(touch injected)"; `touch injected`'
    git(work, "commit", "--allow-empty", "--message", message)
    done = run(work, {".woodpecker.yml": workflow('printf %s "${CI_COMMIT_MESSAGE}|${CI_COMMIT_MESSAGE:0:4}" > message')})
    assert done.returncode == 0 and (work / "message").read_text() == f"{message}|It's" and not (work / "injected").exists()
