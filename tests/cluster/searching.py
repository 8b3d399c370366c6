"""Clients for the tests of document search."""

import contextlib
import json
import subprocess
from pathlib import Path
from urllib.parse import quote, urlencode

from accounts import ok


def settle(node, limit=120):
    """Waits until all earlier writes are searchable. Returns each bucket's status."""
    listed = json.loads(node.run("index", "list", "--wait", "--json", limit=limit).stdout)
    return {index["bucket"]: index for index in listed["indexes"]}


def search(node, query, key=None, **options):
    return ok(node, key or node.ready, "GET", f"search?{urlencode({'q': query, **options}, quote_via=quote)}")


def found(*arguments, **options):
    """The hits as BUCKET/KEY, the best first."""
    return [f"{hit['bucket']}/{hit['key']}" for hit in search(*arguments, **options)["hits"]]


def indexed(node, bucket, files, *options):
    """Creates a bucket with these files, and indexes it."""
    client = node.s3()
    client.create_bucket(Bucket=bucket)
    for key, body in files.items():
        client.put_object(Bucket=bucket, Key=key, Body=body)
    node.run("index", "add", bucket, *options)
    return settle(node)[bucket]


def skipped(node, bucket):
    return {item["key"]: item["reason"] for item in node.json("index", "skipped", bucket)["items"]}


def index_bytes(node):
    """The content of all index files of the main tenant."""
    content = b""
    for path in Path(node.data).glob("search/*"):
        with contextlib.suppress(FileNotFoundError):
            content += path.read_bytes()
    return content


def printed(directory, html):
    """The PDF file that Chromium prints."""
    (directory / "in.html").write_text(f'<meta charset="utf-8">{html}')
    browser = ["chromium", "--headless", "--no-sandbox", f"--user-data-dir={directory}/chromium", "--no-pdf-header-footer"]
    subprocess.run([*browser, f"--print-to-pdf={directory}/out.pdf", directory / "in.html"], check=True, timeout=120)
    return (directory / "out.pdf").read_bytes()
