"""Compares the public API of a workspace's libraries with a baseline. See tests/compat/README.md.

An API is a set of facts, each a subject and a value. A change is compatible if every fact of the baseline still holds.
Lists that must not grow, such as the variants of an exhaustive enum, are therefore one fact each.

Facts name a workspace item by one of its public paths, in backticks. The comparison resolves these paths in the new API,
so an item can move if its old path still reaches it.
"""

import argparse
import json
import lzma
import os
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import auto_traits

Json = Any
Fact = tuple[str, str]
# The defining path and the kind of an item, which identify it across crates.
Definition = tuple[str, str]

HERE = Path(__file__).resolve().parent
# Top-level folders whose libraries are not for other programs.
INTERNAL = {"examples", "fuzz", "patches", "tests"}
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
AUTO_TRAIT = re.compile(r" as std::\w+::(Send|Sync|Unpin|UnwindSafe|RefUnwindSafe)>$|\(result is \w+\)$")
# The only crates that may gain public API.
OPEN = ("stead_node", "stead_module")


def cargo_environment() -> dict[str, str]:
    # `cargo xtask` sets these variables, and build scripts that read them would run again.
    return {name: value for name, value in os.environ.items() if not name.startswith(("CARGO_PKG_", "CARGO_MANIFEST_"))}


def document(workspace: Path) -> list[Json]:
    """Returns the rustdoc JSON of every public library."""
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=workspace))
    environment = cargo_environment() | {
        "RUSTDOC": str(HERE / "rustdoc.sh"),
        "RUSTDOCFLAGS": "-Zunstable-options --output-format=json --document-hidden-items --cap-lints=allow",
    }
    # Selecting fewer packages would change the features of dependencies and rebuild them.
    command = ["cargo", "doc", "--quiet", "--workspace", "--lib", "--no-deps", "--locked"]
    subprocess.run(command, cwd=workspace, env=environment, check=True)
    return [json.loads(Path(metadata["target_directory"], "doc", f"{name}.json").read_bytes()) for name in libraries(metadata)]


def libraries(metadata: Json) -> Iterator[str]:
    for package in metadata["packages"]:
        if Path(package["manifest_path"]).relative_to(metadata["workspace_root"]).parts[0] not in INTERNAL:
            yield from (target["name"] for target in package["targets"] if "lib" in target["kind"])


