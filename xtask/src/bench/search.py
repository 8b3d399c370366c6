"""Measures the quality, latency and memory of document search, beside SQLite's FTS5 on the same passages.

Arguments: the directory of XQuAD, and the number of passages. Prints the figures as JSON, and progress to stderr.
"""

import contextlib
import html
import json
import math
import random
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import unicodedata
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import areas  # noqa: F401
import snowballstemmer
from accounts import ok
from compute import compute_cluster
from inference import mock_models
from language_models import embedding_model
from nodes import Node
from searching import found, indexed, printed, settle
from test_drive import Member
from usage import memory_mib

STEMMERS = {
    "en": "english", "ar": "arabic", "de": "german", "el": "greek", "es": "spanish",
    "hi": "hindi", "ro": "romanian", "ru": "russian", "tr": "turkish",
}
PASSAGES, PER_OBJECT, PASSAGE_BYTES = int(sys.argv[2]), 10, 1000
TIMEOUT = 3600
RANDOM = random.Random(43)
TIMED, SCANNED_PAGES = 200, 10
Figures = dict[str, float]
Questions = list[tuple[str, int]]


def xquad(language: str) -> tuple[list[str], Questions]:
    """The paragraphs, and each question with the number of its paragraph."""
    articles = json.loads(Path(sys.argv[1], f"xquad.{language}.json").read_text())["data"]
    paragraphs = [paragraph for article in articles for paragraph in article["paragraphs"]]
    questions = [(qa["question"], number) for number, paragraph in enumerate(paragraphs) for qa in paragraph["qas"]]
    return [paragraph["context"] for paragraph in paragraphs], questions


def sample(questions: Questions) -> list[str]:
    return [question for question, _ in random.Random(43).sample(questions, TIMED)]


def words(text: str) -> list[str]:
    return "".join(one if unicodedata.category(one)[0] in "LMN" else " " for one in text.lower()).split()


@contextlib.contextmanager
def started(*modules: str) -> Iterator[Node]:
    lifetime = compute_cluster(modules)
    try:
        yield next(lifetime).found()
    finally:
        with contextlib.redirect_stderr(None), contextlib.redirect_stdout(None):
            next(lifetime, None)


def peer(texts: list[str], language: str) -> Callable[[str], list[int]]:
    """FTS5 with any Snowball stem of the question, or any pair of its characters, ranked by BM25."""
    stemmer = snowballstemmer.stemmer(STEMMERS[language]) if language in STEMMERS else None
    stems: dict[str, list[str]] = {}

    def tokens(text: str) -> list[str]:
        split = words(text)
        for word in {word for word in split if word not in stems}:
            stems[word] = [stemmer.stemWord(word)] if stemmer else [word[at : at + 2] for at in range(max(len(word) - 1, 1))]
        return [token for word in split for token in stems[word]]

    database = sqlite3.connect(":memory:")
    database.execute("CREATE VIRTUAL TABLE t USING fts5 (text, tokenize = ascii)")
    database.executemany("INSERT INTO t (rowid, text) VALUES (?, ?)", enumerate(" ".join(tokens(text)) for text in texts))

    def rank(question: str) -> list[int]:
        any_token = " OR ".join(f'"{token}"' for token in tokens(question))
        return [row for (row,) in database.execute("SELECT rowid FROM t(?) ORDER BY rank LIMIT 10", [any_token])]

    return rank


def ndcg(rank: Callable[[str], list[int]], questions: Questions) -> float:
    rankings = ((rank(question), wanted) for question, wanted in questions)
    return statistics.mean(1 / math.log2(hits.index(wanted) + 2) if wanted in hits else 0 for hits, wanted in rankings)


def milliseconds(work: Callable[[str], object], questions: list[str]) -> list[float]:
    """The median and the 95th percentile."""
    times = []
    for question in questions:
        start = time.monotonic()
        work(question)
        times.append((time.monotonic() - start) * 1000)
    return [statistics.median(times), statistics.quantiles(times, n=20)[-1]]


def quality(language: str) -> Figures:
    texts, questions = xquad(language)
    with started(*["apps"] * (language == "en")) as node:

        def rank(question: str) -> list[int]:
            return [int(Path(name).stem) for name in found(node, question)]

        indexed(node, "xquad", {f"{number}.txt": text for number, text in enumerate(texts)})
        figures = {f"{language} peer": ndcg(peer(texts, language), questions), language: ndcg(rank, questions)}
        if language == "en":
            node.run("model", "add", "minilm", str(embedding_model()), "--threads", "1", limit=TIMEOUT)
            node.run("index", "add", "xquad", "--model", "minilm", "--wait", limit=TIMEOUT)
            figures |= {"MiniLM nDCG": ndcg(rank, questions), "MiniLM median": milliseconds(rank, sample(questions))[0]}
        return figures


