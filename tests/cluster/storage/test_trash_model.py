"""Seeded writes, deletions, renames, reused names, restores and erasures by several users, against an in-memory trash.

Every write has unique content, and a unique size by which listings identify it. STEAD_MODEL_SEEDS selects other seeds.
"""

import os
import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from urllib.parse import quote

import pytest
from conftest import made
from nodes import Node
from test_file_trash import version_sizes
from test_restore_path import contents, position
from test_sharing import Member

STEPS = 120
NAMES = ["a", "b", "c"]
FOLDERS = ["x/", "y/", "z/"]
SEEDS = [int(seed) for seed in os.environ.get("STEAD_MODEL_SEEDS", "1,2,3,4").split(",")]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    for cluster in made():
        yield cluster.found()


@pytest.fixture(scope="module")
def members(node: Node) -> list[Member]:
    return [Member(node, name) for name in ("ana", "ben", "cleo")]


@dataclass(frozen=True)
class Deletion:
    key: str
    content: bytes


@dataclass
class Model:
    files: dict[str, bytes] = field(default_factory=dict)
    # Oldest first.
    trash: list[Deletion] = field(default_factory=list)
    # The sizes of the versions that a file with some content must have, whatever renamed or restored it.
    versions: dict[bytes, set[int]] = field(default_factory=dict)

    def write(self, key: str, content: bytes) -> None:
        earlier = self.versions[self.files[key]] if key in self.files else set()
        self.versions[content] = earlier | {len(content)}
        self.files[key] = content

    def delete(self, key: str) -> None:
        self.trash.append(Deletion(key, self.files.pop(key)))

    def take_from_trash(self, deletion: Deletion) -> None:
        """Removes the newest of the equal entries."""
        if deletion in self.trash:
            del self.trash[len(self.trash) - 1 - self.trash[::-1].index(deletion)]

    def rename_folder(self, old: str, new: str) -> None:
        def renamed(key: str) -> str:
            return new + key.removeprefix(old) if key.startswith(old) else key

        self.files = {renamed(key): content for key, content in self.files.items()}
        self.trash = [Deletion(renamed(deletion.key), deletion.content) for deletion in self.trash]

    def restore(self, wanted: dict[str, bytes]) -> None:
        for key, content in wanted.items():
            if self.files.get(key) != content:
                self.take_from_trash(Deletion(key, content))
                self.files[key] = content
        for key in sorted(self.files.keys() - wanted.keys()):
            self.delete(key)


@dataclass
class Moment:
    position: str
    files: dict[str, bytes]
    folders: list[str]
    # The member who made the step that led here.
    actor: Member | None


