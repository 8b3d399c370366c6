"""A client of Prometheus's HTTP APIs, which works with Stead and with a real server."""

import contextlib
import json
import math
import struct
from urllib.parse import urlencode

from access import fetch
from nodes import wait_for
from servers import free_port, running

# Stands for the staleness marker, because Python does not preserve the bits of a NaN.
STALE = None
FORM = {"content-type": "application/x-www-form-urlencoded"}


def varint(number):
    number &= (1 << 64) - 1
    groups = [number >> shift & 0x7F for shift in range(0, max(number.bit_length(), 1), 7)]
    return bytes([*(group | 0x80 for group in groups[:-1]), groups[-1]])


def field(number, data):
    return bytes([number << 3 | 2]) + varint(len(data)) + data


def snappy(data):
    """Encodes data as one literal."""
    return varint(len(data)) + b"\xfc" + struct.pack("<I", len(data) - 1) + data


def write_request(series):
    """Encodes pairs of labels and samples, whose times are in seconds."""

    def sample(time, value):
        bits = struct.pack("<Q", 0x7FF0000000000002) if value is STALE else struct.pack("<d", value)
        return field(2, b"\x09" + bits + b"\x10" + varint(round(time * 1000)))

    def encode(labels, samples):
        pairs = (field(1, field(1, name.encode()) + field(2, value.encode())) for name, value in sorted(labels.items()))
        return field(1, b"".join([*pairs, *(sample(*each) for each in samples)]))

    # Prometheus adds values in the order in which their series were created, and Stead in the order of their labels.
    return snappy(b"".join(encode(*each) for each in sorted(series, key=lambda each: sorted(each[0].items()))))


class Client:
    def __init__(self, url, write_url, headers=None):
        self.url, self.write_url, self.headers = url, write_url, headers or {}

    @classmethod
    def of(cls, db):
        url = db.node.ready["endpoints"]["timeseries"]
        headers = {"authorization": f"Bearer {db.user.key}:{db.user.secret}"}
        return cls(f"{url}/prometheus/{db.name}", f"{url}/api/v1/prom/write?db={db.name}", headers)

    def write(self, series):
        response = fetch(self.write_url, "POST", write_request(series), self.headers)
        assert response.status == 204, response.read()

    def call(self, endpoint, method="POST", match=(), **parameters):
        """Returns the status and the JSON body."""
        url, form = (f"{self.url}/api/v1/{endpoint}", urlencode({"match[]": match, **parameters}, doseq=True))
        request = (
            (f"{url}?{form}", method, None, self.headers)
            if method == "GET"
            else (url, method, form, self.headers | FORM)
        )
        with fetch(*request) as response:
            return response.status, json.load(response)

    def data(self, *request, **parameters):
        status, body = self.call(*request, **parameters)
        assert status == 200 and body["status"] == "success", body
        return body["data"]

    def values(self, query, time, **parameters):
        """The values of an instant query, as text."""
        return [each["value"][1] for each in self.data("query", query=query, time=time, **parameters)["result"]]


@contextlib.contextmanager
def real_prometheus(directory, **config):
    port = free_port()
    (directory / "config.yml").write_text(json.dumps(config))
    command = ["prometheus", f"--config.file={directory}/config.yml", f"--storage.tsdb.path={directory}/data"]
    command += [f"--web.listen-address=127.0.0.1:{port}", "--web.enable-remote-write-receiver", "--log.level=error"]
    with running(command, port):
        url = f"http://127.0.0.1:{port}"
        wait_for(lambda: fetch(f"{url}/-/ready").status == 200)
        yield Client(url, f"{url}/api/v1/write")


def points(data, ordered=False):
    """Flattens a result to a list of labels, time and value."""
    if data["resultType"] in ("scalar", "string"):
        return [([], *data["result"])]
    series = [(sorted(each["metric"].items()), each.get("values") or [each["value"]]) for each in data["result"]]
    return [(labels, *sample) for labels, samples in (series if ordered else sorted(series)) for sample in samples]


def is_close(a, b):
    return a == b or math.isclose(float(a), float(b), rel_tol=1e-9, abs_tol=1e-12)


def compare(tested, reference, query, **times):
    """Returns "equal", "empty" or "refused" if both servers agree, and else a description of the difference."""
    endpoint = "query" if "time" in times else "query_range"
    (status, body), (expected_status, expected) = (
        each.call(endpoint, query=query, **times) for each in (tested, reference)
    )
    context = f"{query} {times}"
    if status != expected_status:
        return f"{context}: {status} {body.get('error')}, expected {expected_status} {expected.get('error')}"
    if status != 200:
        return "refused"
    ordered = query.startswith("sort") or expected["data"]["resultType"] == "matrix"
    found, wanted = points(body["data"], ordered), points(expected["data"], ordered)
    for one, other in zip(found, wanted, strict=False):
        if one[:2] != other[:2] or not is_close(one[2], other[2]):
            return f"{context}: {one}, expected {other}"
    if (len(found), body["data"]["resultType"]) != (len(wanted), expected["data"]["resultType"]):
        return f"{context}: {len(found)} samples, expected {len(wanted)}"
    return "equal" if found else "empty"
