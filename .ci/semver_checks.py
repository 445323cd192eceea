#!/usr/bin/env python3
"""Runs cargo-semver-checks on all library crates at once.

The tool reads one crate at a time, and takes an item that has moved to another crate for gone, even if it is
re-exported. So it gets one crate, `workspace`, with a module for each of ours, in which it can follow the re-exports.
It also takes an item that has become `#[doc(hidden)]` for gone, although programs go on compiling. So it gets the
present tree without that attribute, and compares such items in full.
"""

import argparse
import gc
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from interface import HIDDEN, Json, read

# The keys under which rustdoc writes the number of an item, or a list of them.
NUMBERED = {"id", "items", "impls", "implementations", "fields", "variants", "tuple"}
# Every crate gets this many numbers for its items, and for the crates that it names.
RANGE = 10_000_000


def renumbered(node: Json, number: Callable[[int], int], key: str = "") -> Json:
    if isinstance(node, dict):
        return {name: renumbered(part, number, name) for name, part in node.items()}
    if isinstance(node, list):
        return [renumbered(part, number, key) for part in node]
    return number(node) if key in NUMBERED and isinstance(node, int) else node


def join(folder: Path, unhide: bool) -> Json:
    crates = {place * RANGE: read(file) for place, file in enumerate(sorted(folder.glob("*.json")), 1)}
    defined = {
        (*summary["path"], summary["kind"]): first + int(number)
        for first, crate in crates.items()
        for number, summary in crate["paths"].items()
        if summary["crate_id"] == 0
    }
    joined = crates[RANGE] | {"root": 0, "index": {}, "paths": {}, "external_crates": {}}
    for first, crate in crates.items():
        add(joined, crate, first, defined)
    roots = [first + crate["root"] for first, crate in crates.items()]
    module = {"is_crate": True, "is_stripped": False, "items": roots}
    root = {"id": 0, "name": "workspace", "attrs": [], "inner": {"module": module}}
    joined["index"][0] = joined["index"][roots[0]] | root
    joined["paths"][0] = {"crate_id": 0, "path": ["workspace"], "kind": "module"}
    for number in roots:
        joined["index"][number]["inner"]["module"]["is_crate"] = False
    if unhide:
        for entry in joined["index"].values():
            entry["attrs"] = [it for it in entry["attrs"] if it != HIDDEN]
    return joined


def add(joined: Json, crate: Json, first: int, defined: dict[tuple[str, ...], int]) -> None:
    """Adds a crate with numbers from `first` on. What it takes from our other crates gets their numbers."""
    keys = {int(number): (*it["path"], it["kind"]) for number, it in crate["paths"].items() if it["crate_id"] != 0}
    taken = {number: defined[key] for number, key in keys.items() if key in defined}

    def own(part: str) -> list[tuple[int, Json]]:
        entries = ((first + int(number), it) for number, it in crate[part].items() if int(number) not in taken)
        return [(number, it | {"crate_id": it["crate_id"] and first + it["crate_id"]}) for number, it in entries]

    for number, entry in own("index"):
        joined["index"][number] = renumbered(entry | {"links": {}}, lambda it: taken.get(it, first + it))
    joined["paths"].update(own("paths"))
    joined["external_crates"].update((first + int(number), it) for number, it in crate["external_crates"].items())


def check(old: Path, new: Path) -> subprocess.CompletedProcess[str]:
    """The tool's findings are in `stdout`."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "old.json").write_text(json.dumps(join(old, unhide=False)))
        Path(folder, "new.json").write_text(json.dumps(join(new, unhide=True)))
        command = "cargo-semver-checks semver-checks --release-type minor --color never"
        command += " --baseline-rustdoc old.json --current-rustdoc new.json"
        return subprocess.run(command.split(), cwd=folder, capture_output=True, text=True, check=False)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, help="the folder with the JSON of the release")
    parser.add_argument("new", type=Path, help="the same for the present tree")
    arguments = parser.parse_args()
    gc.disable()
    result = check(arguments.old, arguments.new)
    print(result.stdout + result.stderr, end="")
    return result.returncode


if __name__ == "__main__":
    sys.exit(main())
