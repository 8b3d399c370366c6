"""Prints, as JSON, the seconds until each service of a guided cluster works again after each node's death."""

import json
import sys
import tempfile
from contextlib import redirect_stdout
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import lab
from guided_home import HOSTS, Home


def measure(home: Home, rounds: int) -> dict[str, list[float]]:
    home.follow_first_node()
    home.follow_first_three()
    home.wait_for_services()

    times: dict[str, list[float]] = {}
    for name in HOSTS * rounds:
        for service, seconds in home.lose(name).items():
            times.setdefault(service, []).append(seconds)
        home.bring_back(name)
    return times


if problem := lab.leave():
    sys.exit(problem)
hosts = lab.Lab()
try:
    with tempfile.TemporaryDirectory() as directory, Home(hosts, Path(directory)) as cluster, redirect_stdout(sys.stderr):
        result = measure(cluster, int(sys.argv[1]))
finally:
    hosts.end()
print(json.dumps(result))
