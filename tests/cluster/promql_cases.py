"""Samples and queries for the comparison with Prometheus."""

import itertools
import math
import random

from prometheus import STALE

# The samples cross the end of a leap day. Prometheus accepts at most an hour of them in any order.
START = 1709249400
END = START + 3000


def samples():
    rng = random.Random(39)

    def times(interval=15):
        """Half of the scrapes are exactly on time, so that samples fall on the ends of ranges."""
        return [time + rng.choice([0, rng.randrange(900) / 1000]) for time in range(START, END, interval)]

    def counter(moments):
        total = rng.choice([0, 1000])
        for time in moments:
            total = rng.random() if rng.random() < 0.02 else total + rng.randrange(40)
            yield time, total

    def interrupt(values):
        """Adds a gap with a staleness marker, and one without that is longer than the lookback."""
        values, first, second = (list(values), rng.randrange(5, 70), rng.randrange(100, 160))
        return [*values[:first], (values[first][0], STALE), *values[first + 9 : second], *values[second + 25 :]]

    series = []

    def add(name, values, **labels):
        series.append(({"__name__": name, **labels}, list(values)))

    for job, instance in itertools.product(["api", "db"], ["a:1", "b:2", "ç 3"]):
        target, shape = ({"job": job, "instance": instance}, list if instance == "a:1" else interrupt)
        for code in ["200", "500"]:
            add("requests_total", shape(counter(times())), code=code, **target)
        add("temperature", shape((time, rng.uniform(-40, 60)) for time in times()), **target)
        add("up", ((time, rng.choice([0, 1, 1, 1])) for time in times(60)), **target)
        # An upgrade replaces one series with another.
        moments = times(30)
        add("build_info", [*((time, 1) for time in moments[:50]), (moments[50], STALE)], version="1.9", **target)
        add("build_info", ((time, 1) for time in moments[50:]), version="2.0", **target)
    for job in ["api", "db"]:
        totals, moments = [0] * 100, times(30)
        for bound in ["0.1", "0.5", "1", "1.0", "2.5", "+Inf"]:
            own = itertools.accumulate(rng.randrange(5) for _ in moments)
            totals = [total + count for total, count in zip(totals, own, strict=True)]
            add("latency_bucket", zip(moments, totals, strict=True), job=job, le=bound)
        special = [math.nan, math.inf, -math.inf, STALE, 0, 2.5, -1, *range(1, 12)]
        for instance in ["a:1", "b:2"]:
            add("special", ((time, rng.choice(special)) for time in times(20)), job=job, instance=instance)
    add("sparse", ((time, rng.randrange(9)) for time in times(420)), job="api")
    add("extreme", zip(times(200), itertools.cycle([1e300, -0.0, 5e-324, 1e-7, 1e21]), strict=False), job="api")
    return series


EXACT_MATH = ["abs", "ceil", "floor", "sgn", "sqrt", "round", "deg", "rad", "timestamp"]
ROUNDED_MATH = ["exp", "ln", "log2", "log10", "sin", "cos", "tan", "asin", "acos", "atan", "sinh", "cosh", "tanh"]
ROUNDED_MATH += ["asinh", "acosh", "atanh"]
DATES = ["minute", "hour", "day_of_week", "day_of_month", "day_of_year", "days_in_month", "month", "year"]
RANGES = ["rate", "irate", "increase", "delta", "idelta", "resets", "changes", "deriv"]
RANGES += [f"{name}_over_time" for name in ["sum", "avg", "min", "max", "count", "last", "present", "absent"]]
RANGES += ["stddev_over_time", "stdvar_over_time"]
EXACT_FOLDS, ROUNDED_FOLDS = (["min", "max", "count", "group"], ["sum", "avg", "stddev", "stdvar"])
COMPARISONS = ["==", "!=", "<", "<=", ">", ">="]

