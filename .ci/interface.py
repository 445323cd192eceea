#!/usr/bin/env python3
"""Finds what would stop a program that was written against a release from compiling.

It compares rustdoc's JSON of all crates at once, so it follows an item into another crate, and through an alias or a
glob. What the release has hidden is not promised; what is hidden since still counts as there. It does not see the
values of constants, the rules of macros, whether the future of an `async fn` is `Send`, or the automatic traits of a
hidden type, which rustdoc does not work out.
"""

from __future__ import annotations

import argparse
import gc
import json
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

# The versions of rustdoc's JSON on which the tests have passed.
FORMATS = {61}
TYPES = {"struct", "enum", "union", "trait", "type_alias"}
HIDDEN = {"other": "#[doc(hidden)]"}
AUTOMATIC_TRAITS = {"Send", "Sync", "Unpin", "UnwindSafe", "RefUnwindSafe"}
# No program on stable Rust can name them.
UNSTABLE_TRAITS = {"Freeze", "UnsafeUnpin", "TrivialClone", "StructuralPartialEq"}

Json: TypeAlias = Any
# One of our items, or the name of somebody else's.
Target: TypeAlias = "Item | str"
# An item, and how the types inside it are written.
Spelled: TypeAlias = "tuple[Item, Spelling]"
# (namespace, name) -> (item, whether it is hidden)
Exports: TypeAlias = dict[tuple[str, str], tuple[Target, bool]]
# (old item, new item) -> their shortest public path
Pairs: TypeAlias = dict[tuple[Target, Target], str]


class Break(NamedTuple):
    """`member` is empty if the whole item is meant."""

    path: str
    member: str
    what: str

    def __str__(self) -> str:
        return f"{self.path}{'::' if self.member else ''}{self.member}: {self.what}"


class Item:
    """One entry of a crate's index."""

    def __init__(self, crate: Crate, entry: Json) -> None:
        self.crate = crate
        self.name: str = entry["name"] or ""
        self.kind: str
        self.inner: Json
        ((self.kind, self.inner),) = entry["inner"].items()
        self.is_public: bool = entry["visibility"] in ("public", "default")
        self.is_hidden: bool = HIDDEN in entry["attrs"]
        self.is_open: bool = "non_exhaustive" in entry["attrs"]
        # Methods, fields and `impl`s have none of their own, and get one that a function may have too.
        self.has_path: bool = entry["id"] in crate.paths
        self.path: str = "::".join(crate.paths.get(entry["id"], {"path": [crate.name, self.name]})["path"])

    def parts(self, ids: Iterable[int]) -> list[Item]:
        """The public ones. The items of a trait and the fields of a variant count as such."""
        return [it for part in ids if (it := self.crate.items.get(part)) and it.is_public]


def read(file: Path) -> Json:
    document = json.loads(file.read_text())
    if document["format_version"] not in FORMATS:
        sys.exit(f"{file} has format {document['format_version']}: add it to FORMATS, and run the tests")
    if not document["includes_private"]:
        sys.exit(f"{file} lacks the private items: remove its folder, and run .ci/long semver")
    return document


class Crate:
    def __init__(self, tree: Tree, file: Path) -> None:
        document = read(file)
        self.tree, self.name = tree, file.stem
        self.paths: dict[int, Json] = {int(number): path for number, path in document["paths"].items()}
        ours = (entry for entry in document["index"].values() if entry["crate_id"] == 0 or "impl" in entry["inner"])
        self.items: dict[int, Item] = {entry["id"]: Item(self, entry) for entry in ours}
        self.root = self.items[document["root"]]

    def find(self, number: int) -> Target:
        """The item, in whichever of our crates it is defined; or the name of somebody else's."""
        if number in self.items:
            return self.items[number]
        summary = self.paths.get(number, {"path": ["?"], "kind": ""})
        path = summary["path"]
        return self.tree.defined.get(("::".join(path), summary["kind"]), f"{path[0]}::{path[-1]}")


