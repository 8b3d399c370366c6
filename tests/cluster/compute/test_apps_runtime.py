"""The container runtime: options, setuid programs, CDI devices and writable layers. Two CDI files stand in for a GPU."""

import io
import json
import os
import shutil
import struct
import subprocess
import tarfile
from pathlib import Path

import pytest
from accounts import command
from compute import (
    Registry,
    busybox,
    compute_cluster,
    layer,
    remove_workloads,
    shell,
    stead,
    up,
    with_libraries,
)
from nodes import wait_for

NET_BIND_SERVICE, NET_RAW = 1 << 10, 1 << 13


def privileged_programs():
    """A layer with a setuid `id`, and a `cat` with file capabilities."""
    archive = io.BytesIO()
    capabilities = struct.pack("<5I", 0x02000001, NET_BIND_SERVICE | NET_RAW, 0, 0, 0).decode()
    with tarfile.open(fileobj=archive, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for name, mode, headers in [("id", 0o4755, {}), ("cat", 0o755, {"SCHILY.xattr.security.capability": capabilities})]:
            content, entry = Path(f"/usr/bin/{name}").read_bytes(), tarfile.TarInfo(f"opt/{name}")
            entry.size, entry.mode, entry.pax_headers = len(content), mode, headers
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        # The packaged service has this umask.
        previous = os.umask(0o077)
        node = cluster.found()
        os.umask(previous)
        files = with_libraries("/usr/bin/id", "/usr/bin/cat") | {"etc/group": b"root:x:0:\nvideo:x:44:\n"}
        Registry(node).push("web:1", [busybox(), layer(files), privileged_programs()])
        yield node


@pytest.fixture(autouse=True)
def remove_apps(request):
    node = request.getfixturevalue("node") if "node" in request.fixturenames else None
    yield
    for app in node.json("app", "ls") if node else []:
        stead(node, "app", "down", app["name"])


def configure(directory, service):
    (directory / "compose.yaml").write_text(json.dumps({"name": "a", "services": {"web": {"image": "a", **service}}}))
    return command("app", "config", "-f", directory / "compose.yaml", check=False)


def test_init_groups_and_cores(node, tmp_path):
    options = {"init": True, "user": "postgres", "group_add": ["video", 1234], "cpuset": "0", "stop_signal": "SIGTERM"}
    up(node, tmp_path, "options", {"web": {"image": "web:1", **options}})
    script = "tr '\\0' ' ' < /proc/1/cmdline; echo; id -G; grep Cpus_allowed_list /proc/self/status; (sleep 0.1 &); sleep 1; ps -o stat | grep -c Z; true"
    first, groups, cores, zombies = shell(node, "options", "web", script).stdout.splitlines()
    assert first.startswith("/dev/init -- httpd") and set(groups.split()) == {"70", "44", "1234"}
    assert (cores.split()[1], zombies) == ("0", "0")


def test_setuid_programs_and_file_capabilities(node, tmp_path):
    base = {"image": "web:1", "user": "postgres"}
    up(node, tmp_path, "suid", {"plain": base, "raw": base | {"cap_add": ["NET_RAW"]}, "strict": base | {"security_opt": ["no-new-privileges:true"]}})

    def gains(service):
        user, _, capabilities = shell(node, "suid", service, "/opt/id -u; /opt/cat /proc/self/status | grep CapEff").stdout.split()
        return int(user), int(capabilities, 16)

    assert [gains(name) for name in ("plain", "raw", "strict")] == [(0, NET_BIND_SERVICE), (0, NET_BIND_SERVICE | NET_RAW), (70, 0)]


@pytest.fixture
def vendor(tmp_path):
    """Describes two devices of a new vendor, one in JSON and one in YAML."""
    name, directory = f"test{os.getpid()}.example", Path("/run/cdi")
    (tmp_path / "driver").write_text("library")
    hook = {"hookName": "createContainer", "path": "/bin/sh", "args": ["sh", "-c", f"cat > {tmp_path}/state"]}
    common = {"env": ["DRIVER=1"], "hooks": [hook], "mounts": [{"hostPath": f"{tmp_path}/driver", "containerPath": "/opt/driver", "options": ["ro", "bind"]}]}
    first = {"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/zero"}], "additionalGids": [44]}}
    second = "{name: 1, containerEdits: {deviceNodes: [{path: /dev/gpu1, type: c, major: 1, minor: 3}]}}"
    files = {
        directory / f"{name}.json": json.dumps({"cdiVersion": "0.7.0", "kind": f"{name}/gpu", "containerEdits": common, "devices": [first]}),
        directory / f"{name}.yaml": f"---\ncdiVersion: 0.5.0\nkind: {name}/gpu\ndevices:\n- {second}\n",
        directory / f"{name}-invalid.yaml": "{",
    }
    directory.mkdir(exist_ok=True)
    for path, text in files.items():
        path.write_text(text)
    yield name
    for path in files:
        path.unlink()


