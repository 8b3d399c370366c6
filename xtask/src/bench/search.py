"""Measures the quality, latency and memory of document search, beside SQLite's FTS5 on the same passages.

Arguments: the English file of XQuAD, and the number of passages. Prints the figures as JSON, and progress to stderr.
"""

import contextlib
import json
import math
import random
import re
import sqlite3
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

from compute import compute_cluster
from inference import mock_models
from language_models import embedding_model
from nodes import Node
from searching import found, indexed, settle
from usage import memory_mib

ARTICLES = json.loads(Path(sys.argv[1]).read_text())["data"]
PARAGRAPHS = [paragraph for article in ARTICLES for paragraph in article["paragraphs"]]
QUESTIONS = [(qa["question"], number) for number, paragraph in enumerate(PARAGRAPHS) for qa in paragraph["qas"]]
PASSAGES, PER_OBJECT, PASSAGE_BYTES = int(sys.argv[2]), 100, 1000
TIMEOUT = 3600
RANDOM = random.Random(43)
TIMED = [question for question, _ in RANDOM.sample(QUESTIONS, 200)]
Figures = dict[str, float]


@contextlib.contextmanager
def started(*modules: str) -> Iterator[Node]:
    lifetime = compute_cluster(modules)
    try:
        yield next(lifetime).found()
    finally:
        with contextlib.redirect_stderr(None), contextlib.redirect_stdout(None):
            next(lifetime, None)


def peer(texts: list[str]) -> Callable[[str], list[int]]:
    """FTS5 with any word of the question, ranked by BM25."""
    database = sqlite3.connect(":memory:")
    database.execute("CREATE VIRTUAL TABLE t USING fts5 (text, tokenize = porter)")
    database.executemany("INSERT INTO t (rowid, text) VALUES (?, ?)", enumerate(texts))

    def rank(question: str) -> list[int]:
        words = " OR ".join(f'"{word}"' for word in re.findall(r"\w+", question))
        return [row for (row,) in database.execute("SELECT rowid FROM t(?) ORDER BY rank LIMIT 10", [words])]

    return rank


def ndcg(rank: Callable[[str], list[int]]) -> float:
    rankings = ((rank(question), wanted) for question, wanted in QUESTIONS)
    return statistics.mean(1 / math.log2(hits.index(wanted) + 2) if wanted in hits else 0 for hits, wanted in rankings)


def milliseconds(work: Callable[[str], object], questions: list[str]) -> list[float]:
    """The median and the 95th percentile."""
    times = []
    for question in questions:
        start = time.monotonic()
        work(question)
        times.append((time.monotonic() - start) * 1000)
    return [statistics.median(times), statistics.quantiles(times, n=20)[-1]]


def quality() -> Figures:
    texts = [paragraph["context"] for paragraph in PARAGRAPHS]
    with started("apps") as node:

        def rank(question: str) -> list[int]:
            return [int(Path(name).stem) for name in found(node, question)]

        indexed(node, "xquad", {f"{number}.txt": text for number, text in enumerate(texts)})
        figures = {"peer nDCG": ndcg(peer(texts)), "words nDCG": ndcg(rank)}
        node.run("model", "add", "minilm", str(embedding_model()), "--threads", "1", limit=TIMEOUT)
        node.run("index", "add", "xquad", "--model", "minilm", "--wait", limit=TIMEOUT)
        return figures | {"MiniLM nDCG": ndcg(rank), "MiniLM median": milliseconds(rank, TIMED)[0]}


def searchable_seconds(node: Node, word: str) -> float:
    client, start = node.s3(), time.monotonic()
    client.put_object(Bucket="large", Key=f"{word}.txt", Body=word)
    while not found(node, word):
        time.sleep(0.02)
    return time.monotonic() - start


def scale() -> Figures:
    sentences = [part for paragraph in PARAGRAPHS for part in paragraph["context"].split(". ")]
    texts = [". ".join(RANDOM.sample(sentences, 14)).encode()[:PASSAGE_BYTES].decode(errors="ignore") for _ in range(PASSAGES)]
    pool = [round(RANDOM.gauss(0, 1), 2) for _ in range(1 << 20)]

    def embed(_model: str, text: str) -> list[float]:
        start = random.Random(text).randrange(len(pool) - 384)
        return pool[start : start + 384]

    with started() as node, mock_models(embed) as server:
        client = node.s3()
        client.create_bucket(Bucket="large")
        for start in range(0, PASSAGES, PER_OBJECT):
            client.put_object(Bucket="large", Key=f"{start}.txt", Body="\n\n".join(texts[start : start + PER_OBJECT]))
        samples, done = [memory_mib(node.process.pid, "VmRSS")], threading.Event()

        def sample() -> None:
            while not done.wait(0.05):
                samples.append(memory_mib(node.process.pid, "VmRSS"))

        threading.Thread(target=sample, daemon=True).start()
        began = time.monotonic()
        node.run("index", "add", "large")
        figures = {"passages": settle(node, TIMEOUT)["large"]["passages"], "indexing": time.monotonic() - began}
        figures["words median"], figures["words p95"] = milliseconds(lambda text: found(node, text), TIMED)
        figures["searchable"] = max(searchable_seconds(node, f"fresh{number}") for number in range(10))
        node.run("model", "add", "random", "--endpoint", server.url, "--purpose", "embedding")
        node.run("index", "add", "large", "--model", "random", "--wait", limit=TIMEOUT)
        figures["both median"], figures["both p95"] = milliseconds(lambda text: found(node, text), TIMED)
        done.set()
        figures["memory"] = max(samples) - samples[0]
        figures["disk"] = sum(path.stat().st_size for path in Path(node.data).glob("search/*")) / PASSAGES / PASSAGE_BYTES
    figures["peer median"], figures["peer p95"] = milliseconds(peer(texts), TIMED[:40])
    return figures


results: Figures = {}
for part in (quality, scale):
    results |= part()
    print(results, file=sys.stderr)
print(json.dumps(results))