class Tree:
    """All crates of one commit."""

    def __init__(self, folder: Path) -> None:
        self.crates = {file.stem: Crate(self, file) for file in sorted(folder.glob("*.json"))}
        if not self.crates:
            sys.exit(f"{folder} holds no JSON of rustdoc")
        self.items = [item for crate in self.crates.values() for item in crate.items.values()]
        self.defined = {(item.path, item.kind): item for item in self.items if item.has_path}


def exports(module: Item, outer: tuple[Item, ...] = ()) -> Exports:
    """Of a module, or of an enum behind a glob."""
    named: Exports = {}
    globbed: Exports = {}
    for item in module.parts(module.inner["variants" if module.kind == "enum" else "items"]):
        name = item.name
        target: Target = item
        if item.kind == "use":
            name, target = item.inner["name"], item.crate.find(item.inner["id"])
            if item.inner["is_glob"]:
                if isinstance(target, Item) and target not in outer:
                    for key, (found, is_hidden) in exports(target, (*outer, module)).items():
                        globbed[key] = (found, is_hidden or item.is_hidden)
                continue
        if name and name != "_":
            kind = target.kind if isinstance(target, Item) else "struct"
            space = "macro" if kind == "macro" else "type" if kind in TYPES | {"module", "variant"} else "value"
            named[space, name] = (target, item.is_hidden or getattr(target, "is_hidden", False))
    return globbed | named


class Spelling:
    """Writes the types of one crate so that equal types of two commits have equal texts."""

    def __init__(self, crate: Crate, successors: dict[Target, Target], given: dict[str, str] | None = None) -> None:
        self.crate, self.successors, self.given = crate, successors, given or {}

    def within(self, generics: Json, letter: str = "T") -> Spelling:
        """Parameters are named by their place, so that they may be renamed."""
        names = [parameter["name"] for parameter in generics["params"] if "lifetime" not in parameter["kind"]]
        numbered = {name: f"{letter}{place}" for place, name in enumerate(names)}
        return Spelling(self.crate, self.successors, self.given | numbered)

    def of(self, node: Json) -> str:
        if not isinstance(node, dict):
            return "()" if node is None else str(node)
        ((kind, it),) = node.items()
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic":
                return self.given.get(it, str(it))
            case "primitive":
                return str(it)
            case "type":
                return self.of(it)
            case "const" | "constant":
                return self.given.get(it["expr"], str(it["expr"]))
            case "tuple":
                return f"({', '.join(map(self.of, it))})"
            case "slice":
                return f"[{self.of(it)}]"
            case "array":
                return f"[{self.of(it['type'])}; {self.given.get(it['len'], it['len'])}]"
            case "borrowed_ref" | "raw_pointer":
                static = "'static " if it.get("lifetime") == "'static" else ""
                return f"&{static}{'mut ' if it['is_mutable'] else ''}{self.of(it['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                return f"dyn {' + '.join(sorted(self.path(each['trait']) for each in it['traits']))}"
            case "function_pointer":
                return self.signature(it["sig"])
            case "qualified_path":
                return f"{self.of(it['self_type'])}::{it['name']}"
        raise ValueError(f"a type of the unknown kind {kind}")

    def path(self, path: Json) -> str:
        return self.named(self.successors, self.crate.find(path["id"]), self.arguments(path["args"]))

    @staticmethod
    def named(successors: dict[Target, Target], item: Target, arguments: list[str]) -> str:
        item = successors.get(item, item)
        if isinstance(item, Item) and item.kind == "type_alias":
            parameters = [it for it in item.inner["generics"]["params"] if "lifetime" not in it["kind"]]
            inside = Spelling(item.crate, successors)
            defaults = [inside.of(it["kind"].get("type", {}).get("default")) for it in parameters[len(arguments) :]]
            inside.given = dict(zip((it["name"] for it in parameters), arguments + defaults))
            return inside.of(item.inner["type"])
        name = item.path if isinstance(item, Item) else item
        return f"{name}<{', '.join(arguments)}>" if arguments else name

    def arguments(self, arguments: Json) -> list[str]:
        if not isinstance(arguments, dict):
            return []
        if call := arguments.get("parenthesized"):
            return [f"({', '.join(map(self.of, call['inputs']))}) -> {self.of(call['output'])}"]
        angled = arguments["angle_bracketed"]
        texts = [self.of(it) for it in angled["args"] if "lifetime" not in it]
        for constraint in angled["constraints"]:
            ((kind, it),) = constraint["binding"].items()
            texts.append(f"{constraint['name']} = {self.of(it) if kind == 'equality' else self.bounds(it)}")
        return texts

    def bounds(self, bounds: Json) -> str:
        return " + ".join(sorted(self.each_bound(bounds)))

    def each_bound(self, bounds: Json) -> Iterator[str]:
        for bound in bounds:
            if bound.get("outlives") == "'static":
                yield "'static"
            elif (it := bound.get("trait_bound")) and it["modifier"] != "maybe":
                yield self.path(it["trait"])

    def demands(self, generics: Json) -> set[str]:
        """What a caller must meet, whether it is written at the parameter or after `where`."""
        types = (it for it in generics["params"] if not it["kind"].get("type", {"is_synthetic": True})["is_synthetic"])
        bounded = [({"generic": it["name"]}, it["kind"]["type"]["bounds"]) for it in types]
        predicates = (it["bound_predicate"] for it in generics["where_predicates"] if "bound_predicate" in it)
        bounded += [(it["type"], it["bounds"]) for it in predicates]
        return {f"{self.of(subject)}: {bound}" for subject, bounds in bounded for bound in self.each_bound(bounds)}

    def signature(self, signature: Json) -> str:
        inputs = (("self: " if name == "self" else "") + self.of(it) for name, it in signature["inputs"])
        return f"fn({', '.join(inputs)}) -> {self.of(signature['output'])}"


