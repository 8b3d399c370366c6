"""Pipelines of a real Gitea: pushes, tags, pull requests, forks, submodules and commit statuses.

GitHub cannot run here, so its webhooks are written by the tests.
"""

import hashlib
import hmac
import json
import shutil

import pytest
from access import fetch
from accounts import piped
from compute import Registry, Repository, busybox, compute_cluster, git, shell, stead
from forge import Gitea, Project
from nodes import wait_for
from resources import apply, dump

TIMEOUT = 240
REPORTING = ["--credentials", "forge", "--status-token", "forge"]
PIPELINE = """
steps:
  - {name: restore, image: stead/restore-cache, settings: {key: state}}
  - name: test
    image: base:1
    commands:
      - echo "$CI_PIPELINE_EVENT $CI_REPO $CI_COMMIT_REF source=$CI_COMMIT_SOURCE_BRANCH cache=$(cat cached)"
      - cp version cached; env; cat .git/config
      - test ! -e broken
  - {name: save, image: stead/save-cache, settings: {key: state, paths: cached}}
  - {name: docs, image: "base:1", commands: [echo documented], when: {path: "docs/**"}}
  - {name: publish, image: stead/image, settings: {from: "base:1", copy: "version:/version", tag: "shop:${CI_COMMIT_TAG:-latest}"}}
"""


@pytest.fixture(scope="module")
def gitea(tmp_path_factory):
    with Gitea(tmp_path_factory.mktemp("gitea")).running("alice", "bob") as forge:
        yield forge


@pytest.fixture(scope="module")
def node(gitea):
    for cluster in compute_cluster(["apps", "ci", "registry"]):
        node = cluster.found()
        Registry(node).push("base:1", [busybox()])
        piped(node, "s3cr3t-value", "secret", "set", "token")
        piped(node, f"alice:{gitea.tokens['alice']}", "secret", "set", "forge")
        yield node


def result(node, project, commit, event, expected="success"):
    """Waits for a commit's final status, and returns the log of the run that it names."""
    final = lambda: [status for status in project.statuses(commit, event) if status["status"] != "pending"]
    wait_for(final, TIMEOUT, f"no final status for {event}")
    status = final()[0]
    log = stead(node, *status["description"].split()[1:], "--follow", check=False).stdout
    assert status["status"] == expected, log
    return log


def notify(node, hook, body):
    text = json.dumps(body)
    signature = "sha256=" + hmac.new(hook["secret"].encode(), text.encode(), hashlib.sha256).hexdigest()
    response = fetch(node.ready["endpoints"]["api"] + hook["path"], "POST", text, {"x-hub-signature-256": signature})
    assert response.status == 200
    return json.load(response)


def pull_request(commit, head_repository=1, action="synchronize", branch="topic"):
    head = {"ref": branch, "sha": commit, "repo": head_repository and {"id": head_repository}}
    return {"action": action, "pull_request": {"number": 7, "head": head, "base": {"ref": "main", "repo": {"id": 1}}}}


def test_pushes_tags_and_pull_requests_get_statuses(node, gitea):
    project = gitea.create("alice", "shop")
    project.register(node, *REPORTING, "--app", "shop", "--tags", "v*", "--pull-requests")
    first = project.push({".woodpecker/test.yml": PIPELINE, "version": "one"})
    assert "[test] push alice/shop refs/heads/main source= cache=\n" in result(node, project, first, "push")
    assert [status["status"] for status in project.statuses(first, "push")] == ["pending", "success"]

    git(project.work, "tag", "--annotate", "--message", "Release", "v1")
    git(project.work, "tag", "unmatched")
    git(project.work, "push", "origin", "unmatched", "v1")
    log = result(node, project, first, "tag")
    assert "[test] tag alice/shop refs/tags/v1" in log and "built shop:v1" in log
    for commit in (first, git(project.work, "rev-parse", "v1").strip()):
        # The forge names one of the two objects, and only a signed body can name the other.
        replays = [notify(node, project.hook, {"ref": "refs/tags/v1", "after": commit}) for _ in range(2)]
        assert replays[1] is None

    second = project.push({"version": "two", "broken": ""})
    assert "[docs] skipped" in result(node, project, second, "push", "failure")
    (project.work / "broken").unlink()
    third = project.push({"docs/index.md": "text"}, "topic")
    project.api("POST", "pulls", title="Fix", head="topic", base="main")
    log = result(node, project, third, "pull_request")
    assert "refs/pull/1/head source=topic" in log and "[docs] documented" in log and "[publish] skipped" in log
    assert project.statuses(third, "push") == []
    invalid = project.push({".woodpecker/test.yml": "steps: ["}, "topic")
    assert "invalid YAML" in result(node, project, invalid, "pull_request", "failure")
    assert "built shop:v1" in stead(node, "ci", "run", "--pipeline", "shop", "--ref", "refs/tags/v1").stdout
    assert "does not build" in stead(node, "ci", "run", "--pipeline", "shop", "--ref", "refs/heads/topic", check=False).stderr


