"""Document filters and sorting give MongoDB's results, whichever indexes exist."""

import json
import random

import pymongo
import pytest
from models import new_database, shared_node  # noqa: F401
from servers import free_port, running

NAMES = ["0", "a", "b"]
SCALARS = [None, True, False, 0, 1, 1.0, 2, -1.5, 0.1, 2**53 + 1, float(2**53), "", "x", "x\0y", "[1]", "{", "é"]
PATHS = ["a", "b", "a.a", "a.b", "a.0", "a.1", "a.0.b", "a.b.0", "a.b.a"]
# Each is a copy of the collection. The last has indexes as earlier releases stored them.
COLLECTIONS = ["plain", "indexed", "compound", "earlier"]


@pytest.fixture(scope="module")
def mongo(tmp_path_factory):
    port = free_port()
    data = tmp_path_factory.mktemp("mongodb")
    options = ["--bind_ip", "127.0.0.1", "--port", str(port), "--nounixsocket", "--dbpath", data, "--logpath", data / "log"]
    with running(["mongod", *options], port), pymongo.MongoClient("127.0.0.1", port) as client:
        yield client.test.documents


def random_value(rng, shapes, depth=0):
    """Members are in sorted order, as Stead stores them, because MongoDB compares that order too."""
    shape = rng.choice(shapes if depth < 3 else "s")
    if shape == "a":
        return [random_value(rng, shapes, depth + 1) for _ in range(rng.randrange(4))]
    if shape == "o":
        return {name: random_value(rng, shapes, depth + 1) for name in NAMES if rng.random() < 0.55}
    return rng.choice(SCALARS)


def random_operators(rng, depth):
    def value():
        return random_value(rng, "ssssssao", 2)

    choices = {
        **dict.fromkeys(["$eq", "$ne"], value),
        **dict.fromkeys(["$gt", "$gte", "$lt", "$lte"], lambda: rng.choice(SCALARS)),
        **dict.fromkeys(["$in", "$nin", "$all"], lambda: [value() for _ in range(rng.randrange(4))]),
        "$exists": lambda: rng.random() < 0.5,
        "$size": lambda: rng.randrange(3),
    }
    if depth < 2:
        choices["$not"] = lambda: random_operators(rng, depth + 1)
        choices["$elemMatch"] = lambda: rng.choice([random_operators, random_filter])(rng, depth + 1)
    return {name: choices[name]() for name in rng.sample(sorted(choices), rng.choice([1, 1, 1, 2]))}


def random_filter(rng, depth=0):
    if depth < 2 and rng.random() < 0.2:
        return {rng.choice(["$and", "$or", "$nor"]): [random_filter(rng, depth + 1) for _ in range(2)]}
    return {
        path: random_operators(rng, depth) if rng.random() < 0.7 else random_value(rng, "ssssao", 2)
        for path in rng.sample(PATHS, rng.choice([1, 1, 1, 2]))
    }


def drop_exception_lists(db, collection):
    query = "select name from sqlite_schema where tbl_name = $1 and name like '% exceptions %'"
    db.transaction(*[{"op": "sql", "sql": f'drop index "{name}"'} for [name] in db.sql(query, f"stead_docs_{collection}")])


def in_each(db, op, **arguments):
    return db.transaction(*[{"op": op, "collection": name, **arguments} for name in COLLECTIONS])


def ids(documents):
    return [document["_id"] for document in documents]


# Without arrays, the planner relies on the indexes alone.
@pytest.mark.parametrize("shapes", ["s", "soo", "sao", "saao"])
def test_random_operations(db, mongo, shapes):
    rng = random.Random(shapes)
    documents = [
        {"_id": f"{number:02}", **{name: random_value(rng, shapes) for name in "ab" if rng.random() < 0.9}}
        for number in range(60)
    ]

    def fill():
        mongo.delete_many({})
        mongo.insert_many(documents)
        in_each(db, "doc.put", documents=documents)

    fill()
    for path in PATHS:
        for name, paths in [("indexed", [path]), ("compound", ["b", path]), ("earlier", [path])]:
            db.run("doc.index", collection=name, paths=paths)
    drop_exception_lists(db, "earlier")

    for step in range(120):
        query = random_filter(rng)
        expected = sorted(ids(mongo.find(query)))
        for found in in_each(db, "doc.find", filter=query):
            assert ids(found) == expected, (query, [each for each in documents if (each["_id"] in expected) != (each["_id"] in ids(found))])

        if step % 10 == 0:
            assert in_each(db, "doc.count", filter=query) == [len(expected)] * len(COLLECTIONS)
            patched = mongo.update_many(query, {"$set": {"b": step}}).matched_count
            assert in_each(db, "doc.patch", filter=query, patch={"b": step}) == [{"patched": patched}] * len(COLLECTIONS)

            query = random_filter(rng)
            deleted = mongo.delete_many(query).deleted_count
            assert in_each(db, "doc.delete", filter=query) == [{"deleted": deleted}] * len(COLLECTIONS), query
            assert in_each(db, "doc.find") == [list(mongo.find().sort("_id"))] * len(COLLECTIONS)
            fill()

    for path in PATHS:
        # MongoDB refuses to sort where a number is both a position and a member's name.
        ambiguous = [each["_id"] for each in documents if "0" in path and '"0"' in json.dumps(each) and "[" in json.dumps(each)]
        query = {"_id": {"$nin": ambiguous}}
        for sign, direction in [("", 1), ("-", -1)]:
            expected = ids(mongo.find(query).sort([(path, direction), ("_id", 1)]))
            for found in in_each(db, "doc.find", filter=query, sort=[sign + path]):
                assert ids(found) == expected, (sign + path, found)


@pytest.mark.parametrize("is_earlier", [False, True])
@pytest.mark.parametrize("has_array", [False, True])
def test_indexes_serve_scalar_queries(db, is_earlier, has_array):
    documents = [{"n": number, "p": {"s": str(number)}} for number in range(50)]
    db.run("doc.put", collection="c", documents=documents + [{"n": [7], "p": [{"s": "7"}]}] * has_array)
    for path in ["n", "p.s"]:
        db.run("doc.index", collection="c", paths=[path])
    if is_earlier:
        drop_exception_lists(db, "c")

    for query in [{"n": 7}, {"n": {"$gt": 6, "$lt": 7.5}}, {"p.s": {"$in": ["7", "x"]}}, {"$or": [{"n": 7}, {"p.s": "7"}]}]:
        assert db.run("doc.count", collection="c", filter=query) == 1 + has_array
        plan = db.run("doc.find", collection="c", filter=query, explain=True)
        assert not [step for step in plan if step.startswith("SCAN")], (query, plan)
    if not has_array:
        assert "USING INDEX stead_docs_c(n)" in db.run("doc.find", collection="c", sort=["-n"], explain=True)[0]
