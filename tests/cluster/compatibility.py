"""Describes a release's interface and sample data. Run as a script, it records them in tests/compat."""

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from pathlib import Path

import resp
from accounts import enrol, ok, own_key, person, piped, policy, s3
from app_forms import populate_apps
from database_forms import populate_databases
from databases import now, sql
from grants import populate_grants, populate_keys
from history_forms import populate_history
from information import add_schema
from nbd import FUA, connect, fill
from nodes import BINARY, Node, wait_for
from pools import Disks
from role_forms import populate_roles
from shares import mounted

FIXTURES = Path(__file__).parent.parent / "compat"
PARTS = [b"first part " * 500_000, b"last part"]
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::plain/note"}],
}


def fetch(node, endpoint, path):
    with urllib.request.urlopen(node.ready["endpoints"][endpoint] + path, timeout=60) as response:
        return response.read().decode()


def commands(node, words=()):
    text = node.run(*words, "-h").stdout if words else node.run("help", "--all").stdout
    name = " ".join(["command stead", *words])
    yield name
    if words:
        text = re.sub(r"Common options:\n(.+\n)+", "", text)
    for flags in re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", text, re.MULTILINE):
        yield from (f"{name} {flag}" for flag in flags if flag not in ("", "-h", "--help"))
    section = "".join(re.findall(r"^(?:\w+ c|C)ommands:\n((?:.+\n)+)", text, re.MULTILINE))
    for word in re.findall(r"^  ([\w-]+)", section, re.MULTILINE):
        if word != "help":
            yield from commands(node, (*words, word))


def fields(path, schema):
    if not isinstance(schema, dict):
        return
    for value in [schema["const"]] if "const" in schema else schema.get("enum", []):
        yield f"{path} = {value}"
    for name, field in schema.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from fields(f"{path}.{name}", field)
    for variant in schema.get("oneOf", []) + schema.get("anyOf", []):
        yield from fields(path, variant)


def interface(node):
    """One line for each name that a program can depend on."""
    yield from commands(node)
    yield from (f"setting {setting['name']}" for setting in node.json("config", "show")["settings"])
    yield from (f"error {code}" for code in re.findall(r"STEAD-\d+", node.run("explain").stdout))
    yield from (f"metric {name}" for name in re.findall(r"# TYPE (.+)", fetch(node, "api", "/metrics")))
    yield from (f"json ready.{name}" for name in node.ready)
    document = json.loads(fetch(node, "api", "/api/v1/openapi.json"))
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            route = f"route {method.upper()} {path}"
            yield route
            yield from (f"{route} ?{one['name']}" for one in operation.get("parameters", []) if one["in"] == "query")
    for name, schema in document["components"]["schemas"].items():
        # Instances of generic types are numbered in the order of their routes.
        yield from fields(f"json {name.rstrip('0123456789')}", schema)


def interface_with_modules(node):
    """Restarts the node with every module enabled. Run it as root in a separate network namespace."""
    modules = [module["name"] for module in node.json("module", "list")["items"]]
    yield from (f"module {name}" for name in modules)
    assert node.stop() == 0
    node.start("--enable", ",".join(modules))
    yield from (f"endpoint {name}" for name in node.ready["endpoints"])
    yield from interface(node)


def populate(node):
    s3 = node.s3()
    s3.create_bucket(Bucket="plain")
    s3.put_object(Bucket="plain", Key="note", Body=b"overwritten")
    s3.put_object(Bucket="plain", Key="note", Body=b"current", Metadata={"colour": "red"}, Tagging="kind=note")
    s3.put_object(Bucket="plain", Key="sse-s3", Body=b"server key", ServerSideEncryption="AES256")
    s3.put_object(Bucket="plain", Key="sse-c", Body=b"customer key", **CUSTOMER_KEY)
    s3.put_bucket_policy(Bucket="plain", Policy=json.dumps(POLICY))
    for key in ("multipart", "open"):
        upload = s3.create_multipart_upload(Bucket="plain", Key=key)["UploadId"]
        for number, part in enumerate(PARTS, 1):
            s3.upload_part(Bucket="plain", Key=key, UploadId=upload, PartNumber=number, Body=part)
    complete(s3, "multipart")
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2099-01-01T00:00:00Z"}
    for body in (b"one", b"two"):
        s3.put_object(Bucket="locked", Key="record", Body=body, **lock)
    s3.delete_object(Bucket="locked", Key="record")
    s3.create_bucket(Bucket="site")
    s3.put_object(Bucket="site", Key="page", Body=b"published")
    node.run("ipfs", "publish", "site")
    node.run("config", "set", "gc.retention_days", "36500")