class Run:
    def __init__(self, node: Node, members: list[Member], seed: int) -> None:
        self.node = node
        self.members = members
        self.random = random.Random(seed)
        self.root = f"ana/seed-{seed}/"
        self.model = Model()
        self.folders = list(FOLDERS)
        self.serial = 0
        self.steps: list[str] = []

        owner, *guests = members
        # Markers keep the folders in existence while they are empty.
        for folder in ["", *self.folders]:
            owner.put(self.root + folder, b"")
        for guest in guests:
            owner.share(self.root, user=guest.name, writable=True)
        self.moments: list[Moment] = []
        self.remember(None)

    def remember(self, actor: Member | None) -> None:
        self.moments.append(Moment(position(self.node, "home"), dict(self.model.files), list(self.folders), actor))

    def any_key(self) -> str:
        return self.random.choice(["", *self.folders]) + self.random.choice(NAMES)

    def write(self, member: Member) -> str:
        key = self.any_key()
        self.serial += 1
        self.model.write(key, b"." * self.serial)
        member.put(self.root + key, self.model.files[key])
        return key

    def delete(self, member: Member) -> str | None:
        key = self.any_key()
        if key not in self.model.files:
            return None

        member.ok("DELETE", f"objects/home/{self.root}{key}")
        self.model.delete(key)
        return key

    def move(self, member: Member, old: str, new: str) -> None:
        member.ok("POST", "move", {"bucket": "home", "from": self.root + old, "to": self.root + new})

    def rename(self, member: Member) -> str | None:
        old = self.any_key()
        new = self.any_key()
        if old not in self.model.files or new in self.model.files:
            return None

        self.move(member, old, new)
        self.model.files[new] = self.model.files.pop(old)
        return f"{old} {new}"

    def rename_folder(self, member: Member) -> str:
        index = self.random.randrange(len(self.folders))
        old = self.folders[index]
        self.serial += 1
        new = self.folders[index] = f"{old[0]}{self.serial}/"

        self.move(member, old, new)
        self.model.rename_folder(old, new)
        return f"{old} {new}"

    def undelete(self, member: Member) -> str | None:
        entries = self.entries(member)
        if not entries:
            return None

        entry = self.random.choice(entries)
        deletion = Deletion(entry["key"].removeprefix(self.root), b"." * entry["size"])
        key = member.ok("POST", "undelete", {"bucket": "home", "id": entry["id"]})["key"].removeprefix(self.root)
        assert key not in self.model.files and (key == deletion.key) == (deletion.key not in self.model.files), self.steps

        self.model.take_from_trash(deletion)
        self.model.files[key] = deletion.content
        return f"{deletion.key} {key}"

    def erase(self, member: Member) -> str | None:
        owner = self.members[0]
        entries = self.entries(owner)
        if member is not owner or not entries:
            return None

        entry = self.random.choice(entries)
        before = self.check_versions()
        owner.ok("POST", "erase", {"bucket": "home", "ids": [entry["id"]]})
        assert self.check_versions() == before, self.steps

        self.model.take_from_trash(Deletion(entry["key"].removeprefix(self.root), b"." * entry["size"]))
        # The earlier moments are no longer complete.
        self.moments.clear()
        return entry["key"]

    def return_to(self, member: Member, moment: Moment, request: dict) -> dict:
        report = member.ok("POST", "restore", request)
        assert (report["kept"], report["failed"], report["closed"]) == (0, 0, 0), (report, self.steps)

        # The node may rename a folder back, or copy its files and trash the originals.
        for change in report["changes"]:
            if change["action"] == "rename":
                self.model.rename_folder(change["from"].removeprefix(self.root), change["key"].removeprefix(self.root))
        self.model.restore(moment.files)
        self.folders = list(moment.folders)
        return report

    def restore(self, member: Member) -> str:
        before = self.moments[-1]
        moment = self.random.choice(self.moments[-12:])
        report = self.return_to(member, moment, {"bucket": "home", "path": self.root, "at": moment.position})
        if not report["undo"] or self.random.random() < 0.7:
            return moment.position

        self.check(member)
        self.remember(member)
        self.return_to(member, before, report["undo"])
        return f"{moment.position}, undone"

    def restore_by(self, member: Member) -> str:
        actor = self.random.choice(self.members)
        moments = self.moments[-self.random.randint(1, 12) :]
        # The model compares files by key, so it goes back no further than the last rename of a folder.
        while any(moment.folders != self.folders for moment in moments):
            del moments[0]
        wanted = dict(self.model.files)
        kept = set()

        for key in {key for moment in moments for key in moment.files}:
            states = [moment.files.get(key) for moment in moments]
            changes = [index for index in range(1, len(moments)) if states[index] != states[index - 1]]
            is_blocked = False
            while changes and moments[changes[-1]].actor is not actor:
                changes.pop()
                is_blocked = True

            earlier = states[-1]
            while changes and moments[changes[-1]].actor is actor:
                earlier = states[changes.pop() - 1]
            if earlier != states[-1] and is_blocked:
                kept.add(key)
            elif earlier != states[-1]:
                wanted[key] = earlier

        report = member.ok("POST", "restore", {"bucket": "home", "path": self.root, "at": moments[0].position, "by": actor.name})
        listed = {change["key"].removeprefix(self.root) for change in report["changes"] if change["action"] == "keep"}
        assert listed == kept, (report, self.steps)

        self.model.restore({key: content for key, content in wanted.items() if content is not None})
        return f"{moments[0].position} {actor.name}"

    def entries(self, member: Member) -> list[dict]:
        page = member.ok("GET", f"deleted/home?prefix={quote(self.root, safe='')}")
        assert page.get("next") is None
        # The model has no entries for the markers of folders.
        return [entry for entry in page["items"] if not entry["key"].endswith("/")]

    def check(self, member: Member) -> None:
        listed = self.members[0].s3.list_objects_v2(Bucket="home", Prefix=self.root)["Contents"]
        files = {item["Key"].removeprefix(self.root): b"." * item["Size"] for item in listed if item["Size"]}
        assert files == self.model.files, self.steps

        entries = self.entries(member)
        found = Counter((entry["key"].removeprefix(self.root), entry["size"]) for entry in entries)
        assert found == Counter((deletion.key, len(deletion.content)) for deletion in self.model.trash), self.steps
        assert len({entry["id"] for entry in entries}) == len(entries)

    def check_versions(self) -> dict[str, list[int]]:
        """Returns the sizes of each file's versions."""
        found = {key: version_sizes(self.members[0], self.root + key) for key in self.model.files}
        for key, content in self.model.files.items():
            assert self.model.versions[content] <= set(found[key]), (key, self.steps)
        return found

    def step(self) -> None:
        weights = {self.write: 8, self.delete: 8, self.rename: 8, self.rename_folder: 1}
        weights |= {self.undelete: 2, self.erase: 3, self.restore: 2, self.restore_by: 2}
        (action,) = self.random.choices(list(weights), list(weights.values()))
        member = self.random.choice(self.members)
        if (description := action(member)) is None:
            return

        self.steps.append(f"{member.name} {action.__name__} {description}")
        self.check(member)
        self.remember(member)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_trash_agrees_with_a_model(node: Node, members: list[Member], seed: int) -> None:
    run = Run(node, members, seed)
    while len(run.steps) < STEPS:
        run.step()

    assert node.json("view", "rebuild")["equal"]
    run.check(members[0])
    run.check_versions()
    assert {key: content for key, content in contents(node, "home", run.root).items() if content} == run.model.files