def test_a_push_builds_a_dockerfile_and_deploys(node, gitea):
    project = gitea.create("alice", "blog")
    project.register(node, *REPORTING, "--app", "blog", "--secret", "token")
    dockerfile = """FROM base:1 AS first
ARG COMMIT
COPY page /www/index.html
RUN --mount=type=secret,id=TOKEN echo "$COMMIT" > /commit; echo "secret=$(cat /run/secrets/TOKEN)"
FROM first
RUN false
"""
    settings = {"tag": "blog:${CI_COMMIT_SHA}", "context": "web", "dockerfile": "web.Dockerfile", "target": "first", "args": {"COMMIT": "${CI_COMMIT_SHA}"}}
    deploy = {"name": "deploy", "image": "stead/deploy", "settings": {"app": "blog"}}
    services = {"web": {"image": "blog:${CI_COMMIT_SHA}"}, "worker": {"build": "worker"}}
    files = {
        ".woodpecker/build.yml": {"steps": [{"name": "image", "image": "stead/image", "settings": settings, "secrets": ["token"]}]},
        ".woodpecker/deploy.yml": {"steps": [deploy], "depends_on": ["build"]},
        "compose.yaml": {"services": services},
        "web.Dockerfile": dockerfile,
        "web/page": "new page",
        "worker/Dockerfile": "FROM base:1\nRUN echo compiled > /www/index.html\n",
    }
    commit = project.push(files)
    log = result(node, project, commit, "push")
    assert "[build/image] secret=********" in log and "deployed blog" in log
    assert shell(node, "blog", "worker", "wget -qO- web; wget -qO- 127.0.0.1").stdout == "new pagecompiled\n"
    assert shell(node, "blog", "web", "cat /commit").stdout.strip() == commit


def test_a_fork_gets_no_grants(node, gitea):
    private, project = gitea.create("alice", "private"), gitea.create("alice", "open", private=False)
    private.push({"file": "private text"})
    grants = ["--app", "shop", "--secret", "token", "--trusted", "--submodules"]
    project.register(node, *REPORTING, *grants, "--pull-requests", "--fork-image", "base:*")
    result(node, project, project.push({".woodpecker.yml": PIPELINE, "version": "reviewed"}), "push")
    gitea.api("bob", "POST", "repos/alice/open/forks")
    fork = Project(gitea, "bob", "open")
    commit = fork.push({"version": "poisoned"})
    gitea.api("bob", "POST", "repos/alice/open/pulls", title="Change", head="bob:main", base="main")
    log = result(node, project, commit, "pull_request")
    assert "source=main cache=\n" in log and "[save] skipped, because a fork" in log and "[publish] skipped" in log
    assert "********" not in log and gitea.tokens["alice"] not in log

    step = {"image": "base:1", "commands": ["env"]}
    attempts = [
        ({**step, "secrets": ["token"]}, "use secrets"),
        ({**step, "environment": {"A": {"from_secret": "forge"}}}, "use secrets"),
        ({**step, "privileged": True}, "run privileged"),
        ({"commands": ["id"]}, "run privileged steps or steps without an image"),
        ({**step, "image": "shop:latest"}, "run shop:latest"),
        ({"image": "stead/deploy", "settings": {"app": "shop"}, "when": {"event": "pull_request"}}, "publish images or deploy"),
    ]
    for attempt, message in attempts:
        commit = fork.push({".woodpecker.yml": {"steps": [attempt]}})
        assert f"a fork may not {message}" in result(node, project, commit, "pull_request", "failure")
    git(fork.work, "clone", private.work, "library")
    commit = fork.push({".gitmodules": '[submodule "library"]\npath = library\nurl = ../private.git\n', ".woodpecker.yml": PIPELINE})
    assert "cannot clone the submodules" in result(node, project, commit, "pull_request", "failure")

    # With AGit, a reader creates a pull request whose head is in the repository itself.
    shutil.rmtree(fork.work / "library")
    git(fork.work, "reset", "--hard", "HEAD~1")
    git(fork.work, "config", "remote.origin.url", git(fork.work, "remote", "get-url", "origin").strip().replace("/bob/", "/alice/"))
    commit = fork.push({".woodpecker.yml": {"steps": [attempts[0][0]]}}, "refs/for/main/topic")
    assert "a fork may not use secrets" in result(node, project, commit, "pull_request", "failure")
    assert "cache=reviewed\n" in stead(node, "ci", "run", "--pipeline", "open").stdout