def complete(s3, key):
    (upload,) = s3.list_multipart_uploads(Bucket="plain", Prefix=key)["Uploads"]
    upload = {"Bucket": "plain", "Key": key, "UploadId": upload["UploadId"]}
    parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]} for part in s3.list_parts(**upload)["Parts"]]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def populate_files(node):
    """Renamed and linked files, a snapshot, a quota and an export, with the data in an encrypted store beside the node."""
    store = Path(node.data).with_name("store")
    store.mkdir()
    node.run("module", "enable", "nfs")
    node.run("bucket", "create", "box")
    node.run("store", "add", "nas", "dir", "--path", store, "--encrypt")
    node.run("bucket", "set", "box", "--store", "nas")
    with mounted(node) as box:
        (box / "draft").write_text("old")
        node.run("snapshot", "create", "box", "first")
        (box / "draft").write_text("new")
        os.setxattr(box / "draft", "user.kind", b"note")
        subprocess.run("mv draft note; ln note hard; ln -s note soft; chmod 4711 note; chmod 750 .", shell=True, cwd=box, check=True)
    node.run("export", "add", "box", "--allow", "127.0.0.1")
    node.run("quota", "set", "box", "--objects", "9")
    node.run("store", "wait")
    node.run("gc", "--free-now")


def populate_extents(node):
    """Extents with a hole, also encrypted; a redirected folder; many links; an ACL; a name in Latin-1."""
    s3, rule = node.s3(), {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    for bucket in ("box", "safe"):
        s3.create_bucket(Bucket=bucket)
    s3.put_bucket_encryption(Bucket="safe", ServerSideEncryptionConfiguration={"Rules": [rule]})
    for bucket in ("safe", "box"):
        with mounted(node, bucket=bucket) as box:
            (box / "disk").write_bytes(b"a" * 70_000)
            script = "printf patch | dd of=disk bs=1 seek=100 conv=notrunc status=none; fallocate -p -o 8192 -l 8192 disk"
            subprocess.run(["sh", "-ec", script], cwd=box, check=True)
    with mounted(node) as box:
        script = "mkdir old; cd old; touch $(seq 65); mkfifo pipe; for n in $(seq 6); do ln 1 link$n; done; setfacl -m u:7:r 2"
        subprocess.run(["sh", "-ec", script], cwd=box, check=True)
        os.setxattr(box / "old/3", "user.large", b"x" * 5000)
        (box / "old/4").rename(box / os.fsdecode(b"old/M\xfcller"))
        node.run("snapshot", "create", "box", "first")
        (box / "old").rename(box / "new")


def check_extents(node):
    content = (b"a" * 100 + b"patch").ljust(8192, b"a") + bytes(8192) + b"a" * (70_000 - 16384)
    assert [node.s3().get_object(Bucket=bucket, Key="disk")["Body"].read() for bucket in ("box", "safe")] == [content] * 2
    with mounted(node) as box:
        assert sorted(os.listdir(box)) == ["disk", "new"] and os.listdir(box / "new") == os.listdir(box / ".snapshots/first/old")
        assert (box / "new/pipe").is_fifo() and (box / "new/link6").stat().st_nlink == 7 and (box / os.fsdecode(b"new/M\xfcller")).exists()
        assert os.getxattr(box / "new/3", "user.large") == b"x" * 5000 and os.listxattr(box / "new/2") == ["system.posix_acl_access"]


def populate_journals(node):
    """Databases and a volume, each with checkpoints and with later writes in its journal. Kills the node."""
    node.run("module", "enable", "nbd")
    node.run("module", "enable", "redis")
    assert node.stop() == 0
    node.start()
    node.run("db", "create", "shop")
    node.run("db", "set", "shop", "--history", "3650d")
    attachment = node.run("attachment", "add", "shop", FIXTURES / "offsite-1/kit.txt").stdout.strip()
    operations = [
        {"op": "sql", "sql": "CREATE TABLE teas(name TEXT, photo OBJECT)"},
        {"op": "sql", "sql": "INSERT INTO teas VALUES ('green', $1)", "parameters": [attachment]},
        {"op": "doc.put", "collection": "people", "documents": [{"_id": "ada", "age": 36}]},
        {"op": "series.write", "lines": "sales,tea=green grams=100 1767225600000000000"},
        {"op": "graph.node", "id": "ada", "label": "person"},
        {"op": "graph.node", "id": "bo", "label": "person"},
    ]
    subprocess.run([BINARY, "--data", node.data, "transaction", "shop"], input=json.dumps(operations).encode(), check=True)
    node.run("graph", "edge", "shop", "ada", "follows", "bo")
    node.run("search", "create", "shop", "teas", "name")
    sql(node, "shop", "CREATE TABLE marks(time)")
    sql(node, "shop", "INSERT INTO marks VALUES ($1)", "--param", now())
    node.run("db", "branch", "shop", "branch")
    node.run("volume", "create", "disk", "--size", "1M")
    fill(node, "disk", b"old")
    node.run("volume", "snapshot", "create", "disk@first")
    for command in ["SET s v", "HSET h f v", "RPUSH l a b", "SADD t m", "ZADD z 1.5 m", "XADD x 1-1 f v", "EXPIREAT s 4102444800"]:
        assert not isinstance(resp.connect(node)(*command.split()), resp.Error)
    sql(node, "shop", "INSERT INTO teas(name) VALUES ('black')")
    client = connect(node, "disk")
    client.write(0, b"new", FUA)
    node.kill()


def populate_accounts(node):
    """Leaves the credentials in `sample.json`."""
    node.run("tenant", "create", "acme", "--size", "1GB")
    piped(node, policy(("Allow", "s3:*", "*")), "role", "create", "objects", "-", "--tenant", "acme")
    node.run("group", "create", "staff", "--role", "objects", "--tenant", "acme")
    session = person(node, "acme/ana", "--group", "staff", "--email", "ana@example.org")
    key, (secret, _) = own_key(node, session), enrol(node, session)
    s3(node, key).create_bucket(Bucket="box")
    s3(node, key).put_object(Bucket="box", Key="before", Body=PARTS[1])
    node.run("key", "rotate")
    s3(node, key).put_object(Bucket="box", Key="after", Body=PARTS[1])
    piped(node, "value", "secret", "set", "name")
    node.run("sso", "add", "office", "--url", "ldaps://localhost", "--base", "dc=example", "--map", "staff=reader")
    node.stop()
    node.start("--enable", "oidc").run("oidc", "add", "wiki", "--redirect-uri", "https://wiki.example.org/")
    sample = {"key": key, "totp": secret, "jwks": fetch(node, "web", "/oidc/jwks")}
    Path(node.data, "sample.json").write_text(json.dumps(sample))


def populate_compute(node):
    """An app without replicas, its image, a job, a function and a pipeline. Run it as root under `unshare --net`."""
    import compute

    directory = Path(node.data).parent
    node.stop()
    node.start("--enable", "apps,ci,functions,registry")
    compute.Registry(node).push("shop:1", [compute.layer({"hello": b"world"})])
    service = {"image": "shop:1", "scale": 0, "ports": ["8080:80"], "x-stead": {"ingress": {"host": "shop.test"}}}
    for version in "12":
        compute.up(node, directory, "shop", {"web": service | {"environment": {"VERSION": version}}})
    node.run("job", "run", "--name", "missing", "shop:1", "/missing", check=False)
    node.run("fn", "deploy", compute.build_probe(directory), "--on", "object.put")
    node.run("ci", "add", "shop", "--repo", "/srv/shop.git", "--app", "shop")
    for cache in ("compute", "functions"):
        shutil.rmtree(Path(node.data, cache))


def populate_volume_use(node):
    """A stopped app whose volume was purged. Run it as root under `unshare --net --mount`."""
    import compute

    node.stop()
    node.start("--enable", "apps,registry")
    # The volume is mounted before the container starts, so the image needs no program.
    compute.Registry(node).push("shop:1", [compute.layer({"hello": b"world"})])
    service = {"image": "shop:1", "volumes": ["data:/data"], "stop_grace_period": "1s"}
    file = {"services": {"web": service}, "volumes": {"data": {"x-stead": {"size": "32M"}}}}
    compute.up(node, Path(node.data).parent, "shop", json.dumps(file), "--detach")
    wait_for(lambda: "volume-used" in node.run("log", "--from", "1", "--json").stdout)
    for command in ("app stop shop", "volume delete shop.data", "trash purge volume/shop.data", "gc --free-now"):
        compute.stead(node, *command.split())
    shutil.rmtree(Path(node.data, "compute"))


def populate_bindings(node):
    """An object that predates two bindings of its bucket, and a webhook of an administrator's session."""
    steps, bind = Path(node.data).parent / "steps.yaml", ["bucket", "set", "prices", "--schema", "prices:Price"]
    add_schema(node, "prices", "type Price struct { cents Int }")
    node.s3().create_bucket(Bucket="prices")
    node.s3().put_object(Bucket="prices", Key="old", Body='{"cents": 1}')
    node.run(*bind)
    steps.write_text("- add: {type: Price, field: currency, value: EUR}")
    add_schema(node, "prices", "type Price struct { cents Int  currency optional String }", "--migration", steps)
    node.run("schema", "unbind", "--bucket", "prices")
    node.run(*bind)
    node.run("user", "create", "remaining", "--role", "admin")
    session = person(node, "ana", "--role", "admin")
    ok(node, session, "PUT", "subscriptions/hook", {"source": "orders", "webhook": "http://127.0.0.1:9/"})


def populate_tls(node):
    """A node with TLS joins a cluster without it, and prepares a new CA. Needs a network namespace of its own."""
    person(node, "ana")
    node.run("user", "reset-password", "ana")

    other = Node(f"{node.data}-other", 2).start("--join", node.ticket(), "--web-listen", "0.0.0.0:0", wait=False)
    try:
        node.run("approve", other.wait_code())
        next_ca = other.wait_ready().json("tls", "replace-ca")["next_ca"]
        Path(node.data, "next-ca.pem").write_text(next_ca)
        node.run("node", "remove", other.status()["node"][:16], "--force")
    finally:
        other.end()


def populate_permissions(node):
    """A file that ana has closed through a mount, a cover that withholds permissions, and an unfinished copy of that file."""
    from mounts import remote
    from shares import mounted

    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    s3.put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket="box", Key="covered", Body=b"covered")
    marker = s3.delete_object(Bucket="box", Key="covered")["VersionId"]
    for name in ("ana", "ben"):
        node.run("user", "create", name, "--role", "member")
        node.run("share", "add", "box", "--user", name, "--write")
    s3.delete_object(Bucket="box", Key="covered", VersionId=marker)

    with mounted(node, connection=remote(node, node.json("key", "create", "ana"))) as mount:
        (mount / "closed").write_bytes(b"closed")
        (mount / "closed").chmod(0o600)
    upload = s3.create_multipart_upload(Bucket="box", Key="copy")["UploadId"]
    s3.upload_part_copy(Bucket="box", Key="copy", UploadId=upload, PartNumber=1, CopySource="box/closed")