VALID = [
    *(f"{name}({input})" for name in EXACT_MATH + ROUNDED_MATH for input in ["temperature / 50", "special"]),
    *(f"{name}({input})" for name in DATES for input in ["", "requests_total * 1e6"]),
    *(f"{name}({input}[2m])" for name in RANGES for input in ["requests_total", "special"]),
    *(f"{name} by (job) ({input})" for name in EXACT_FOLDS + ROUNDED_FOLDS for input in ["temperature", "special"]),
    *(f"special {op} up" for op in ["+", "-", "*", "/", "%", "^", "atan2", "and", "or", "unless", *COMPARISONS]),
    *(f"quantile({q}, special) + quantile_over_time({q}, sum(up)[5m:])" for q in [-1, 0, 0.3, 1, 2, "NaN"]),
    *(f"histogram_quantile({q}, rate(latency_bucket[3m]))" for q in [-1, 0, 0.01, 0.5, 0.99, 1, 2, "NaN"]),
    *r"""
    1 + 1
    -2 ^ 2 ^ -1 % 3 + 0x10 * 1e-3 - pi()
    time() > bool 1709250000
    special
    extreme
    sparse
    {__name__=~"up|sparse", job!="db"}
    up{instance=~`\w:\d`, missing=""}
    up{instance!~'(?i)A.*|{x}'} # a comment
    up offset -90s
    timestamp((sparse))
    timestamp(sparse offset 1m)
    timestamp(temperature @ 1709250000.5)
    temperature @ start() - temperature @ end() offset 1m
    rate(requests_total[5m] @ 1709250000 offset 30s)
    max_over_time(rate(requests_total[1m])[10m:47s] offset 1m)
    min_over_time(max_over_time(temperature[2m:20s])[5m:] @ end())
    sum_over_time((temperature @ start())[3m:1m] offset -1m)
    predict_linear(temperature[10m] offset 1m, 3600)
    holt_winters(temperature[5m], 0.3, 0.6)
    100 * (1 - avg without (code) (irate(requests_total{job="api"}[1m])))
    sum by (__name__) ({job="api", __name__!="extreme", __name__!="special"})
    topk(2, temperature)
    bottomk by (job) (time() % 4 - 1, temperature)
    count_values("state", special)
    count_values without (instance) ("job", up)
    count_values by (job) ("value", extreme)
    sort(temperature)
    sort_desc(topk(3, temperature))
    up * on (job, instance) group_left (version) build_info
    build_info > bool ignoring (version) group_right (version) up
    requests_total / ignoring (code) group_left sum without (code) (requests_total)
    temperature < on (instance, job) up
    0 < temperature
    up == 0 or on (job) sparse or vector(7)
    abs(up{job="api"} == 0 or temperature{job="api"} unless up == 0)
    clamp(special, 1, 3) + clamp_min(special, 2) + clamp_max(special, scalar(sparse))
    clamp(up, 2, 1)
    round(temperature, 0.1) + round(temperature, 5)
    absent(sparse{job="api"})
    absent(missing{a="1", b="2", b="3", c=~"4"})
    absent(sum(missing{a="1"}))
    absent_over_time(sparse{job="api"}[1m])
    absent_over_time({job="api"}[1s])
    histogram_quantile(0.9, sum by (le) (increase(latency_bucket[5m])))
    histogram_quantile(0.5, latency_bucket{le!="+Inf"} or up)
    label_replace(up, "host", "${1}x-$port-$9$$", "instance", "(.*):(?P<port>.*)")
    label_replace(build_info, "version", "", "version", ".*")
    label_join(up, "__name__", ":", "job", "missing", "job")
    """.strip().splitlines(),
]

INSTANT_ONLY = ["special[3m]", "sparse[20m] offset 1m", "sum(up)[5m:1m]", "'text'"]

INVALID = [
    "up +",
    "rate(up)",
    "1 > 2",
    "{job=~'.*'}",
    "up{job=~'('}",
    "up[0s]",
    "unknown(up)",
    "up + on (job) temperature",
    "requests_total + ignoring (code) up",
    "requests_total * on (job) group_left up",
    "abs({job='db'})",
    "rate({__name__=~'up|temperature'}[5m])",
    "label_replace(up, 'instance', 'same', '', '')",
    "topk(NaN, up)",
    "holt_winters(up[5m], 1, 0.5)",
]