def tagged(value: Json) -> tuple[str, Json]:
    """Splits a serialised Rust enum into its variant and content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return text and f"<{text}>"


class Crate:
    """Converts the items of one crate to facts."""

    def __init__(self, source: Json, names: dict[Definition, str]) -> None:
        self.items = {int(key): item for key, item in source["index"].items()}
        self.definitions = {int(key): ("::".join(one["path"]), one["kind"]) for key, one in source["paths"].items()}
        self.root, self.names = self.definitions[source["root"]], names

    def name(self, definition: Definition) -> str:
        if definition in self.names:
            return f"`{self.names[definition]}`"
        # Inner modules of dependencies are mostly private, and change between versions.
        crate, *rest = definition[0].split("::")
        return "::".join(["std" if crate in ("core", "alloc") else crate, *rest[:-1][:1], *rest[-1:]])

    def path(self, path: Json) -> str:
        definition = self.definitions.get(path["id"])
        return (self.name(definition) if definition else path["path"]) + self.render(path["args"])

    def join(self, nodes: Iterable[Json]) -> str:
        return ", ".join(map(self.render, nodes))

    def bounds(self, nodes: Iterable[Json]) -> str:
        return " + ".join(sorted(map(self.render, nodes)))

    def render(self, node: Json) -> str:
        """Formats a type, a bound or generic arguments."""
        if node is None:
            return ""
        kind, value = tagged(node)
        match kind:
            case "generic" | "primitive" | "lifetime" | "outlives" | "param":
                return value
            case "type" | "equality":
                return self.render(value)
            case "const" | "constant":
                return value["expr"]
            case "resolved_path":
                return self.path(value)
            case "tuple":
                return f"({self.join(value)})"
            case "slice":
                return f"[{self.render(value)}]"
            case "array":
                return f"[{self.render(value['type'])}; {value['len']}]"
            case "borrowed_ref":
                lifetime = f"{value['lifetime']} " if value["lifetime"] else ""
                return f"&{lifetime}{'mut ' * value['is_mutable']}{self.render(value['type'])}"
            case "raw_pointer":
                return f"*{'mut' if value['is_mutable'] else 'const'} {self.render(value['type'])}"
            case "impl_trait" | "constraint":
                return f"impl {self.bounds(value)}"
            case "dyn_trait":
                traits = sorted(self.path(one["trait"]) for one in value["traits"])
                return "dyn " + " + ".join(filter(None, [*traits, value["lifetime"]]))
            case "trait_bound":
                return "?" * (value["modifier"] == "maybe") + self.path(value["trait"])
            case "use":
                return f"use<{self.join(value)}>"
            case "function_pointer":
                return self.signature(value)
            case "qualified_path":
                trait = f" as {self.path(value['trait'])}" if value["trait"] else ""
                return f"<{self.render(value['self_type'])}{trait}>::{value['name']}{self.render(value['args'])}"
            case "angle_bracketed":
                bindings = [f"{one['name']} = {self.render(one['binding'])}" for one in value["constraints"]]
                return angled([*map(self.render, value["args"]), *bindings])
            case "parenthesized":
                return f"({self.join(value['inputs'])}) -> {self.render(value['output']) or '()'}"
            case "bound_predicate":
                return f"{self.render(value['type'])}: {self.bounds(value['bounds'])}"
            case "lifetime_predicate":
                return f"{value['lifetime']}: {' + '.join(value['outlives'])}"
        raise ValueError(f"unsupported rustdoc node: {node}")

    def generics(self, generics: Json) -> str:
        parameters, predicates = [], [self.render(one) for one in generics["where_predicates"]]
        for parameter in generics["params"]:
            name, (kind, value) = parameter["name"], tagged(parameter["kind"])
            if value.get("is_synthetic"):
                continue
            default = self.render(value["default"]) if kind == "type" else value.get("default")
            parameters.append(f"{name} = {default}" if default else name)
            outlives = " + ".join(value.get("outlives", []))
            if bounds := outlives or self.bounds(value.get("bounds", [])) or self.render(value.get("type")):
                predicates.append(f"{name}: {bounds}")
        return angled(parameters) + (f" where {', '.join(sorted(predicates))}" if predicates else "")

    def signature(self, function: Json) -> str:
        qualifiers = "".join(f"{word} " for word in ("async", "unsafe") if function["header"][f"is_{word}"])
        inputs = ", ".join("self: " * (name == "self") + self.render(node) for name, node in function["sig"]["inputs"])
        return f"{qualifiers}fn({inputs}) -> {self.render(function['sig']['output']) or '()'}"

    def members(self, owner: str, ids: Iterable[int], separator: str = "::") -> Iterator[Fact]:
        for key in ids:
            yield from self.facts(f"{owner}{separator}{self.items[key]['name']}", self.items[key])

    def listing(self, ids: Iterable[int]) -> str:
        return ", ".join(sorted(self.items[key]["name"] for key in ids))

    def fields(self, name: str, layout: Json, exhaustive: bool) -> Iterator[Fact]:
        shape, value = tagged(layout)
        if shape == "tuple":
            ids, private, template = [key for key in value if key is not None], None in value, "(%s)"
        elif value:
            ids, private, template = value["fields"], value["has_stripped_fields"], "{%s}"
        else:
            ids, private, template = [], False, "unit%s"
        yield from self.members(name, ids, ".")
        if exhaustive and not private:
            yield f"{name} (all fields)", template % self.listing(ids)

    def is_required(self, key: int) -> bool:
        kind, value = tagged(self.items[key]["inner"])
        return not value[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]

    def facts(self, name: str, item: Json) -> Iterator[Fact]:
        kind, value = tagged(item["inner"])
        exhaustive, summary = "non_exhaustive" not in item["attrs"], kind
        match kind:
            case "module" | "macro":
                return
            case "struct" | "variant":
                yield from self.fields(name, value["kind"], exhaustive)
            case "struct_field":
                summary = self.render(value)
            case "enum":
                yield from self.members(name, value["variants"])
                if exhaustive:
                    yield f"{name} (all variants)", self.listing(value["variants"])
            case "function":
                summary = self.signature(value)
                if value["header"]["is_const"]:
                    yield f"{name} (const)", "yes"
            case "trait":
                summary = f"{'unsafe ' * value['is_unsafe']}trait: {self.bounds(value['bounds'])}"
                yield from self.members(name, value["items"])
                yield f"{name} (required items)", self.listing(filter(self.is_required, value["items"]))
                if value["is_dyn_compatible"]:
                    yield f"{name} (dyn compatible)", "yes"
            case "assoc_type":
                summary = f"type {self.render(value['type']) or self.bounds(value['bounds'])}"
            case "constant" | "assoc_const" | "static" | "type_alias":
                summary = f"{kind} {self.render(value['type'])}"
            case _:
                raise ValueError(f"{name}: unsupported item kind {kind}")
        yield name, f"{summary} {self.generics(value['generics']) if 'generics' in value else ''}".strip()

    def implementations(self) -> Iterator[Fact]:
        for item in self.items.values():
            block = item["inner"].get("impl")
            if not block or block["blanket_impl"] or block["is_negative"]:
                continue
            owner, generics = self.render(block["for"]), self.generics(block["generics"])
            if not block["trait"]:
                for subject, value in self.members(owner, block["items"]):
                    yield subject, f"{value} in impl{generics}" if generics else value
            elif block["trait"]["path"].split("::")[-1] not in UNSTABLE_TRAITS:
                subject = f"<{owner} as {self.path(block['trait'])}>"
                yield subject, f"impl{generics}"
                yield from self.members(subject, [key for key in block["items"] if "assoc_type" in self.items[key]["inner"]])


class Api:
    """The public paths and facts of a set of crates."""

    def __init__(self, sources: Iterable[Json]) -> None:
        names: dict[Definition, str] = {}
        crates = [Crate(source, names) for source in sources]
        self.items = {
            crate.definitions[key]: (crate, item)
            for crate in crates
            for key, item in crate.items.items()
            if key in crate.definitions and item["crate_id"] == 0
        }
        self.internal: set[Definition] = set()
        paths = [found for crate in crates for found in self.walk(crate.root[0], crate.root, ())]
        # Prefers the shortest path in the defining crate.
        paths.sort(key=lambda one: (one[0].split("::")[0] != one[1][0].split("::")[0], len(one[0]), one))
        self.renames: dict[str, str] = {}
        self.facts: set[Fact] = set()
        for path, definition in paths:
            if definition[1] == "module":
                self.facts.add((f"mod {path}", "public"))
                continue
            # A function, a macro and a type can have the same path.
            path += {"function": "()", "macro": "!"}.get(definition[1], "")
            if definition in self.items:
                self.renames[path] = names.setdefault(definition, path)
            self.facts.add((f"use {path}", crates[0].name(definition)))
        for definition in names:
            crate, item = self.items[definition]
            self.facts.update(crate.facts(crate.name(definition), item))
        for crate in crates:
            self.facts.update(crate.implementations())
        # A type that only an `internal` module exports may implement public traits.
        self.internal_impls = tuple(f"<{crates[0].name(one)} as " for one in self.internal if one in self.items and one not in names)

    def walk(self, path: str, definition: Definition, parents: tuple[Definition, ...]) -> Iterator[tuple[str, Definition]]:
        yield path, definition
        if definition[1] == "module" and definition in self.items and definition not in parents:
            for (name, _), child in self.exports(*self.items[definition], ()).items():
                yield from self.walk(f"{path}::{name}", child, (*parents, definition))

    def exports(self, crate: Crate, module: Json, visited: tuple[Json, ...]) -> dict[tuple[str, str], Definition]:
        """The contents of a module or an enum, by name and kind. Explicit names shadow those of globs."""
        explicit: dict[tuple[str, str], Definition] = {}
        globbed: dict[tuple[str, str], Definition] = {}
        kind, content = tagged(module["inner"])
        for key in [] if module in visited else content["items" if kind == "module" else "variants"]:
            item = crate.items[key]
            target = item["inner"].get("use", item)
            if item["name"] == "internal" and "module" in item["inner"] and "doc(hidden)" in str(item["attrs"]):
                self.internal.update(self.exports(crate, item, (*visited, module)).values())
                continue
            if not target.get("is_glob"):
                definition = crate.definitions[target["id"]]
                explicit[target["name"], definition[1]] = definition
            elif target["id"] in crate.items:
                globbed |= self.exports(crate, crate.items[target["id"]], (*visited, module))
            else:
                globbed |= self.exports(*self.items[crate.definitions[target["id"]]], (*visited, module))
        return globbed | explicit

    def baseline(self) -> str:
        return "".join(f"{subject}\t{value}\n" for subject, value in sorted(self.facts))

    def resolve(self, line: str) -> str:
        return re.sub(r"`(.+?)`", lambda path: f"`{self.renames.get(path[1], path[1])}`", line)

    def additions(self, baseline: str, open_crates: tuple[str, ...] = OPEN) -> dict[str, str]:
        """Describes each forbidden addition to the baseline, by subject."""
        known = {self.resolve(line).split("\t")[0] for line in baseline.splitlines()}
        found = {}
        for subject, _ in self.facts:
            paths = [subject[4:]] if subject.startswith(("use ", "mod ")) else re.findall(r"`(.+?)`", subject)
            if subject in known or not paths or "::internal::" in subject.replace(paths[0], "") or AUTO_TRAIT.search(subject):
                continue
            # The root of a new crate is no API until it exports an item.
            if subject.startswith(self.internal_impls) or (subject.startswith("mod ") and "::" not in subject):
                continue
            if not any(path.split("::")[0] in open_crates for path in paths):
                found[subject.replace("`", "")] = "added; make it private, or move it to a hidden `internal` module"
            elif subject.endswith(("` (all fields)", "` (all variants)")):
                found[subject.replace("`", "")] = "added without #[non_exhaustive]"
        return found

    def breaks(self, baseline: str) -> dict[str, str]:
        """Describes each fact of the baseline that no longer holds, by subject."""
        current, found = defaultdict(list), {}
        for subject, value in sorted(self.facts):
            current[subject].append(value)
        for line in baseline.splitlines():
            subject, old = self.resolve(line).split("\t")
            # The `use` fact reports a removed item, so its members need no report.
            if any(path not in self.renames for path in re.findall(r"`(.+?)`", subject)):
                continue
            values = current[subject]
            if subject.endswith("(required items)"):
                holds = any(set(new.split(", ")) <= {"", *old.split(", ")} for new in values)
            else:
                holds = old in values
            if not holds:
                change = f"{old} => {' | '.join(values)}" if values else "removed"
                found[line.split("\t")[0].replace("`", "")] = change.replace("`", "")
        return found


def read(workspace: Path) -> Api:
    api = Api(document(workspace))
    api.facts |= set(auto_traits.facts(api.facts, auto_traits.compiler(workspace, cargo_environment())))
    return api


def problems(breaks: dict[str, str], exceptions: str) -> list[str]:
    """Returns the breaks that have no exception, and the exceptions that match no break."""
    found = {f"{subject}: {change}" for subject, change in breaks.items()}
    accepted = {line for line in exceptions.splitlines() if line and not line.startswith("#")}
    return sorted(found - accepted) + [f"unused exception: {line}" for line in sorted(accepted - found)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["check", "record"])
    parser.add_argument("commits", nargs="+", help="the names of the baselines, oldest first")
    parser.add_argument("--workspace", type=Path, default=HERE.parents[2])
    arguments = parser.parse_args()
    api = read(arguments.workspace)
    if arguments.action == "record":
        (HERE / f"{arguments.commits[-1]}.txt.xz").write_bytes(lzma.compress(api.baseline().encode()))
        return
    pinned = {commit: lzma.decompress((HERE / f"{commit}.txt.xz").read_bytes()).decode() for commit in arguments.commits}
    changes = api.additions("".join(pinned.values()))
    for commit, baseline in pinned.items():
        changes |= {f"{commit} {subject}": change for subject, change in api.breaks(baseline).items()}
        print(f"Compared {len(baseline.splitlines())} facts of the Rust API of {commit}.")
    if found := problems(changes, (HERE / "exceptions.txt").read_text()):
        sys.exit("\n".join([*found, "The Rust API has forbidden changes. See tests/compat/README.md."]))


if __name__ == "__main__":
    main()