def test_each_workflow_gets_a_new_workspace_with_submodules(node, gitea):
    inner, library, project = (gitea.create("alice", name) for name in ("inner", "library", "site"))
    module = lambda name, url: {".gitmodules": f'[submodule "{name}"]\npath = {name}\nurl = {url}\n'}
    inner.push({"file": "nested text\n"})
    git(library.work, "clone", inner.work, "inner")
    library.push(module("inner", inner.url))
    git(project.work, "clone", library.work, "library")
    project.register(node, *REPORTING, "--submodules")
    workflow = lambda *commands, **keys: {"steps": [{"name": "main", "image": "base:1", "commands": commands}], **keys}
    files = {
        ".woodpecker/a.yml": workflow("cat library/inner/file", "test ! -e marker", "touch marker", matrix={"N": [1, 2]}),
        ".woodpecker/b.yml": workflow('test -z "$(ls -A)"', skip_clone=True),
        ".woodpecker/c.yml": workflow("test -e library -a ! -e marker"),
    }
    log = result(node, project, project.push({**files, **module("library", "../library.git")}), "push")
    assert "[a#2/main] nested text" in log and "[c/main] succeeded" in log
    for url in (library.work, f"file://{library.work}"):
        assert "must use HTTPS" in result(node, project, project.push(module("library", url)), "push", "failure")


def test_events_need_opting_in_and_replays_build_nothing_old(node, tmp_path):
    repository = Repository(tmp_path)
    register = lambda *options: node.json("ci", "add", "hub", "--repo", str(repository.remote), *options)
    head = lambda: git(repository.work, "rev-parse", "HEAD").strip()
    log = lambda run: stead(node, "ci", "logs", run, "--follow").stdout
    repository.push({".drone.yml": "steps: [{name: test, image: 'base:1', commands: [echo built $CI_COMMIT_SHA]}]"})
    old = head()
    repository.push({})
    git(repository.work, "push", "origin", "HEAD:refs/heads/topic", "HEAD:refs/tags/v1", "HEAD:refs/pull/7/head")
    events = [{"ref": "refs/tags/v1", "after": head()}, {"ref": "refs/heads/topic", "after": head()}, pull_request(head())]
    hook = register()
    assert [notify(node, hook, body) for body in events] == [None] * 3
    assert f"built {head()}" in log(notify(node, hook, {"ref": "refs/heads/main", "after": old}))

    assert register("--tags", "*", "--branches", "top*", "--pull-requests") == hook
    for body in events:
        assert f"built {head()}" in log(notify(node, hook, body))
        assert notify(node, hook, body) is None
    ignored = [
        pull_request(old, head_repository=2),
        pull_request(old, head_repository=None),
        pull_request(old, action="closed"),
        pull_request("--upload-pack=x"),
        {"ref": "refs/tags/v2", "after": "0" * 40},
        {"ref": "refs/tags/a:refs/heads/b", "after": old},
        {"zen": "ping"},
        [],
    ]
    assert [notify(node, hook, body) for body in ignored] == [None] * len(ignored)
    for body in ({"ref": "refs/tags/v1", "after": old}, pull_request(old)):
        assert "has another commit by now" in log(notify(node, hook, body))


def test_a_schedule_starts_runs_and_survives_dump_and_apply(node, gitea):
    project = gitea.create("alice", "timed")
    steps = [{"name": name, "image": "base:1", "commands": ["echo ran"], "when": {"cron": name}} for name in ("often", "yearly")]
    commit = project.push({".drone.yml": {"steps": steps}})
    add = ["ci", "add", "timed", "--repo", project.url, *REPORTING]
    for options, message in [
        (["--cron", "a=61 * * * *"], "invalid cron expression"),
        (["--cron", "a=@daily", "--time-zone", "Nowhere"], "unknown time zone"),
        (["--fork-image", "*"], "needs --pull-requests"),
        (["--forge-api", "ftp://127.0.0.1"], "the forge's API"),
    ]:
        assert message in node.run(*add, *options, check=False).stderr
    options = ["--cron", "often=* * * * *", "--cron", "yearly=@yearly", "--time-zone", "Europe/Berlin", "--forge-api", f"{gitea.url}/api/v1"]
    node.run(*add, *options, "--tags", "v*", "--branches", "a*", "--pull-requests", "--fork-image", "base:*", "--submodules")
    before, text = dump(node)["pipeline"]["timed"], node.run("dump").stdout
    node.run("ci", "rm", "timed")
    assert list(apply(node, text)) == ["pipeline/timed"] and dump(node)["pipeline"]["timed"] == before
    assert before["cron"]["often"] == "* * * * *" and before["fork_images"] == ["base:*"] and before["status_token"] == "forge"
    log = result(node, project, commit, "cron")
    assert "[often] ran" in log and "[yearly] skipped" in log
    jobs = {job["name"]: job for job in node.json("schedule", "list")["jobs"] if job["kind"] == "pipeline"}
    assert jobs["timed/often"]["last_run"] and not jobs["timed/yearly"]["last_run"]
    node.run("ci", "rm", "timed")
