"""Seeded command sequences and scripts must get the same replies from Stead as from Valkey."""

import itertools
import random
import re

import pytest
from resp import (  # noqa: F401
    SETTINGS,
    Client,
    Error,
    client,
    connect,
    content,
    fields,
    items,
    node,
    stream_details,
    valkey,
)

# `<x>` is a random value from VALUES, `[x]` is optional, `{x}` repeats, and `a|b` is a choice.
COMMANDS = """
get <s>; set <s> <v> [nx|xx] [get] [keepttl]; set <k> <v> exat <t>; setnx <s> <v>; getset <s> <v>; getdel <s>
getex <s> [persist]; getex <s> exat <t>; mget {<k>}; mset {<s> <v>}; msetnx {<s> <v>}; append <s> <v>; strlen <s>
getrange <s> <i> <i>; setrange <s> <n> <v>; incr|decr <s>; incrby|decrby <s> <i>; incrbyfloat f1 0.1|0.2|-2.5|3|x
del|unlink <k>; exists|touch {<k>}; type <k>; rename|renamenx <k> <k>; keys <g>; dbsize; persist <k>
expireat <k> <t> [nx|xx|gt|lt]; expiretime|pexpiretime <k>; echo <v>; ping; nosuchcommand; get; hset <h> <m>
hset|hmset <h> {<m> <v>}; hsetnx <h> <m> <v>; hget|hexists|hstrlen <h> <m>; hmget|hdel <h> {<m>}
hgetall|hkeys|hvals|hlen <h>; hincrby <h> <m> <i>; hincrbyfloat f2 <m> 0.5|-0.25|7; hscan <h> 0 [match <g>] count 99
lpush|rpush <l> {<m>}; lpush|rpush <l> {<m>} {<m>}; lpushx|rpushx <l> <m>; lpop|rpop <l> [<n>]; llen <l>
lrange <l> <i> <i>; lrange <l> 0 -1; ltrim <l> <i> <i>; lindex <l> <i>; lset <l> <i> <m>; lrem <l> <i> <m>
linsert <l> before|after <m> <m>; lpos <l> <m> [rank <i>] [count <n>] [maxlen <n>]; rpoplpush <l> <l>
lmove <l> <l> left|right left|right; lmpop 2 <l> <l> left|right [count <n>]; blpop|brpop <l> <l> 0.001
sadd <e> {<m>}; sadd <e> {<m>} {<m>}; srem|smismember <e> {<m>}; sismember <e> <m>; smembers|scard <e>
smove <e> <e> <m>; sunion|sinter|sdiff {<e>}; sunionstore|sinterstore|sdiffstore <e> {<e>}
sintercard 2 <e> <e> [limit <n>]; srandmember <e> 99; spop <e> 0|99
zadd <z> {<f> <m>} {<f> <m>}; zadd <z> [nx|xx] [gt|lt] [ch] [incr] <f> <m>; zincrby <z> <f> <m>; zrem|zmscore <z> {<m>}
zscore <z> <m>; zcard <z>; zrank|zrevrank <z> <m> [withscore]; zcount|zremrangebyscore <z> <b> <b>
zrange <z> <i> <i> [rev] [withscores]; zrevrange <z> <i> <i> [withscores]; zremrangebyrank <z> <i> <i>
zrange <z> <b> <b> byscore [rev] [limit <n> <i>] [withscores]; zrange <z> 0 -1 withscores
zrangebyscore|zrevrangebyscore <z> <b> <b> [withscores] [limit <n> <i>]; zrangestore <z> <z> <i> <i> [rev]
zpopmin|zpopmax <z> [<n>]; zmpop 2 <z> <z> min|max [count <n>]; bzpopmin|bzpopmax <z> 0.001
zunion|zinter 2 <z> <z> [weights <i> <i>] [aggregate sum|min|max] [withscores]; zdiff 2 <z> <e> [withscores]
zunionstore|zinterstore|zdiffstore <z> 2 <z> <e>; zintercard 2 <z> <z>
zadd lex {0 <m>}; zlexcount|zremrangebylex lex <a> <a>; zrangebylex|zrevrangebylex lex <a> <a> [limit <i> <i>]
xadd <x> [nomkstream] [maxlen 9] <next> {<m> <v>}; xadd <x> <next> <m> <v>; xadd <x> <d> <m> <v>; xlen <x>
xrange|xrevrange <x> <r> <r> [count <n>]; xdel <x> {<d>}; xtrim <x> maxlen 4|6; xtrim <x> minid <d>
xread [count <n>] streams <x> <x> <d> 0|$; xgroup create <x> <c> 0|$ [mkstream]; xgroup setid <x> <c> <d>
xgroup createconsumer|delconsumer <x> <c> <c>; xreadgroup group <c> <c> [count <n>] [noack] streams <x> >
xreadgroup group <c> <c> streams <x> >|0; xack <x> <c> {<d>}; xpending <x> <c> [- + 9 <c>]; xpending <x> <c> <r> <r> <n>
xclaim <x> <c> <c> 0 {<d>} [justid]; xautoclaim <x> <c> <c> 0 0 [count 2] [justid]; xinfo groups <x>
xsetid <x> <d>|<next> [entriesadded 3|99] [maxdeletedid <d>]; xinfo stream <x>; xinfo stream <x> full [count <n>]
copy <k> <k> [replace]; copy <x> <x> replace; substr <s> <i> <i>; object refcount <k>; restore <k> 0 <v> [replace]
lcs <bits> <bits> [len]; lcs <bits> <bits> idx [minmatchlen <i>] [withmatchlen]; set <bits> <text>
setbit <bits> <offset> 0|1|1|2; getbit <bits> <offset>; get <bits>; bitop not <bits> <bits>
bitcount <bits>; bitcount <bits> <index> <index> [bit|byte]; bitop and|or|xor|not <bits> {<bits>}
bitpos <bits> 0|1 [<index>]; bitpos <bits> 0|1 <index> <index> [bit|byte]
bitfield <bits> {[overflow wrap|sat|fail] set|incrby <type> <field> <amount>} [get <type> <field>]
bitfield|bitfield_ro <bits> {get <type> <field>}; bitfield_ro <bits> set u8 0 1
pfadd <hll> {<any>} {<any>}; pfadd <hll> [<m>]; pfcount {<hll>} [h1|s1]; pfmerge <hll> [{<hll>}]
sort|sort_ro <l> [limit <i> <i>] [asc|desc] alpha; sort <e> alpha [desc] store <l>; sort <z> alpha [limit <n> <n>]
sort|sort_ro <sort> [by w*|o*->f] [limit <i> <i>] [get #] [get w*] [get o*->f] [get none] [desc]
sort sort1|sort3 by nosort [limit <n> <i>] [desc]; sort <sort> [by w*] [get w*] store l1; sort <sort> by w* alpha get w*
geoadd <geo> [nx|xx] [ch] {<lon> <lat> <m>}; geopos|geohash <geo> {<m>}; geodist <geo> <m> <m> [<unit>]
geosearch <geo> fromlonlat <lon> <lat> byradius <far> <unit> asc|desc [count <n>] [withcoord] [withdist] [withhash]
geosearch <geo> frommember <m> bybox <far> <far> <unit> asc|desc [withdist]; geosearch <geo> frommember <m> asc count 1
georadius|georadius_ro <geo> <lon> <lat> <far> <unit> count <n> [desc] [withdist]; zrange <geo> 0 -1 withscores
georadiusbymember|georadiusbymember_ro <geo> <m> <far> <unit> asc [withcoord]
geosearchstore <geo> <geo> fromlonlat <lon> <lat> bybox <far> <far> km [count 5]
geosearchstore z1 <geo> frommember <m> byradius <far> <unit> storedist; georadius <geo> <lon> <lat> <far> mi store|storedist z2
"""
TEMPLATES = [
    template.strip() for template in re.split("[;\n]", COMMANDS) if template.strip()
]
KEYS = {kind: [f"{kind}1", f"{kind}2"] for kind in "shlezx"}
ALL_KEYS = list(itertools.chain(*KEYS.values()))
# These hold only values of their own format, whose bytes may differ between the servers.
KEYS |= {kind: [f"{kind}1", f"{kind}2"] for kind in ["bits", "hll", "geo"]} | {
    "sort": ["sort1", "sort2", "sort3"]
}
VALUES = {
    **{kind: keys * 25 + ALL_KEYS[::4] for kind, keys in KEYS.items()},
    **{kind: KEYS[kind] for kind in ["hll", "geo", "sort"]},
    "k": ALL_KEYS,
    "text": [
        "",
        "ohmytext",
        "mynewtext",
        "abababba",
        "babbaab",
        b"\xff\xff\xf0",
        b"\xff\xff",
        b"\0\0\1",
    ],
    "offset": [*range(40), 1000, -1, 2**32, "x"],
    "index": [*range(-30, 30), *range(-4, 4), *range(-4, 4), 999, -999],
    "type": ["u1", "u4", "u8", "u63", "i1", "i5", "i8", "i32", "i64"] * 3
    + ["u64", "i0"],
    "field": [0, 0, 3, 7, 8, 61, "#0", "#1", "#3"],
    "amount": [0, 1, -1, 7, 127, 128, -129, 255, 2**31, 2**62, -(2**62)],
    "any": range(10_000),
    "w": [*range(8)],
    "unit": ["m", "km", "km", "mi", "mi", "FT"],
    "far": [0, 50, 200, 1000, 3000],
    "c": ["one", "one", "two"],
    "v": ["", "1", "-7", "007", "text", "a\r\n\0é", str(2**63 - 1)],
    "m": ["", "a", "b", "c", "d", "aa", "é", "1"],
    "i": [*range(-5, 6)] * 3 + [99, -99, "x"],
    "n": [0, 1, 1, 2, 3, 5],
    "t": [1, 4_000_000_000, 4_000_000_001, 4_100_000_000],
    "f": [0, 1, 1, 2, -3, 1.5, 0.1, 1e30, "inf", "-inf"] * 2 + ["nan"],
    "b": ["-inf", "+inf"] * 4 + [0, 1, 2, "(1", "(2", "(inf", "(-inf"],
    "a": ["-", "+", "[a", "(a", "[c", "(c", "[", "a"],
    "g": ["*", "?1", "[a-h]*", "[^s]2", "*a", "\\a"],
}
UNORDERED = {"keys", "smembers", "sunion", "sinter", "sdiff", "spop", "srandmember"}


