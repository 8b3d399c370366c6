"""Gangs of shell tasks, and the buckets of jobs. A task waits for a file in a bucket, so the tests decide when it ends."""

import json
import re

import pytest
from accounts import call, command, own_key, person, piped, policy
from compute import Registry, busybox, compute_cluster, remove_workloads, stead
from nodes import wait_for

MODULES = ["apps", "registry"]
SETTINGS = "[compute]\ncpus = 2\n"
WAIT = "until [ -e /data/$JOB.end ]; do sleep 0.2; done"
# The first connection to each task is not retried, so its network must already exist.
MESH = """
report=/data/$STEAD_JOB_ATTEMPT-$RANK
for host in ${STEAD_JOB_HOSTS//,/ }; do nc -w 20 $host 9 2>&1; done | grep -c refused > /tmp/report
echo $RANK > /www/index.html
httpd -p $MASTER_PORT -h /www
for host in $MASTER_ADDR task-1 task-2; do until wget -qO- $host:$MASTER_PORT >> /tmp/report; do sleep 0.2; done; done
mv /tmp/report $report.partial; mv $report.partial $report
"""


def prepare(node):
    Registry(node).push("box:1", [busybox()])
    node.run("bucket", "create", "work")
    return node


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(MODULES, settings=SETTINGS):
        yield prepare(cluster.found())


@pytest.fixture
def hosts(lab):
    for cluster in compute_cluster(MODULES, lab, SETTINGS):
        prepare(cluster.of(3).nodes[0])
        yield cluster


def run(node, name, script, *options, check=True):
    options = ["--name", name, "-e", f"JOB={name}", "--bucket", "work:/data", *options]
    return stead(node, "job", "run", *options, "box:1", "sh", "-c", script, check=check)


def end(node, name):
    node.s3().put_object(Bucket="work", Key=f"{name}.end", Body=b"")


def wait_for_job(node, name, phase, attempt=1, message=""):
    def matches():
        done = node.run("--json", "job", "show", name, check=False)
        seen[:] = [done.stdout + done.stderr]
        job = done.returncode == 0 and json.loads(done.stdout)
        return job and (job["phase"], job["gang"]["attempt"]) == (phase, attempt) and message in job["message"] and job

    seen = []
    return wait_for(matches, 120, seen)


def test_tasks_get_the_variables_of_torchrun(node):
    done = run(node, "variables", "env; hostname -i", "--gang", "--count", 2, "-e", "MASTER_PORT=1234")
    first, second = (dict(re.findall(rf"^task.{number} \| (\w+)=(.*)$", done.stdout, re.MULTILINE)) for number in (1, 2))
    addresses = [one["address"] for one in node.json("job", "show", "variables")["instances"]]
    for rank, found in enumerate([first, second]):
        expected = dict.fromkeys(["RANK", "NODE_RANK", "GROUP_RANK", "PET_NODE_RANK", "STEAD_JOB_INDEX"], str(rank))
        expected |= dict.fromkeys(["WORLD_SIZE", "PET_NNODES", "STEAD_JOB_COUNT"], "2")
        expected |= {"MASTER_ADDR": addresses[0], "PET_MASTER_ADDR": addresses[0], "MASTER_PORT": "1234", "PET_MASTER_PORT": "1234"}
        expected |= {"LOCAL_RANK": "0", "LOCAL_WORLD_SIZE": "1", "STEAD_JOB_ATTEMPT": "1", "STEAD_JOB_HOSTS": ",".join(addresses)}
        assert {name: found.get(name) for name in expected} == expected
        assert f"task.{rank + 1} | {addresses[rank]}\n" in done.stdout


