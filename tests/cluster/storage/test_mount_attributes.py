"""Names, ACLs, holes and caches of a mount."""

import ctypes
import errno
import os
import subprocess

import pytest
from mounts import proxy, sync
from shares import errno_of, keys, mounted, node  # noqa: F401
from storage import MIB, put, verify

KEEP_SIZE, PUNCH_HOLE, COLLAPSE_RANGE, ZERO_RANGE = 0x01, 0x02, 0x08, 0x10
MODES = pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])


def shell(script, directory, user=0, groups=()):
    options = {"user": user, "group": user, "extra_groups": list(groups), "umask": 0o077}
    return subprocess.run(["bash", "-euc", script], cwd=directory, capture_output=True, text=True, check=False, **options)


def fallocate(file, mode, offset, length):
    if ctypes.CDLL(None, use_errno=True).fallocate(file.fileno(), mode, ctypes.c_int64(offset), ctypes.c_int64(length)):
        raise OSError(ctypes.get_errno(), "fallocate")


@MODES
@pytest.mark.shared_node
def test_names_are_bytes_and_attributes_are_large(node, options):  # noqa: F811
    names, xattrs = [b"M\xfcller", b"\xff" * 255], {"security.NTACL": b"\1" * 200, "user.stream": os.urandom(60_000)}
    with mounted(node, *options) as box, mounted(node) as other:
        for name in names:
            (box / os.fsdecode(name)).write_bytes(name)
        path = os.fsdecode(names[0])
        for name, value in xattrs.items():
            os.setxattr(box / path, name, value)
        assert errno_of(os.setxattr, box / path, "trusted.x", b"") == errno.ENOTSUP
        assert errno_of(os.setxattr, box / path, "user.stream", b"", os.XATTR_CREATE) == errno.EEXIST
        assert errno_of((box / ("n" * 256)).touch) == errno.ENAMETOOLONG
        sync(box)
        assert {name: (other / os.fsdecode(name)).read_bytes() for name in os.listdir(bytes(other))} == {name: name for name in names}
        assert {name: os.getxattr(other / path, name) for name in os.listxattr(other / path)} == xattrs


ACL_STEPS = [
    (0, [], "chmod 755 .; echo secret >f; setfacl -m u:1001:rw,g:1005:r f"),
    (1001, [], "cat f; echo more >>f"),
    (1002, [], "cat f"),
    (1002, [1005], "cat f"),
    (1002, [1005], "echo more >>f"),
    (0, [], "exec 3>>f; echo open >&3; chmod g-rw f; getfacl -n f; setpriv --reuid 1001 --regid 1001 --clear-groups cat f"),
    (0, [], "setfacl -b f; getfacl -n f"),
    (0, [], "mkdir d; setfacl -m u:1001:rwx,d:u:1002:rwx,d:o::r d; touch plain; stat -c %a plain"),
    (1001, [], "touch d/f; mkdir d/sub; getfacl -n d/f d/sub"),
    (0, [], "touch d/owned; chown 1001:1005 d/owned; chmod 2770 d/owned"),
    (1001, [1005], "setfacl -m u:7:r d/owned; stat -c %a d/owned"),
    (1001, [], "setfacl -m u:8:r d/owned; stat -c %a d/owned"),
    (0, [], "setfacl -k d; setfacl -k d; touch d/later; getfacl -n d/later"),
]


@pytest.mark.skipif(os.geteuid() != 0, reason="acting as other users needs root")
@pytest.mark.parametrize("options", [pytest.param([], marks=pytest.mark.essential), ["--write-back"]], ids=["default", "write-back"])
@pytest.mark.shared_node
def test_acls_are_enforced_and_inherited_as_on_a_local_disk(node, tmp_path, options):  # noqa: F811
    (tmp_path / "local").mkdir()
    with mounted(node, "--allow-other", *options) as box:
        results = [[shell(script, root, user, groups) for root in (box, tmp_path / "local")] for user, groups, script in ACL_STEPS]
    for own, local in results:
        assert (own.returncode, own.stdout, own.stderr) == (local.returncode, local.stdout, local.stderr), own.args
    assert [own.returncode for own, _ in results] == [0, 0, 1, 0, 1, 1] + [0] * 7


@MODES
@pytest.mark.shared_node
def test_holes(node, options):  # noqa: F811
    model = bytearray(os.urandom(4 * MIB))
    with mounted(node, *options) as box, open(box / "f", "w+b", 0) as file:
        file.write(model[:100])
        assert [os.lseek(file.fileno(), 5, whence) for whence in (os.SEEK_DATA, os.SEEK_HOLE)] == [5, 100]
        os.pwrite(file.fileno(), model, 0)
        fallocate(file, KEEP_SIZE, 0, 9 * MIB)
        fallocate(file, KEEP_SIZE | PUNCH_HOLE, MIB, 2 * MIB)
        fallocate(file, KEEP_SIZE | ZERO_RANGE, 4 * MIB - 10, 100)
        model[MIB : 3 * MIB], model[-10:] = bytes(2 * MIB), bytes(10)
        assert os.pread(file.fileno(), 9 * MIB, 0) == model
        assert (os.lseek(file.fileno(), 0, os.SEEK_HOLE), os.lseek(file.fileno(), MIB, os.SEEK_DATA)) == (MIB, 3 * MIB)
        assert errno_of(os.lseek, file.fileno(), 4 * MIB, os.SEEK_DATA) == errno.ENXIO
        assert errno_of(fallocate, file, COLLAPSE_RANGE, 0, MIB) == errno.ENOTSUP
        fallocate(file, ZERO_RANGE, 4 * MIB - 20, 100)
    verify(node, {"f": model[:-20] + bytes(100)})