# Each round starts with these, so that most of its commands find data.
SETUP = {
    "s": "set <s> <v>",
    "h": "hset <h> <m> <v>",
    "l": "rpush <l> {<m>} {<m>}",
    "e": "sadd <e> {<m>}",
    "z": "zadd <z> {<f> <m>}; zadd lex {0 <m>}; sadd <e> <m>",
    "x": "xadd <x> <next> <m> <v>; xgroup create <x> <c> 0; xreadgroup group <c> <c> count 2 streams <x> >",
    "bits": "set <bits> <text>; setbit <bits> <offset> 1",
    "hll": "pfadd <hll> {<any>}",
    "sort": "rpush sort1 {<w>}; sadd sort2 <w>; zadd sort3 <f> <w>; set w0|w1|w2|w5|w7 <i>; hset o1|o2|o3|o5 f <i>",
    "geo": "geoadd <geo> {<lon> <lat> <m>}",
}


def generate(seed):
    """Yields rounds of commands, transactions and scripts. A round concentrates on one type."""
    rng, clock = random.Random(seed), [1]

    def value(word):
        clock[0] += word == "<next>"
        recent = f"{max(clock[0] - rng.randrange(12), 1)}{rng.choice(['', '-0', '-0', '-1'])}"
        special = {
            "<next>": [f"{clock[0]}-0", f"{clock[0]}-*"],
            "<d>": [recent],
            "<r>": ["-", "+", recent, f"({recent}"],
            # Both sides of the antimeridian.
            "<lon>": [rng.uniform(172, 180), rng.uniform(-180, -172)],
            "<lat>": [rng.uniform(50, 60)] * 30 + [86],
        }
        if "|" in word:
            return value(rng.choice(word.split("|")))
        return rng.choice(
            special.get(word) or (VALUES[word[1:-1]] if word[0] == "<" else [word])
        )

    def command(template):
        text = re.sub(r"\[(.*?)\]", lambda found: rng.choice(["", found[1]]), template)
        text = re.sub(
            r"\{(.*?)\}", lambda found: f" {found[1]}" * rng.randint(1, 3), text
        )
        return [value(word) for word in text.split()]

    for kind, setup in itertools.cycle(SETUP.items()):
        related = [
            template
            for template in TEMPLATES
            if f"<{kind}>" in template or (kind == "z" and " lex " in template)
        ]
        pipeline = [["del", *KEYS[kind]], *map(command, setup.split(";") * 6)]
        for _ in range(20):
            templates = [
                rng.choice(choices)
                for choices in [setup.split(";"), related, related, related, TEMPLATES]
            ]
            commands = list(map(command, templates))
            if rng.random() < 0.8 or any(
                words[0] in {*UNORDERED, "xpending", "xinfo", "echo"}
                for words in commands
            ):
                pipeline += commands
            elif rng.random() < 0.8:
                pipeline += [["multi"], *commands, ["exec"]]
            else:
                pipeline += [
                    ["eval", "return redis.pcall(unpack(ARGV))", 0, *words]
                    for words in commands
                ]
        yield pipeline