class Generator:
    """Generates queries. Prometheus adds series in a random order, so only the outermost operation may depend on it."""

    def __init__(self, seed):
        self.rng = random.Random(seed)

    def pick(self, *choices):
        choice = self.rng.choice(choices)
        return choice() if callable(choice) else choice

    def times(self):
        start = self.rng.randrange(START - 60, END, 15) + self.pick(0, 0, 7, 0.123)
        step = self.pick(15, 60, 7.5, 100, 1300)
        return self.pick({"time": start}, {"start": start, "end": start + step * self.pick(0, 5, 20.5), "step": step})

    def query(self):
        vector = self.vector(self.pick(1, 2, 2, 3))
        return self.pick(vector, vector, f"{self.pick(*ROUNDED_FOLDS)} {self.grouping()} ({vector})")

    def labels(self):
        return f"({', '.join(self.rng.sample(['job', 'instance', 'code', 'version', 'le'], self.pick(0, 1, 2, 3)))})"

    def grouping(self):
        return self.pick("", f"by {self.labels()}", f"without {self.labels()}")

    def duration(self):
        return self.pick("15s", "45s", "1m", "2m30s", "5m", "17m", "59500ms")

    def modifiers(self):
        offset = self.pick("", "", "", f" offset {self.pick('', '-')}{self.duration()}")
        return offset + self.pick(*[""] * 12, " @ start()", " @ end()", f" @ {self.rng.randrange(START, END)}")

    def selector(self):
        name = self.pick("requests_total", "temperature", "temperature", "up", "build_info", "special", "sparse")
        return name + self.pick("", "", '{job="api"}', '{instance!="b:2"}', '{instance=~"a.*|ç.*", code!~"5.."}')

    def matrix(self, depth):
        if depth == 0 or self.rng.random() < 0.6:
            return f"{self.selector()}[{self.duration()}]{self.modifiers()}"
        return f"({self.vector(depth - 1)})[{self.duration()}:{self.pick('', '20s', '47s', '2m')}]{self.modifiers()}"

    def scalar(self):
        return self.pick(
            "0", "1", "2", "-3", "0.5", "25", "(time() % 7)", "scalar(count(temperature))", "scalar(sparse)"
        )

    def vector(self, depth):
        if depth == 0:
            return self.selector() + self.modifiers()
        one, other, scalar, matrix = (
            self.vector(depth - 1),
            self.vector(depth - 1),
            self.scalar(),
            self.matrix(depth - 1),
        )
        comparison, math_function = self.pick(*COMPARISONS), self.pick(*EXACT_MATH)
        # Stead refuses this, which has its own test.
        if math_function == "timestamp" and "offset" in one and "@" in one:
            math_function = "abs"
        op = self.pick("+", "-", "*", "/", "%", comparison, f"{comparison} bool")
        matching = self.pick("", "on (job, instance)", "ignoring (code, version)", f"on {self.labels()}")
        return self.pick(
            f"{self.pick(*RANGES)}({matrix})",
            f"{self.pick(*RANGES)}({matrix})",
            f"quantile_over_time({self.pick(0, 0.5, 0.9)}, {matrix})",
            f"{math_function}({one})",
            f"{self.pick('clamp_min', 'clamp_max', 'round')}({one}, {scalar})",
            f"{self.pick(*EXACT_FOLDS)} {self.grouping()} ({one})",
            f"quantile {self.grouping()} ({self.pick(0, 0.25, 1)}, {one})",
            f"{self.pick('topk', 'bottomk')} {self.grouping()} ({self.pick(1, 2)}, temperature{self.modifiers()})",
            f"({one} {op} {scalar})",
            f"({scalar} {op} {one})",
            f"({one} {op} {matching} {other})",
            f"({one} {op} on (job) group_left (code) max by (job) ({other}))",
            f"(min by (job, instance) ({one}) {op} ignoring (code, version) group_right () {other})",
            f"({one} {self.pick('and', 'or', 'unless')} {matching} {other})",
            f"histogram_quantile({self.pick(0.1, 0.5, 0.95)}, rate(latency_bucket[{self.duration()}]{self.modifiers()}))",
            f'label_replace({one}, "code", "x$1", "instance", "(.):.")',
            self.pick(f"absent({one})", f"(-{one})", f"vector({scalar})"),
        )