def scans() -> Figures:
    """Each page has two paragraphs, half of the pages in English and half in German."""
    pages = [" ".join(xquad(("en", "de")[page % 2])[0][page * 20 :][:2]) for page in range(SCANNED_PAGES)]
    with started() as node, tempfile.TemporaryDirectory() as directory:
        pdf = printed(Path(directory), "".join(f'<p style="break-before: page">{html.escape(text)}</p>' for text in pages))
        subprocess.run(["pdftoppm", "-r", "300", "-gray", "-jpeg", "-", f"{directory}/scan"], input=pdf, check=True)
        files = {path.name: path.read_bytes() for path in sorted(Path(directory).glob("scan-*"))}
        node.run("config", "set", "search.ocr_languages", "deu+eng")
        began = time.monotonic()
        indexed(node, "scans", files)
        seconds = (time.monotonic() - began) / len(pages)
        recognized = [set(words(ok(node, node.ready, "GET", f"text/scans/{name}")["text"])) for name in files]
    is_found = [word in known for text, known in zip(pages, recognized, strict=True) for word in set(words(text))]
    return {"scanned words": 100 * statistics.mean(is_found), "scanned page": seconds}


def large_texts(paragraphs: list[str], separator: str) -> list[str]:
    """Each passage consists of random sentences."""
    parts = [part for paragraph in paragraphs for part in paragraph.split(separator)]
    return [separator.join(RANDOM.sample(parts, 40)).encode()[:PASSAGE_BYTES].decode(errors="ignore") for _ in range(PASSAGES)]


def upload(node: Node, texts: list[str]) -> Member:
    """Returns a member who owns every hundredth file."""
    member, client = Member(node, "ana"), node.s3()

    def put(number: int) -> None:
        key = f"{'others' if number % 100 else 'ana'}/{number}.txt"
        client.put_object(Bucket="home", Key=key, Body="\n\n".join(texts[number * PER_OBJECT : (number + 1) * PER_OBJECT]))

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(put, range(PASSAGES // PER_OBJECT)))
    return member


def unspaced() -> Figures:
    paragraphs, questions = xquad("th")
    with started() as node:
        upload(node, large_texts(paragraphs, " "))
        node.run("index", "add", "home", "--wait", limit=TIMEOUT)
        return {"Thai p95": milliseconds(lambda text: found(node, text), sample(questions))[1]}


def searchable_seconds(node: Node, word: str) -> float:
    client, start = node.s3(), time.monotonic()
    client.put_object(Bucket="home", Key="others/note.txt", Body=word)
    while not found(node, word):
        time.sleep(0.02)
    return time.monotonic() - start


def scale() -> Figures:
    paragraphs, questions = xquad("en")
    texts, timed = large_texts(paragraphs, ". "), sample(questions)
    pool = [round(RANDOM.gauss(0, 1), 2) for _ in range(1 << 20)]

    def embed(_model: str, text: str) -> list[float]:
        start = random.Random(text).randrange(len(pool) - 384)
        return pool[start : start + 384]

    with started() as node, mock_models(embed) as server:
        member = upload(node, texts)
        samples, done = [memory_mib(node.process.pid, "VmRSS")], threading.Event()

        def measure() -> None:
            while not done.wait(0.05):
                samples.append(memory_mib(node.process.pid, "VmRSS"))

        threading.Thread(target=measure, daemon=True).start()
        began = time.monotonic()
        node.run("index", "add", "home")
        figures = {"passages": settle(node, TIMEOUT)["home"]["passages"], "indexing": time.monotonic() - began}
        figures["words median"], figures["words p95"] = milliseconds(lambda text: found(node, text), timed)
        figures["member p95"] = milliseconds(lambda text: found(node, text, member.key), timed)[1]
        figures["searchable"] = max(searchable_seconds(node, f"fresh{number}") for number in range(10))
        node.run("model", "add", "random", "--endpoint", server.url, "--purpose", "embedding")
        node.run("index", "add", "home", "--model", "random", "--wait", limit=TIMEOUT)
        figures["both median"], figures["both p95"] = milliseconds(lambda text: found(node, text), timed)
        figures["member both p95"] = milliseconds(lambda text: found(node, text, member.key), timed)[1]
        done.set()
        figures["memory"] = max(samples) - samples[0]
        figures["disk"] = sum(path.stat().st_size for path in Path(node.data).glob("search/*")) / PASSAGES / PASSAGE_BYTES
    figures["peer median"], figures["peer p95"] = milliseconds(peer(texts, "en"), timed[:40])
    return figures


if __name__ == "__main__":
    results: Figures = {}
    for language in [*STEMMERS, "th", "zh"]:
        results |= quality(language)
        print(results, file=sys.stderr)
    for part in (scans, scale, unspaced):
        results |= part()
        print(results, file=sys.stderr)
    print(json.dumps(results))
