"""The interface of a kind, and the dataset that tracks acknowledged generations."""

import contextlib
import random
import reprlib
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

from accounts import ok, s3, send
from servers import free_port
from test_streams import webhook

KINDS = []
# Above the 64 KiB up to which objects are replicated through the log.
BLOB_BYTES = 70_000
# If set, the content of a blob repeats after this many bytes.
BLOB_PERIOD = None


def equal(actual, expected):
    assert actual == expected, f"expected {reprlib.repr(expected)}, got {reprlib.repr(actual)}"


def contains(actual, expected):
    assert expected in actual, f"{expected!r} is not in {actual!r}"


class Kind:
    """One kind of data. A subclass that sets `modules` joins the matrix.

    Each generation has a unique `tag`, which is a valid name for any resource. Generations must not depend on each
    other, because a full disk can refuse any write. Different kinds run concurrently.
    """

    # The modules that store this data, or whose protocol writes it.
    modules = ()
    # Whether the data belongs to a new tenant instead of `main`.
    in_tenant = False
    # Whether it is written only once, before the other kinds, and verified after them. One node then runs with TLS,
    # which most test clients lack, and with workloads, which only one node in a network namespace can run.
    separate = False
    # The attributes that a compatibility fixture stores. Their values must be Python literals.
    saved = ("receipts", "tenant_key")

    def __init_subclass__(cls):
        if "modules" in vars(cls):
            KINDS.append(cls)

    def __init__(self, dataset):
        self.dataset, self.name = dataset, type(self).__name__.lower()
        self.directory = dataset.directory / self.name
        self.directory.mkdir()
        self.tenant_key = None
        # The result of `write` for each acknowledged tag.
        self.receipts = {}

    def create(self, node):
        """Creates the resources that all generations share."""

    def write(self, node, tag):
        """Writes a generation. The result is stored in `receipts`."""
        raise NotImplementedError

    def verify(self, node, tag):
        """Raises an exception unless the generation is intact."""
        raise NotImplementedError

    def key(self, node):
        return self.tenant_key or node.ready

    def api(self, node, *request):
        return ok(node, self.key(node), *request)

    def download(self, node, path):
        with send(node, self.key(node), "GET", path) as response:
            assert response.status == 200, response.read()
            return response.read()

    def s3(self, node):
        return self.dataset.s3(node, self.key(node))

    def file(self, name, content):
        path = self.directory / name
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path


class Listed(Kind):
    """A definition that is intact if the API lists it at the path `listing`."""

    listing = None

    def verify(self, node, tag):
        contains(self.download(node, self.listing).decode(), tag)


def blob(tag, size=BLOB_BYTES):
    """Content that is unique to a tag, so that deduplication cannot hide a lost block."""
    period = BLOB_PERIOD or size
    return (random.Random(tag).randbytes(period) * (size // period + 1))[:size]


class Dataset(contextlib.ExitStack):
    """One instance of every kind. It collects failures, and raises them together when the context ends."""

    def __init__(self, directory, peer, component, kinds=KINDS):
        """`peer` is a node of another cluster, and `component` the code of a function that echoes requests."""
        super().__init__()
        self.directory, self.peer, self.component = directory, peer, component
        self.kinds = {kind: kind(self) for kind in kinds}
        self.generation, self.failures = 0, []
        self._clients, self._lock = {}, threading.Lock()
        self.callback(self._report)
        # A local server for every definition that needs an address.
        self.enter_context(webhook(port := free_port()))
        self.url = f"http://127.0.0.1:{port}"

    def s3(self, node, key):
        # Creating a boto3 client is slow and not thread-safe.
        with self._lock:
            identity = node.process, key["secret_key"]
            if identity not in self._clients:
                self._clients[identity] = s3(node, key)
            return self._clients[identity]

    def create(self, node):
        def create(kind):
            if kind.in_tenant:
                node.run("tenant", "create", kind.name)
                kind.tenant_key = node.json("key", "create", "root", "--tenant", kind.name)
            kind.create(node)

        self.failures += self._each("create", create)

    def try_write(self, node, step, only=None):
        """Writes a generation of every kind, and returns the failures as (kind, message)."""
        self.generation += 1

        def write(kind):
            tag = f"{kind.name}{self.generation:02}"
            kind.receipts[tag] = kind.write(node, tag)

        return self._each(f"write after {step}", write, only)

    def write(self, node, step, only=None):
        self.failures += self.try_write(node, step, only)

    def verify(self, node, step, only=None):
        def verify(kind):
            for tag in kind.receipts:
                try:
                    kind.verify(node, tag)
                except Exception as error:
                    error.add_note(f"in generation {tag}")
                    raise

        self.failures += self._each(f"verify after {step}", verify, only)

    def check(self, node, step):
        """Verifies all generations and writes another, so that the next step starts with writes in the journals."""
        self.verify(node, step)
        self.write(node, step)

    def _each(self, step, action, only=None):
        kinds = [self.kinds[kind] for kind in only or self.kinds if only or not kind.separate]
        with ThreadPoolExecutor(8) as pool:
            results = {type(kind).__name__: pool.submit(action, kind) for kind in kinds}
        return [
            (name, f"{step}: {''.join(traceback.format_exception_only(error)).strip()}")
            for name, result in results.items()
            if (error := result.exception())
        ]

    def _report(self):
        names = ", ".join(sorted({name for name, _ in self.failures}))
        details = "\n".join(f"{name}: {message}" for name, message in self.failures)
        assert not self.failures, f"failed kinds: {names}\n{details}"