def normalize(reply, name=None):
    """Drops what may differ: error texts, the order of sets, idle times, estimated lags and the sign of zero."""
    if reply in [b"-0", (",", "-0")]:
        return b"0" if reply == b"-0" else (",", "0")
    # Valkey's conversion of 2^63 from Lua depends on the processor.
    if reply == -(2**63):
        return 2**63 - 1
    if isinstance(reply, Error):
        return Error(reply.split()[0])
    if isinstance(reply, tuple) and isinstance(reply[1], list):
        return reply[0], normalize(reply[1], name)
    if not isinstance(reply, list):
        return reply
    if name == "xpending" and all(isinstance(row, list) for row in reply):
        return [row[:2] + row[3:] for row in reply]
    if name == "xinfo" and b"length" in reply:
        details = stream_details(reply, [b"seen-time", b"active-time"])
        for group in details[b"groups"] if b"entries" in details else []:
            for owner in [group, *group[b"consumers"]]:
                owner[b"pending"] = [[*row[:-2], row[-1]] for row in owner[b"pending"]]
        return details
    if name == "xinfo":
        return [(row if isinstance(row, list) else row[1])[:8] for row in reply]
    return sorted(reply) if name in UNORDERED else [normalize(item) for item in reply]


def compare(ours, theirs, commands):
    for words, actual, expected in zip(
        commands, ours.pipeline(commands), theirs.pipeline(commands), strict=True
    ):
        assert normalize(actual, words[0]) == normalize(expected, words[0]), (
            f"{words}: {actual} != {expected}"
        )