class Comparison:
    """The breaks from `old` to `new`, each under the shortest public path of its item."""

    def __init__(self, old: Tree, new: Tree) -> None:
        self.breaks: set[Break] = set()
        self.gone: set[Target] = set()
        self.successors: dict[Target, Target] = {}
        self.paths: dict[Target, str] = {}
        # For a type that has become an alias of a generic one: the generic type, and the arguments.
        self.instances: dict[Item, tuple[Item, list[str]]] = {}
        pairs = self.pair(old, new)
        for before, after in pairs:
            if isinstance(before, Item) and before.kind in TYPES - {"type_alias"}:
                self.successors.setdefault(before, after)
        self.pair_unnamed(pairs, new)
        for (before, after), path in pairs.items():
            self.paths.setdefault(before, path)
            self.item(path, before, after)
        self.implementations(old, new)
        self.compared = len(pairs)

    def note_closed(self, new: Tree) -> None:
        """A new type that can be written out or matched in full could never grow."""
        known = set(self.successors.values()) | {self.defined_by(it) for it in self.successors.values()}
        for (item, _), path in self.pair(new, new).items():
            if isinstance(item, Item) and item not in known:
                named, is_whole = fields(item) if item.kind == "struct" else ({}, False)
                if (named and is_whole) or (item.kind == "enum" and not item.is_open):
                    self.note(path, "", "is new and could never grow: hide it, or make it `#[non_exhaustive]`")

    @staticmethod
    def defined_by(item: Target) -> Target:
        while isinstance(item, Item) and item.kind == "type_alias" and "resolved_path" in item.inner["type"]:
            item = item.crate.find(item.inner["type"]["resolved_path"]["id"])
        return item

    def note(self, path: str, member: str, what: str) -> None:
        self.breaks.add(Break(path, member, what))

    def pair(self, old: Tree, new: Tree) -> Pairs:
        pairs: Pairs = {}
        modules: list[tuple[str, Item, Item]] = []
        seen: set[tuple[Item, Item]] = set()
        for name, crate in old.crates.items():
            if name not in new.crates:
                self.note(name, "", "is gone")
            elif not crate.root.is_hidden:
                modules.append((name, crate.root, new.crates[name].root))
        for path, before, after in modules:
            if (before, after) in seen:
                continue
            seen.add((before, after))
            offered = exports(after)
            for key, (item, is_hidden) in exports(before).items():
                inner, successor = f"{path}::{key[1]}", offered.get(key, (None,))[0]
                if is_hidden:
                    continue
                if successor is None:
                    self.note(inner, "", "is gone")
                    self.gone.add(item)
                elif isinstance(item, Item) and isinstance(successor, Item) and item.kind == successor.kind == "module":
                    modules.append((inner, item, successor))
                else:
                    pairs.setdefault((item, successor), inner)
        return pairs

    def pair_unnamed(self, pairs: Pairs, new: Tree) -> None:
        """A program can use a type that it gets from a function or a field, even if no path leads to it."""
        unread = [(item, path) for (item, _), path in pairs.items() if isinstance(item, Item)]
        for item, path in unread:
            for met in (it for it in mentioned(item) if it not in self.gone):
                if isinstance(met, Item) and met.kind in TYPES - {"type_alias"} and met not in self.successors:
                    alike = [it for it in new.items if it.is_public and (it.name, it.kind) == (met.name, met.kind)]
                    self.successors[met] = nearest(met, alike)
                    if not met.is_hidden:
                        pairs[met, self.successors[met]] = f"{path}::{met.name}"
                        unread.append((met, f"{path}::{met.name}"))

    def spelling(self, item: Item) -> Spelling:
        return Spelling(item.crate, self.successors)

    def same(self, path: str, member: str, before: str, after: str) -> None:
        if before != after:
            self.note(path, member, f"was `{before}`, is `{after}`")

    def item(self, path: str, before: Target, after: Target) -> None:
        if isinstance(before, str) or isinstance(after, str) or before.kind in TYPES:
            # This also finds a type that has become two, each under some of its paths.
            self.same(path, "", *(Spelling.named(self.successors, it, []) for it in (before, after)))
        if isinstance(before, str) or before.kind == "type_alias":
            return
        while isinstance(after, Item) and after.kind == "type_alias" and "resolved_path" in after.inner["type"]:
            if before.kind == "struct" and "plain" not in before.inner["kind"] and fields(before)[1]:
                self.note(path, "", "is an alias, which is no constructor")
            target = after.inner["type"]["resolved_path"]
            arguments = self.spelling(after).within(after.inner["generics"]).arguments(target["args"])
            after = after.crate.find(target["id"])
            if arguments and isinstance(after, Item) and not before.inner.get("generics", {"params": []})["params"]:
                self.instances[before] = (after, arguments)
        if isinstance(after, str) or before.kind != after.kind:
            self.note(path, "", f"is no {before.kind}")
        elif before.kind in TYPES:
            self.definition(path, before, after)
        else:
            self.member(path, "", (before, self.spelling(before)), (after, self.spelling(after)))

    def definition(self, path: str, before: Item, after: Item) -> None:
        old, new = (self.spelling(it).within(it.inner["generics"]) for it in (before, after))
        _, arguments = self.instances.get(before, (None, []))
        if arguments:
            new.given = dict(zip(new.given, arguments))
        else:
            for demand in new.demands(after.inner["generics"]) - old.demands(before.inner["generics"]):
                self.note(path, "", f"demands `{demand}`")
            for added in after.inner["generics"]["params"][len(before.inner["generics"]["params"]) :]:
                if next(iter(added["kind"].values())).get("default") is None:
                    self.note(path, "", f"has the new parameter `{added['name']}`")
        if before.kind == "trait":
            self.trait(path, (before, old), (after, new))
            return
        if before.kind == "enum":
            self.variants(path, (before, old), (after, new))
        else:
            self.fields(path, "", (before, old), (after, new))
        offered = self.methods(after, arguments)
        for key, method in self.methods(before, []).items():
            if not method[0].is_hidden:
                self.member(path, key[1], method, offered.get(key))

    def inside(self, block: Item, arguments: list[str]) -> Spelling:
        """The spelling in an `impl`, whose parameters are those of its type, or take these arguments."""
        spelling = self.spelling(block).within(block.inner["generics"], "I")
        places = spelling.arguments(block.inner["for"].get("resolved_path", {}).get("args"))
        taken = dict(zip(places, arguments or (f"T{place}" for place in range(len(places)))))
        spelling.given = {name: taken.get(place, place) for name, place in spelling.given.items()}
        spelling.given["Self"] = spelling.of(block.inner["for"])
        return spelling

    def methods(self, item: Item, arguments: list[str]) -> dict[tuple[str, str], Spelled]:
        found = {}
        for block in item.parts(item.inner["impls"]):
            if block.inner["trait"] is None:
                spelling = self.inside(block, arguments)
                for part in block.parts(block.inner["items"]):
                    found[spelling.given["Self"], part.name] = (part, spelling)
        return found

    def member(self, path: str, name: str, promised: Spelled, offered: Spelled | None) -> None:
        if offered is None or promised[0].kind != offered[0].kind:
            self.note(path, name, "is gone")
            return
        (before, old), (after, new) = promised, offered
        if before.kind == "function":
            old, new = old.within(before.inner["generics"], "P"), new.within(after.inner["generics"], "P")
            texts = (
                "async " * it.inner["header"]["is_async"] + spelling.signature(it.inner["sig"])
                for it, spelling in ((before, old), (after, new))
            )
            self.same(path, name, *texts)
            for demand in new.demands(after.inner["generics"]) - old.demands(before.inner["generics"]):
                self.note(path, name, f"demands `{demand}`")
            if before.inner["header"]["is_const"] and not after.inner["header"]["is_const"]:
                self.note(path, name, "is not `const`")
        elif before.kind == "assoc_type":
            self.same(path, name, old.bounds(before.inner["bounds"]), new.bounds(after.inner["bounds"]))
        elif before.kind in ("constant", "assoc_const", "static"):
            self.same(path, name, old.of(before.inner["type"]), new.of(after.inner["type"]))

    def fields(self, path: str, variant: str, old: Spelled, new: Spelled) -> None:
        (before, is_whole), (after, is_still_whole) = fields(old[0]), fields(new[0])
        prefix = f"{variant}::" if variant else ""
        for name, field in before.items():
            if name not in after:
                self.note(path, prefix + name, "is gone")
            else:
                self.same(path, prefix + name, old[1].of(field.inner), new[1].of(after[name].inner))
        if is_whole:
            for name in after.keys() - before.keys():
                self.note(path, prefix + name, "is a new field")
            if not is_still_whole:
                self.note(path, variant, "cannot be written out")

    def variants(self, path: str, old: Spelled, new: Spelled) -> None:
        before, after = ({it.name: it for it in enum.parts(enum.inner["variants"])} for enum, _ in (old, new))
        for name, variant in before.items():
            if name in after:
                self.fields(path, name, (variant, old[1]), (after[name], new[1]))
            else:
                self.note(path, name, "is gone")
        if not old[0].is_open:
            for name in after.keys() - before.keys():
                self.note(path, name, "is a new variant")
            if new[0].is_open:
                self.note(path, "", "cannot be matched in full")

    def trait(self, path: str, old: Spelled, new: Spelled) -> None:
        before, after = ({it.name: it for it in trait.parts(trait.inner["items"])} for trait, _ in (old, new))
        self.same(path, "", *(spelling.bounds(trait.inner["bounds"]) for trait, spelling in (old, new)))
        if old[0].inner["is_dyn_compatible"] and not new[0].inner["is_dyn_compatible"]:
            self.note(path, "", "cannot be `dyn`")
        for name, part in before.items():
            self.member(path, name, (part, old[1]), (after[name], new[1]) if name in after else None)
        for name, part in after.items():
            if not has_default(part) and (name not in before or has_default(before[name])):
                self.note(path, name, "must be implemented")

    def implementations(self, old: Tree, new: Tree) -> None:
        """Of traits, the automatic ones too. One may move to another crate, so they are compared as a whole."""
        offered = {text for text, _, _ in self.implemented(new.items, [])}
        for generic, arguments in self.instances.values():
            blocks = generic.parts(generic.inner["impls"])
            offered |= {text for text, _, _ in self.implemented(blocks, arguments)}
        for text, trait, named in self.implemented(old.items, []):
            ours = [item for item in named if isinstance(item, Item)]
            if text not in offered and ours and all(item in self.paths for item in ours):
                is_hidden = getattr(self.defined_by(self.successors.get(ours[0], "")), "is_hidden", False)
                if not (is_hidden and trait in AUTOMATIC_TRAITS):
                    self.note(self.paths[ours[0]], trait, f"lacks `{text}`")

    def implemented(self, items: list[Item], arguments: list[str]) -> Iterator[tuple[str, str, list[Target]]]:
        for block in (item for item in items if item.kind == "impl" and item.inner["trait"]):
            it = block.inner
            trait = it["trait"]["path"].split("::")[-1]
            if it["blanket_impl"] or it["is_negative"] or trait in UNSTABLE_TRAITS:
                continue
            spelling = self.inside(block, arguments)
            types = [part for part in block.parts(it["items"]) if part.kind == "assoc_type"]
            chosen = "".join(sorted(f", {part.name} = {spelling.of(part.inner['type'])}" for part in types))
            named = [block.crate.find(number) for number in numbers([it["for"], it["trait"]])]
            yield f"impl {spelling.path(it['trait'])} for {spelling.given['Self']}{chosen}", trait, named