def test_cdi_devices(node, vendor, tmp_path):
    one = {"image": "web:1", "user": "postgres", "devices": [f"{vendor}/gpu=0"]}
    up(node, tmp_path, "gpu", {"one": one, "all": {"image": "web:1", "gpus": "all"}})
    script = "ls /dev/gpu*; head -c 3 /dev/gpu0 | wc -c; cat /opt/driver; echo \" $DRIVER\"; id -G | grep -ow 44"
    assert shell(node, "gpu", "one", script).stdout.split() == ["/dev/gpu0", "3", "library", "1", "44"]
    assert shell(node, "gpu", "all", "echo > /dev/gpu1 && ls /dev/gpu*").stdout.split() == ["/dev/gpu0", "/dev/gpu1"]
    assert json.loads((tmp_path / "state").read_text())["id"].startswith("stead-")
    refused = up(node, tmp_path, "none", {"web": one | {"devices": [f"{vendor}/gpu=7"]}}, check=False)
    assert refused.returncode == 1 and f"has no {vendor}/gpu=7" in refused.stderr


def test_a_job_gets_cdi_devices(node, vendor):
    for options, expected in [([f"--device={vendor}/gpu=1"], "/dev/gpu1"), (["--gang", "--gpus=all"], "/dev/gpu0 /dev/gpu1")]:
        assert f"task.1 | {expected}\n" in stead(node, "job", "run", *options, "web:1", "sh", "-c", "echo /dev/gpu*").stdout
    refused = stead(node, "job", "run", "--gang", "--count=2", "--gpus=all", "web:1", check=False)
    assert refused.returncode == 1 and "only 1 of 2 tasks fit" in refused.stderr


def reserve(**device):
    return {"deploy": {"resources": {"reservations": {"devices": [device]}}}}


@pytest.mark.parametrize(
    ("service", "devices"),
    [
        ({"gpus": [{"driver": "nvidia", "count": 2}]}, ["nvidia.com/gpu=0", "nvidia.com/gpu=1"]),
        (reserve(driver="nvidia", device_ids=["GPU-1f"], capabilities=["gpu", "compute"]), ["nvidia.com/gpu=GPU-1f"]),
        (reserve(capabilities=["gpu"]), ["gpu=all"]),
        (reserve(driver="cdi", device_ids=["a.example/npu=x"], capabilities=["gpu"]), ["a.example/npu=x"]),
        ({"runtime": "nvidia"}, ["nvidia.com/gpu=all"]),
        ({"runtime": "nvidia", "environment": ["NVIDIA_VISIBLE_DEVICES=1"]}, ["nvidia.com/gpu=1"]),
    ],
)
def test_the_forms_of_a_gpu_request(tmp_path, service, devices):
    printed = json.loads(configure(tmp_path, service).stdout)
    assert (printed["spec"]["services"]["web"]["service"]["needs"]["paths"], printed["warnings"]) == (devices, [])


def test_keys_without_an_effect_are_warnings_and_bad_values_are_errors(tmp_path):
    ignored = {"tty": True, "stdin_open": True, "pid": "host", "ipc": "host", "uts": "host", "cpu_shares": 5, "cgroup": "host", "labels": ["a=b"]}
    ignored |= {"logging": {"driver": "json-file"}, "pull_policy": "never", "runtime": "runsc", "memswap_limit": "1g", "oom_score_adj": 1}
    warnings = json.loads(configure(tmp_path, ignored | {"security_opt": ["seccomp:unconfined", "label:disable"]}).stdout)["warnings"]
    assert sorted(warnings) == sorted(f"services.web.{key}: not supported" for key in [*ignored, "security_opt.0"])
    for service in [{"cpuset": "2-1"}, {"gpus": "many"}, {"storage_opt": {"size": "1k"}}, {"devices": ["a/b=c d"]}, {"group_ad": ["a"]}]:
        done = configure(tmp_path, service)
        assert done.returncode != 0 and f"services.web.{next(iter(service))}" in done.stderr, service