def test_competing_gangs_are_placed_whole_and_both_finish(node):
    run(node, "small", WAIT, "--gang", "--cpus", 1, "--detach")
    for name in ("first", "second"):
        run(node, name, WAIT, "--gang", "--count", 2, "--cpus", 1, "--detach")
        waiting = wait_for_job(node, name, "pending", 0, "waiting for other workloads to end, because only 1 of 2 tasks fit")
        assert waiting["instances"] == []
    assert "only 1 of 2 tasks fit" in node.run("job", "ls").stdout
    end(node, "small")
    assert len(wait_for_job(node, "first", "running")["instances"]) == 2
    assert wait_for_job(node, "second", "pending", 0, "only 0 of 2 tasks fit")["instances"] == []
    end(node, "second")
    end(node, "first")
    for name in ("first", "second"):
        assert [one["exit"] for one in wait_for_job(node, name, "succeeded")["instances"]] == [0, 0]


@pytest.mark.essential
def test_a_failed_task_restarts_all_from_the_checkpoint(node):
    script = """
    case $STEAD_JOB_ATTEMPT-$RANK in
      1-0) echo 41 > /data/partial; mv /data/partial /data/checkpoint; sleep 999;;
      1-1) until [ -e /data/checkpoint ]; do sleep 0.1; done; exit 3;;
      *) echo attempt $STEAD_JOB_ATTEMPT resumes at $(cat /data/checkpoint);;
    esac
    """
    done = run(node, "resume", script, "--gang", "--count", 2)
    assert sorted(done.stdout.splitlines()) == ["job resume: succeeded", *(f"task.{number} | attempt 2 resumes at 41" for number in (1, 2))]
    assert "gang: 2 of 4 attempts used" in node.run("job", "show", "resume").stdout


def test_retries_are_bounded(node):
    done = run(node, "doomed", "[ $RANK = 0 ] && sleep 999; echo try; exit 3", "--gang", "--count", 2, "--retries", 1, check=False)
    assert done.returncode == 1 and done.stdout.count("try") == 2
    assert "job doomed has failed: attempt 2 of 2 ended: task.2: exited with code 3" in done.stderr
    assert [one["instances"] for one in node.json("compute", "nodes")] == [0]


def test_a_restart_of_the_node_keeps_the_attempt_and_a_shutdown_ends_it(node):
    def wait_started():
        wait_for(lambda: {one["state"] for one in node.json("job", "show", "reboot")["instances"]} == {"starting"})

    run(node, "reboot", WAIT, "--gang", "--count", 2, "--detach")
    wait_for_job(node, "reboot", "running")
    wait_started()
    node.kill()
    node.start()
    wait_started()
    wait_for_job(node, "reboot", "running")
    node.run("cluster", "stop")
    assert node.process.wait(180) == 0
    node.start()
    wait_for_job(node, "reboot", "running", 2, "its node was shut down or rebooted")
    stead(node, "job", "rm", "reboot", "--yes")
    assert [one["instances"] for one in node.json("compute", "nodes")] == [0]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--gang --count 3 --cpus 1", "even on idle nodes only 2 of 3 tasks fit"),
        ("--gang --count 2 --one-per-node", "accepts only one task of this job"),
        ("--gang --count 91", "exceed the limit of 90"),
        ("--gang --retries 1001", "the limit is 1000 retries"),
        ("--gang --parallel 2", "cannot be used with"),
        ("--one-per-node", "--gang"),
        ("--bucket work", "expected BUCKET:/PATH"),
        ("--bucket work:/other:rx", "expected BUCKET:/PATH"),
        ("--bucket work:/proc/x", "cannot mount at"),
        ("--bucket work:/data/", "two buckets have the path"),
        ("--bucket missing:/other", 'bucket "missing" does not exist'),
        ("--device tty", "expected HOST_PATH"),
        ("--device /dev/zero:/dev/x:r", "permissions are not supported"),
        ("--device /dev/missing", "has no /dev/missing"),
        ("--gpus many", "expected all, or a number"),
    ],
)
def test_a_refused_job_is_not_created(node, options, expected):
    done = run(node, "refused", "true", *options.split(), check=False)
    assert done.returncode != 0 and expected in done.stderr
    assert "refused" not in [job["name"] for job in node.json("job", "ls")]


