"""Asks the compiler which results of `async fn` and `impl Trait` functions are `Send` and `Sync`. Rustdoc omits that."""

import json
import re
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

PRELUDE = "#![allow(warnings)] fn any<T>() -> T { loop {} } fn Send(_: impl Send) {} fn Sync(_: impl Sync) {}"
# The probe's last line must fail. Otherwise the compiler stopped before it checked the types.
CONTROL = "fn control() { Send(std::rc::Rc::new(0)) }"


def split(text: str, separator: str) -> list[str]:
    """Splits at the separators that are outside all brackets."""
    parts = []
    start = depth = 0
    for index, letter in enumerate(text.replace("->", "--")):
        if depth == 0 and index >= start and text.startswith(separator, index):
            parts.append(text[start:index])
            start = index + len(separator)
        depth += (letter in "<([") - (letter in ">)]")
    return [part for part in [*parts, text[start:]] if part]


def probe(subject: str, signature: str, trait: str) -> str:
    """A function that compiles if the result has `trait`, given generic arguments that are `Send` and `Sync`."""
    signature, _, outer = signature.replace("`", "").partition(" in impl")
    head, *tail = split(signature, " -> ")
    parameters, bounds = [], []
    for generics in (" " + outer, " -> ".join(tail)):
        declared, _, predicates = generics.partition(" where ")
        if found := re.search(r" <([\w', ]+)>$", declared):
            parameters += found[1].split(", ")
        bounds += split(predicates, ", ")
    types = [name for name in parameters if not name.startswith("'")]
    bounds += [f"{name}: Send + Sync" for name in types]
    inputs, arguments = [], []
    for index, kind in enumerate(split(head[head.index("(") + 1 : -1], ", ")):
        if "impl " in kind or set(re.findall(r"\w+", kind)) & set(types):
            kind = re.sub(r"^(&(?:mut )?)(impl .*)", r"\1(\2)", kind).replace("impl ", "impl Send + Sync + ")
            inputs.append(f"a{index}: {kind}")
            arguments.append(f"a{index}")
        else:
            arguments.append("any()")
    path = subject.replace("`<", "::<").replace("`", "").removesuffix("()")
    own = [name for name in types if name not in re.findall(r"\w+", outer)]
    call = f"{path}::<{', '.join(own)}>({', '.join(arguments)})"
    return f"fn f<{', '.join(sorted(parameters))}>({', '.join(inputs)}) where {', '.join(bounds)} {{ {trait}({call}) }}"


def compiler(workspace: Path, environment: dict[str, str]) -> list[str]:
    """The command that checks a file against the workspace's libraries and their dependencies."""
    check = ["cargo", "check", "--quiet", "--workspace", "--lib", "--locked", "--message-format=json-render-diagnostics"]
    crates = {}
    # Sorted, so that every run selects the same one of several versions.
    for message in map(json.loads, sorted(subprocess.check_output(check, cwd=workspace, env=environment).splitlines())):
        # Build dependencies also have an rlib.
        if len(files := message.get("filenames", [])) == 1 and files[0].endswith(".rmeta"):
            crates[message["target"]["name"]] = Path(files[0])
    externs = [f"--extern={name}={file}" for name, file in crates.items()]
    directories = {f"-Ldependency={file.parent}" for file in crates.values()}
    return ["rustc", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=short", *directories, *externs]


def facts(api: Iterable[tuple[str, str]], rustc: list[str]) -> Iterator[tuple[str, str]]:
    """Yields a fact for each probe that compiles."""
    cases = [
        (subject, value, trait)
        for subject, value in sorted(api)
        if subject.startswith("`") and re.match(r"async fn|fn.* -> impl ", value)
        for trait in ("Send", "Sync")
    ]
    lines = [PRELUDE, *(f"const _: () = {{ {probe(*case)} }};" for case in cases), CONTROL]
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "probe.rs").write_text("\n".join(lines))
        errors = subprocess.run([*rustc, "probe.rs"], cwd=directory, capture_output=True, text=True, check=False).stderr
    failed = {int(line) for line in re.findall(r"^probe\.rs:(\d+):\d+: error", errors, re.MULTILINE)}
    if len(lines) not in failed:
        raise RuntimeError(f"the compiler did not check the probes:\n{errors}")
    for line, (subject, _, trait) in enumerate(cases, start=2):
        if line not in failed:
            yield f"{subject} (result is {trait})", "yes"
