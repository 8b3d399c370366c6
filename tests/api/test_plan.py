"""The planner: inventories are checked, asked about and drawn; the cluster is one."""

import pathlib
import tomllib
import xml.etree.ElementTree as xml

LABS = pathlib.Path(__file__).parents[2] / "lab/plan/tests/labs"
THREE = (LABS / "three-cm4.toml").read_text()


def test_an_inventory_is_checked_as_the_command_line_does(local):
    told = local.post("/api/v1/plan/check", {"inventory": THREE})
    assert told["mistakes"] == [] and told["budget"]["verdict"] == "within"
    assert told["budget"]["circuits"][0]["limit_w"] == {"low": 1920, "high": 1920}
    assert told["failures"]["worst"] == "data lost" and told["failures"]["voters"] == ["cm4-1", "cm4-2", "cm4-3"]


def test_mistakes_have_their_lines(local):
    wrong = THREE.replace('power = ["wall"]', 'power = ["wal"]')
    told = local.post("/api/v1/plan/check", {"inventory": wrong})
    assert "budget" not in told
    [mistake] = told["mistakes"]
    assert wrong.splitlines()[mistake["line"] - 1] == 'name = "router"' and "wall" in mistake["next"]
    for path, more in [("what-if", {"words": "unplug router"}), ("draw", {"view": "rack"})]:
        problem = local.refused("POST", f"/api/v1/plan/{path}", 400, {"inventory": wrong, **more})
        assert problem["code"] == "STEAD-0087" and str(mistake["line"]) in problem["detail"]


def test_what_fails_is_asked_in_words(local):
    told = local.post("/api/v1/plan/what-if", {"inventory": THREE, "words": "unplug router"})
    assert (told["verdict"], told["goes_on"]) == ("down", False)
    assert told["why"][0] == "router fails"
    problem = local.refused("POST", "/api/v1/plan/what-if", 400, {"inventory": THREE, "words": "feed the cat"})
    assert "For example" in problem["next"]


def test_pictures_are_svg(local):
    for view in ["rack", "rear", "power", "network"]:
        made = local.post("/api/v1/plan/draw", {"inventory": THREE, "view": view, "colours": "dark"})
        root = xml.fromstring(made["svg"])
        assert root.tag == "{http://www.w3.org/2000/svg}svg" and made["width"] > 100 < made["height"]
        assert "cm4-1" in made["svg"]


def test_the_cluster_is_an_inventory_of_its_own(local):
    told = local.get("/api/v1/plan/cluster")
    nodes = tomllib.loads(told["inventory"])["node"]
    [here] = local.get("/api/v1/cluster")["nodes"]
    assert [node["name"] for node in nodes] == [here["name"] or here["id"][:8]]
    live = {"inventory": told["inventory"], "live": True}
    checked = local.post("/api/v1/plan/check", live)
    assert checked["mistakes"] == [] and checked["notes"] == []
    told = local.post("/api/v1/plan/what-if", {**live, "words": f"{nodes[0]['name']} dies"})
    assert told["verdict"] == "data lost"
    # A file of other machines: who is not there is taken as gone.
    checked = local.post("/api/v1/plan/check", {"inventory": THREE, "live": True})
    assert any("cm4-1" in note for note in checked["notes"]) and checked["failures"]["now"]["verdict"] != "safe"


def test_a_lab_that_would_keep_the_node_busy_is_refused(local):
    many = "".join(f'[[node]]\nname = "n{at}"\n' for at in range(700))
    problem = local.refused("POST", "/api/v1/plan/check", 400, {"inventory": many})
    assert problem["code"] == "STEAD-0087" and "700" in problem["detail"]