def fields(item: Item) -> tuple[dict[str, Item], bool]:
    """The public fields of a struct or variant by name, and whether a program can write all of it out."""
    shape = item.inner["kind"]
    if isinstance(shape, str):
        return {}, not item.is_open
    ((kind, it),) = shape.items()
    ids = it if kind == "tuple" else it["fields"]
    public = {field.name: field for field in item.parts(ids)}
    return public, len(public) == len(ids) and not item.is_open


def has_default(part: Item) -> bool:
    return bool(part.inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[part.kind]])


def mentioned(item: Item) -> Iterator[Target]:
    """What the types in an item and in its fields, variants and methods name."""
    if item.kind != "impl":
        yield from map(item.crate.find, numbers(item.inner))
    parts: list[Item] = []
    if item.kind in ("struct", "variant"):
        parts += fields(item)[0].values()
    if item.kind in ("struct", "enum"):
        parts += [block for block in item.parts(item.inner["impls"]) if not block.inner["blanket_impl"]]
    if item.kind == "impl" and item.inner["trait"]:
        if getattr(item.crate.find(item.inner["trait"]["id"]), "is_public", True):
            parts += [part for part in item.parts(item.inner["items"]) if part.kind == "assoc_type"]
    elif item.kind in ("enum", "trait", "impl"):
        parts += item.parts(item.inner["variants" if item.kind == "enum" else "items"])
    for part in parts:
        if not part.is_hidden:
            yield from mentioned(part)