def exchange(ours, theirs, key):
    """Each server continues with the other's DUMP of the key."""
    before = [content(server, key) for server in [ours, theirs]]
    payloads = [server("DUMP", key) for server in [ours, theirs]]
    for server, payload, expected in zip([theirs, ours], payloads, before, strict=True):
        if payload is not None:
            assert (
                server(
                    "RESTORE", key, max(expected[1], 0), payload, "REPLACE", "ABSTTL"
                )
                == "OK"
            )
        assert normalize(list(content(server, key))) == normalize(list(expected))


@pytest.mark.parametrize(
    "seed",
    [2, 3, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(4, 24))],
)
def test_random_commands(client, valkey, seed):  # noqa: F811
    assert not any(
        isinstance(server("HELLO", 2 + seed % 2), Error) for server in [client, valkey]
    )
    for commands in itertools.islice(generate(seed), 40):
        compare(client, valkey, commands)
        for key in commands[0][1:]:
            exchange(client, valkey, key)


SCRIPTS = r"""
return {1, 2.9, "x", true, false, {KEYS[1], ARGV[1]}, nil, 5}
return {redis.status_reply("FINE"), redis.error_reply("CUSTOM text"), redis.call("set", "k", 1.5), redis.call("get", "k")}
return {redis.call("get", "missing"), redis.pcall("incr", "k"), redis.call("zadd", "z", 2^52 + 1, "a"), redis.call("zscore", "z", "a")}
return redis.call("lpush", "k", "x")
return {pcall(function() return 1, 2 end)}
return {type(select(2, pcall(redis.call, "incr", "k"))), xpcall(function() error("x") end, function() return "handled" end)}
return undefined_variable
global = 1
return (
return redis.sha1hex("text")
redis.call("geoadd", "g", 1, 2, "a") return redis.call("geopos", "g", "a", "b")
return redis.call("fcall", "f", 0)
return redis.call("config", "set", "maxmemory", 1)
return cjson.encode({1, "a/\"\n\1é", 0.1, 1e15, 1 / 3, 1700000000000, {}, {x = cjson.null}, {[3] = true}, {[0] = false}})
local v = cjson.decode('{"a": [1, null, "\\u00e9"], "b": 2.5}') return {v.a[1], v.a[2] == cjson.null, v.a[3], tostring(v.b)}
return cjson.decode("{")
return cmsgpack.pack({1, -200, 2^40, 0.5, 0.1, true, {}, {a = "b"}, ("x"):rep(40), ("y"):rep(300)}, "\255")
local a, b = cmsgpack.unpack(cmsgpack.pack({k = {1, 2^40, "\255"}}, 7)) return {a.k, b}
return {bit.band(12, 10, 8), bit.bor(1, 2), bit.bxor(5, 1), bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-16, 2), bit.bnot(0)}
return {("a.b"):find(".", 1, true), ("key:12"):match("(%a+):(%d+)")}
return {{("abc"):gsub("", "-")}, {("a b"):gsub("(%w)", "<%1%0%%>")}, {("aaa"):gsub("^a", "b")}, {("abc"):gsub("%w*", "x")}}
return {{("a b c"):gsub("%w", {a = 1, b = false})}, {("a b c"):gsub("%w", string.upper, 2)}, {string.gsub(123, "()2", "%1")}}
local all = {} for k, v in ("a=1, b=, ^"):gmatch("(%w)=(%d*)") do table.insert(all, k .. v) end for w in ("ab"):gmatch("a*") do all[#all + 1] = w end return all
local t = {3, 1, 2} table.sort(t) table.insert(t, 1, 9) table.remove(t) table.remove(t, 2) table.remove({}) return {unpack(t)}
"""