@pytest.mark.shared_node
def test_writes_and_listed_attributes_cost_no_further_requests(node):  # noqa: F811
    put(node, {f"d/{number}": b"" for number in range(40)})
    with proxy(node) as api, mounted(node, connection=api.connection) as box:
        with open(box / "f", "wb", 0) as file:
            api.names.clear()
            file.writelines(b"x" for _ in range(40))
            assert api.names.count("Write") == 40 and len(api.names) < 50, api.names
        api.names.clear()
        assert [(entry.stat().st_size, os.listxattr(entry)) for entry in os.scandir(box / "d")] == [(0, [])] * 40
        assert len(api.names) < 40, api.names


@pytest.mark.shared_node
def test_opening_a_listed_file_sees_the_changes_of_other_clients(node):  # noqa: F811
    names = [f"{number:02}" for number in range(12)]
    put(node, dict.fromkeys(names, b"old"))
    with mounted(node) as box, mounted(node) as other:
        # This also fetches the contents of the later files.
        assert [(box / name).read_bytes() for name in sorted(os.listdir(box))[:7]] == [b"old"] * 7
        (other / "07").write_bytes(b"longer")
        (other / "08").write_bytes(b"new")
        (other / "09").rename(other / "moved")
        (other / "10").rename(other / "11")
        assert [(box / name).read_bytes() for name in ["07", "08"]] == [b"longer", b"new"]
        assert (box / "moved").stat().st_size == 3
        assert errno_of(os.truncate, box / "09", 0) == errno_of((box / "10").read_bytes) == errno.ENOENT
    verify(node, {"moved": b"old"})


@pytest.mark.shared_node
def test_read_ahead_uses_large_requests_and_never_returns_old_data(node):  # noqa: F811
    model = bytearray(put(node, {"f": os.urandom(8 * MIB + 5)})["f"])
    with proxy(node) as api, mounted(node, connection=api.connection) as box, mounted(node) as other:
        assert (box / "f").read_bytes() == model and api.names.count("Read") < 24, api.names
        with open(box / "f", "r+b", 0) as file:
            assert file.read(2 * MIB) == model[: 2 * MIB]
            os.pwrite(file.fileno(), b"own", 3 * MIB)
            model[3 * MIB : 3 * MIB + 3] = b"own"
            assert file.read(2 * MIB) == model[2 * MIB : 4 * MIB]
            os.fsync(file.fileno())
            assert os.pread(file.fileno(), 4 * MIB, 0) == model[: 4 * MIB]
            with open(other / "f", "r+b", 0) as writer:
                os.pwrite(writer.fileno(), b"other", 5 * MIB)
            model[5 * MIB : 5 * MIB + 5] = b"other"
            assert (box / "f").read_bytes() == model


@pytest.mark.shared_node
def test_direct_io_reads_the_writes_of_another_mount_at_once(node):  # noqa: F811
    with mounted(node) as one, mounted(node, "--direct-io") as two, open(one / "f", "wb", 0) as writer, open(two / "f", "rb", 0) as reader:
        for data in [b"one", b"two", b"longer"]:
            os.pwrite(writer.fileno(), data, 0)
            assert os.pread(reader.fileno(), 100, 0) == data
    assert keys(node) == ["f"]


@pytest.mark.shared_node
def test_large_writes_are_split_for_a_proxy_that_refuses_them(node):  # noqa: F811
    data = os.urandom(3 * MIB)
    with proxy(node) as api, mounted(node, connection=api.connection) as box:
        api.max_body = MIB
        (box / "f").write_bytes(data)
    verify(node, {"f": data})


@pytest.mark.shared_node
def test_a_direct_mount_lists_a_directory_that_it_fills_from_memory(node):  # noqa: F811
    names = sorted(put(node, {f"{number:04}": b"" for number in range(0, 1300, 2)}))
    with proxy(node) as api, mounted(node, "--direct-io", connection=api.connection) as box:
        for number in range(1, 1300, 64):
            assert os.listdir(box) == sorted(names)
            (box / f"{number:04}").touch()
            names.append(f"{number:04}")
        # One listing takes six pages. The bound leaves room for a cache that expires on a busy machine.
        assert api.names.count("List") < 60, api.names
        (box / "0500").unlink()
        assert os.listdir(box) == sorted({*names} - {"0500"})