def test_a_writable_layer_is_limited_and_survives_restarts(node, tmp_path):
    limited = {"image": "web:1", "restart": "always", "storage_opt": {"size": "32M"}}
    up(node, tmp_path, "layers", {"small": limited, "default": {"image": "web:1"}})
    done = shell(node, "layers", "small", "echo kept > /note; dd if=/dev/zero of=/big bs=1M count=100", check=False)
    assert done.returncode != 0 and "No space left" in done.stdout + done.stderr
    assert int(shell(node, "layers", "default", "df -k / | awk 'END {print $2}'").stdout) <= 20 << 20
    node.kill()
    node.start()
    runtime = Path(node.data) / "compute/runtime"
    for container in runtime.iterdir():
        subprocess.run(["runc", "--root", runtime, "kill", container.name, "KILL"], check=True)
    wait_for(lambda: shell(node, "layers", "small", "rm /big; dd if=/dev/zero of=/big bs=1M count=8 && cat /note", check=False).stdout.endswith("kept\n"))
    stead(node, "app", "down", "layers")
    wait_for(lambda: str(node.data) not in subprocess.check_output(["losetup", "--list"], text=True))
    assert not list(Path(node.data).glob("compute/containers/*"))


def test_added_files_keep_the_links_and_directories_of_the_base(node, tmp_path):
    base = layer({}, [("tools", "bin"), ("home/link", "/home/app")], [("home/app", 70, 0o700)])
    Registry(node).push("base:1", [busybox(), base])
    for path in ("file", "tree/tmp/deep/seed", "tree/tools/second"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text("x")

    def build(*copies, check=True):
        return stead(node, "image", "build", "added:1", "--from", "base:1", *(f"--copy={copy}" for copy in copies), cwd=tmp_path, check=check)

    build("file:/tools/first", "file:/home/link/settings", "tree:/")
    script = "cat /bin/first /bin/second /home/app/settings /tmp/deep/seed; stat -c ' %a:%u' /tmp /home/app; readlink /tools"
    assert stead(node, "job", "run", "added:1", "sh", "-c", f"echo $({script})").stdout.splitlines()[0].endswith("| xxxx 1777:0 700:70 bin")
    assert "is a directory" in build("file:/tmp", check=False).stderr and "not a directory" in build("file:/bin/sh/x", check=False).stderr


@pytest.mark.full
def test_a_container_restarts_after_a_full_disk_has_broken_its_layer(lab, tmp_path):
    for cluster in compute_cluster(["apps", "registry"], lab):
        node = cluster.found()
        node.stop()
        disk, file = Path(node.data) / "compute", tmp_path / "disk"
        disk.mkdir(exist_ok=True)
        subprocess.run(["sh", "-ec", 'truncate -s 700M "$0"; mkfs.ext4 -q -m 0 "$0"; mount -o loop "$0" "$1"', file, disk], check=True)
        try:
            Registry(node.start()).push("web:1", [busybox()])
            up(node, tmp_path, "full", {"web": {"image": "web:1", "restart": "always"}})

            def run(script, node=node):
                return shell(node, "full", "web", script, check=False)

            assert "No space left" in run("echo kept > /note; dd if=/dev/zero of=/big bs=1M; sync").stderr
            assert shutil.disk_usage(disk).free > 300 << 20
            run("rm /big; sync")
            wait_for(lambda disk=disk: shutil.disk_usage(disk).free > 600 << 20)
            subprocess.run(["fallocate", "--length", str(shutil.disk_usage(disk).free - (3 << 20)), disk / "filler"], check=True)
            wait_for(lambda: "Read-only" in run("dd if=/dev/zero of=/big bs=1M count=60 conv=fsync; mkdir /$$; sync").stderr)
            (disk / "filler").unlink()
            wait_for(lambda: run("touch /new && cat /note").stdout == "kept\n", 120)
        finally:
            cluster.end()
            remove_workloads(node)
            subprocess.run(["umount", "--lazy", disk], check=True)