def test_scripts(client, valkey):  # noqa: F811
    compare(
        client,
        valkey,
        [
            ["eval", script, 1, "key", "argument"]
            for script in SCRIPTS.strip().splitlines()
        ],
    )


LIBRARY = """#!lua name=counters
local function add(keys, arguments) return redis.call("incrby", keys[1], arguments[1]) end
redis.register_function("add", add)
redis.register_function{function_name = "peek", callback = function(keys) return redis.call("get", keys[1]) end,
  flags = {"no-writes", "allow-stale"}, description = "Reads a counter"}
"""
INVALID_LIBRARIES = [
    "return 1",
    "#!lua name=x",
    "#!lua\nredis.register_function('f', function() end)",
    "#!python name=x\nredis.register_function('f', function() end)",
    "#!lua name=a-b\nredis.register_function('f', function() end)",
    "#!lua name=x other=y\nredis.register_function('f', function() end)",
    *(
        f"#!lua name=x\n{code}"
        for code in [
            "local nothing",
            "redis.register_function(",
            "redis.register_function('add', function() end)",
            "redis.register_function('a b', function() end)",
            "redis.register_function('f', 1)",
            "redis.register_function('f', function() end) redis.register_function('f', function() end)",
            "redis.register_function{function_name = 'f'}",
            "redis.register_function{function_name = 'f', callback = function() end, flags = {'fast'}}",
            "redis.register_function{function_name = 'f', callback = function() end, other = 1}",
            "redis.register_function('f', function() end) redis.call('set', 'k', 1)",
            "redis.register_function('f', function() end) global = 1",
        ]
    ),
]