def test_a_plain_job_gets_buckets_and_devices(node):
    node.run("bucket", "create", "input")
    node.s3().put_object(Bucket="input", Key="text", Body=b"text")
    script = "! touch /in/new && { cat /in/text; head -c 3 /dev/blank | wc -c; df -m /dev/shm | awk 'END {print $2}'; } > /data/result"
    run(node, "plain", script, "--bucket", "input:/in:ro", "--device", "/dev/zero:/dev/blank", "--shm-size", "128M")
    assert node.s3().get_object(Bucket="work", Key="result")["Body"].read() == b"text3\n128\n"
    assert "gang" not in node.json("job", "show", "plain")


def test_a_role_runs_gangs_without_buckets_or_devices(node):
    piped(node, policy(("Allow", ["jobs:*", "apps:*", "images:Read"], "*")), "role", "create", "trainer", "-")
    key = own_key(node, person(node, "trainer", "--role", "trainer"))

    def submit(*options):
        credentials = {"STEAD_ACCESS_KEY": key["access_key"], "STEAD_SECRET_KEY": key["secret_key"]}
        return command("--server", node.ready["endpoints"]["api"], "job", "run", *options, "box:1", "true", check=False, **credentials)

    for option in ("--bucket=work:/data:ro", "--device=/dev/zero", "--device=a.example/gpu=0", "--gpus=all"):
        for done in (submit(option), submit("--gang", option)):
            assert done.returncode != 0 and "this needs an administrator" in done.stderr, option
    assert (done := submit("--gang", "--count", 2)).returncode == 0, done.stderr
    app = {"services": {"web": {"service": {"replicas": 1}, "task": {"image": "box:1"}}}, "options": {"web": {"gang": {}}}}
    reply = call(node, key, "PUT", "apps/gang", app)
    assert reply.status == 400 and "only a job can be a gang" in str(reply.json)


def test_a_gang_moves_after_a_node_dies_or_is_drained(hosts):
    members = {one.status()["node"]: one for one in hosts.nodes}

    def wait_for_mesh(client, attempt, cause):
        """Returns the node of each rank, once each task has reached every task."""
        job, s3 = wait_for_job(client, "mesh", "running", attempt, cause), client.s3()
        keys = {f"{attempt}-{rank}" for rank in (0, 1)}
        wait_for(lambda: keys <= {one["Key"] for one in s3.list_objects_v2(Bucket="work").get("Contents", [])}, 120, job)
        assert {s3.get_object(Bucket="work", Key=key)["Body"].read() for key in keys} == {b"2\n0\n0\n1\n"}
        return [members[one["node"]] for one in job["instances"]]

    run(hosts.nodes[0], "mesh", MESH + WAIT, "--gang", "--count", 2, "--cpus", 2, "--detach")
    victim, client = wait_for_mesh(hosts.nodes[0], 1, "")
    victim.kill()
    victim.host.cut()
    remove_workloads(victim)
    drained, kept = wait_for_mesh(client, 2, "is offline; restarted as attempt 2")
    assert victim not in (drained, kept)

    victim.host.heal()
    victim.start()
    hosts.settle()
    drained.run("node", "drain", drained.status()["node"], limit=300)
    assert set(wait_for_mesh(kept, 3, "is draining; restarted as attempt 3")) == {victim, kept}
    assert "running" in kept.run("job", "show", "mesh").stdout.partition("task.1")[2]
    stuck = kept.json("node", "drain", victim.status()["node"], "--no-wait")["workloads"]
    assert {one["workload"] for one in stuck} == {"job/mesh"} and "1 of 2 tasks fit" in stuck[0]["reason"]
    end(kept, "mesh")
    wait_for_job(kept, "mesh", "succeeded", 3)