def populate_names(node):
    """The crash leaves appends with folder preconditions in the Raft log."""
    node.s3().create_bucket(Bucket="home")
    for key in ["file", "folder/file"]:
        node.s3().put_object(Bucket="home", Key=key, Body=key.encode())
    node.kill()


def record(name, node):
    if name.startswith("interface"):
        (FIXTURES / f"{name}.txt").write_text("\n".join(sorted(set(interface_with_modules(node)))) + "\n")
        return
    directory = node.data
    if name.startswith("files"):
        populate_files(node)
        directory = os.path.dirname(directory)
    elif name.startswith("extents"):
        populate_extents(node)
    elif name.startswith("journals"):
        populate_journals(node)
    elif name.startswith("accounts"):
        populate_accounts(node)
    elif name.startswith("compute"):
        populate_compute(node)
    elif name.startswith("volume-use"):
        populate_volume_use(node)
    elif name.startswith("apps"):
        populate_apps(node)
    elif name.startswith("databases"):
        populate_databases(node)
    elif name.startswith("roles"):
        populate_roles(node)
    elif name.startswith("bindings"):
        populate_bindings(node)
    elif name.startswith("keys"):
        populate_keys(node)
    elif name.startswith("grants"):
        populate_grants(node)
    elif name.startswith("permissions"):
        populate_permissions(node)
    elif name.startswith("history"):
        populate_history(node)
    elif name.startswith("names"):
        populate_names(node)
    elif name.startswith("tls"):
        populate_tls(node)
    elif name.startswith("backup-parity"):
        populate(node)
        with Disks(Path(node.data).parent) as disks:
            node.run("disk", "add", "--parity", "2", *disks.several(3))
            node.run("backup", "create", f"{directory}.backup")
    else:
        populate(node)
    if name.startswith("backup"):
        directory += ".backup"
        if not os.path.exists(directory):
            node.run("backup", "create", directory)
    assert name.startswith(("journals", "names")) or node.stop() == 0
    with tarfile.open(FIXTURES / f"{name}.tar.xz", "w:xz") as archive:
        archive.add(directory, ".", filter=lambda entry: None if entry.name.endswith(("/ballast", ".log")) else entry)


if __name__ == "__main__":
    scratch = tempfile.mkdtemp()
    recorded = Node(os.path.join(scratch, "data"), 1)
    try:
        record(sys.argv[1], recorded.start("--name", "fixture"))
    finally:
        recorded.end()
        shutil.rmtree(scratch)