@pytest.mark.parametrize("protocol", [2, 3])
def test_functions(client, valkey, protocol):  # noqa: F811
    def listing(server, *options):
        libraries = [
            fields(library) for library in server("function", "list", *options)
        ]
        return [
            library | {b"functions": sorted(library[b"functions"], key=str)}
            for library in libraries
        ]

    for server in [client, valkey]:
        server("hello", protocol)
    load = [
        ["function", "load", source]
        for source in [LIBRARY, LIBRARY, *INVALID_LIBRARIES]
    ]
    calls = """function stats; fcall add 1 n 5; fcall ADD 1 n 2; fcall_ro peek 1 n; fcall peek 1 n; fcall_ro add 1 n 1
        fcall add 2 n; fcall add -1; fcall add 1 n x; fcall missing 0; flushall; fcall add 1 n 1; function kill"""
    calls = [call.split() for call in re.split("[;\n]", calls)]
    scripts = [
        [name, f"#!lua{options}\nreturn redis.call('get', 'n')", 0]
        for name in ["eval", "eval_ro"]
        for options in [
            "",
            " flags=no-writes,allow-oom",
            " flags=fast",
            " name=x",
            "jit",
        ]
    ]
    compare(
        client,
        valkey,
        [
            ["function", "flush"],
            *load,
            ["function", "load", "replace", LIBRARY],
            *calls,
            *scripts,
        ],
    )
    for options in [[], ["withcode"], ["libraryname", "COUNT*"], ["libraryname", "x"]]:
        assert listing(client, *options) == listing(valkey, *options)
    for payload in [server("function", "dump") for server in [client, valkey]]:
        restore = ["function", "restore", payload]
        removal = [["function", "delete", "counters"]] * 2
        policies = [
            [*restore, policy] for policy in ["append", "replace", "flush", "other"]
        ]
        compare(
            client,
            valkey,
            [
                *removal,
                *calls,
                restore,
                *policies,
                ["function", "restore", payload[1:]],
                *calls,
            ],
        )


def test_encodings(client, valkey):  # noqa: F811
    values = [
        [7],
        ["text"],
        ["x" * 200],
        range(100),
        range(600),
        [f"{n:0200}" for n in range(200)],
    ]
    for number, elements in enumerate(values):
        pairs = [word for item in elements for word in [1, item]]
        writes = [
            ["set", elements[0]],
            ["rpush", *elements],
            ["sadd", *elements],
            ["hset", *pairs[::-1]],
            ["zadd", *pairs],
        ]
        for name, *arguments in writes:
            key = f"{name}{number}"
            compare(
                client, valkey, [[name, key, *arguments], ["object", "encoding", key]]
            )


@pytest.mark.parametrize("protocol", [2, 3])
def test_subscriptions(client, valkey, protocol):  # noqa: F811
    def transcript(server):
        server("HELLO", protocol)
        server.send(
            ["unsubscribe"],
            ["subscribe", "a", "b"],
            ["psubscribe", "c*"],
            ["ping"],
            ["get", "k"],
        )
        server.send(
            ["unsubscribe", "b", "x"], ["punsubscribe"], ["unsubscribe"], ["ping"]
        )
        return [normalize(server.read()) for _ in range(11)]

    assert transcript(client) == transcript(valkey)


# Few keys and databases, so that the connections often meet.
SHARED = {"<k>": ["a", "b", "c"], "<d>": [0, 1, 2], "<c>": ["a1", "a2", "b1"], "<p>": ["a*", "b?"]}
READS = "get <k>; exists <k> <k>; type <k>; dbsize; pexpiretime <k>"
WRITES = """set <k> 1; set <k> 1 nx; set <k> 2 xx; mset <k> 1 <k> 1; del <k>; del <k> <k>; getdel <k>; incr <k>; flushdb
    rpush <k> x; lpop <k>; sadd <k> x; srem <k> x; hset <k> f 1; zadd <k> xx 1 x; sinterstore <k> <k>; copy <k> <k>
    rename <k> <k>; renamenx <k> <k>; pexpireat <k> 1; pexpireat <k> 4000000000000; persist <k>"""
ACROSS = "select <d>; move <k> <d>; copy <k> <k> db <d>; copy <k> <k> db <d> replace; flushall; publish <c> plain"
# In a cluster, these count the subscribers of one node.
ON_ONE_NODE = "pubsub channels; pubsub numsub <c> <c>; pubsub numpat; eval return(redis.call('publish',ARGV[1],'script')) 0 <c>"
SUBSCRIPTIONS = "subscribe <c>; subscribe <c>; psubscribe <p>; unsubscribe <c>; punsubscribe <p>; select <d>"