def nearest(item: Item, others: list[Item]) -> Item:
    """The one whose path has most in common with the item's, or the item itself if there is none."""
    return max(others, key=lambda it: len(set(it.path.split("::")) & set(item.path.split("::"))), default=item)


def numbers(node: Json) -> Iterator[int]:
    """The items that a type names."""
    if isinstance(node, dict) and "path" in node:
        yield node["id"]
    for part in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
        yield from numbers(part)


def code_words(markdown: str) -> set[str]:
    return set(re.findall(r"\w+", " ".join(markdown.split("`")[1::2])))


def is_listed(found: Break, rows: list[str]) -> bool:
    """Whether a row of a table names the item in its first cell, and the member anywhere."""
    name, members = found.path.split("::")[-1], set(filter(None, found.member.split("::")))
    return any(name in code_words(row.split("|")[1]) and members <= code_words(row) for row in rows)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, help="the folder with the JSON of the release")
    parser.add_argument("new", type=Path, help="the same for the present tree")
    parser.add_argument("--listed", type=Path, metavar="PAGE", help="accept the breaks that tables of this page name")
    parser.add_argument("--newest", action="store_true", help="no release is newer, so new types must be able to grow")
    arguments = parser.parse_args()
    # Millions of objects stay to the end, and searching them for garbage would take most of the time.
    gc.disable()
    rows = [row for row in arguments.listed.read_text().splitlines() if row[:1] == "|"] if arguments.listed else []
    new = Tree(arguments.new)
    comparison = Comparison(Tree(arguments.old), new)
    if arguments.newest:
        comparison.note_closed(new)
    breaks = sorted(found for found in comparison.breaks if not is_listed(found, rows))
    listed = len(comparison.breaks) - len(breaks)
    print(*breaks, f"{comparison.compared} items compared: {len(breaks)} breaks, and {listed} listed ones", sep="\n")
    return 1 if breaks else 0


if __name__ == "__main__":
    sys.exit(main())