def pick(rng, templates):
    template = rng.choice(re.split("[;\n]", templates))
    return [rng.choice(SHARED.get(word, [word])) for word in template.split()]


def session(rng, is_cluster):
    """Yields the commands of one connection without end."""
    local = "" if is_cluster else f";{ON_ONE_NODE}"
    while True:
        kind = rng.randrange(4)
        if kind == 0:
            yield pick(rng, f"{WRITES};{READS}")
        elif kind == 1:
            yield pick(rng, ACROSS + local)
        elif kind == 2:
            key = rng.choice(SHARED["<k>"])
            yield ["set", key, "held", *rng.choice([[], ["nx"]])]
            yield pick(rng, f"del {key}; rename {key} <k>; move {key} <d>; pexpireat {key} 1; flushdb")
        else:
            yield pick(rng, "watch <k>; watch <k> <k>")
            # A transaction that watches another database may only read.
            leaves = rng.random() < 0.3
            if leaves:
                yield pick(rng, "select <d>")
            yield pick(rng, f"{READS}; watch <k>; unwatch")
            yield ["multi"]
            allowed = READS if leaves else WRITES + local
            for _ in range(rng.randrange(4)):
                yield pick(rng, f"{allowed}; publish <c> queued; publish <c> queued")
            yield ["discard" if rng.random() < 0.1 else "exec"]


def received(subscriber):
    """The messages that precede the reply to a PING."""
    subscriber.send(["ping"])
    return list(itertools.takewhile(lambda reply: reply not in ["PONG", [b"pong", b""]], iter(subscriber.read, ...)))


def unordered(reply):
    """Sorts the result of PUBSUB CHANNELS, which is the only list of strings here."""
    if not isinstance(reply, list):
        return normalize(reply)
    return sorted(reply) if all(isinstance(item, bytes) for item in reply) else list(map(unordered, reply))


def key_counts(server):
    return re.findall(rb"db\d+:keys=\d+,expires=\d+", server("info", "keyspace"))


def interleave(nodes, valkey, seed, steps):  # noqa: F811
    """Runs three sessions and two subscribers in one random order on both servers."""
    rng = random.Random(seed)
    port = valkey.socket.getpeername()[1]
    pairs = [(connect(nodes[number % len(nodes)], nodes[0].ready), Client(port)) for number in range(5)]
    sessions = [(pair, session(rng, len(nodes) > 1)) for pair in pairs[:3]]
    subscribers = pairs[3:]
    history = []
    outcomes = set()

    def run(pair, words):
        history.append((pairs.index(pair), words))
        actual, expected = (unordered(server(*words)) for server in pair)
        assert actual == expected, history[-40:]
        return actual

    run(pairs[0], ["flushall"])
    assert [server("hello", 3)[0] for server in subscribers[0]] == ["%", "%"]
    for _ in range(steps):
        if rng.random() < 0.05:
            run(rng.choice(subscribers), pick(rng, SUBSCRIPTIONS))
        pair, commands = rng.choice(sessions)
        words = next(commands)
        reply = run(pair, words)

        if words[0] == "exec":
            outcomes.add("committed" if isinstance(reply, list) else "aborted")
        if words[0] in ["exec", "eval", "publish"]:
            for ours, theirs in subscribers:
                messages = received(ours)
                assert messages == received(theirs), history[-40:]
                outcomes.update(items(message)[0] for message in messages)

    assert outcomes == {"committed", "aborted", b"message", b"pmessage"}
    assert key_counts(connect(nodes[0])) == key_counts(valkey)
    for database in SHARED["<d>"]:
        ours = connect(nodes[-1], nodes[0].ready, database)
        valkey("select", database)
        assert [content(ours, key) for key in SHARED["<k>"]] == [content(valkey, key) for key in SHARED["<k>"]]
    for server in itertools.chain(*pairs):
        # RESET ends the subscriptions before the next test starts.
        assert server("reset") == "RESET"
        server.close()


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(3, 13))])
def test_connections_in_several_databases(node, valkey, seed):  # noqa: F811
    interleave([node], valkey, seed, 1500)


def test_connections_to_several_nodes(cluster, valkey):  # noqa: F811
    cluster.settings = SETTINGS
    interleave(cluster.of(3).nodes, valkey, 1, 700)
