"""Holds interface.py to the compiler: each case has a program, and a break is what stops that program."""

import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from interface import Break, Comparison, Tree, is_listed
from semver_checks import check

# The crate `a` before and after, a program, and the break or None. A crate `b` that `a` uses comes before a `|`.
CASES: list[tuple[str, str, str, str | None]] = [
    ("pub fn f() {}", "", "a::f();", "a::f: is gone"),
    ("pub fn f() {}", "#[doc(hidden)] pub fn f() {}", "a::f();", None),
    ("#[doc(hidden)] pub fn f() {}", "", "", None),
    ("pub fn f(_: u8) {}", "pub fn f(_: u16) {}", "a::f(1u8);", "a::f: was `fn(u8)"),
    ("pub fn f<A: Copy>(_: A) {}", "pub fn f<B>(_: B) where B: Copy {}", "a::f(1);", None),
    ("pub fn f<A>(_: A) {}", "pub fn f<A: Copy>(_: A) {}", "a::f(vec![1]);", "a::f: demands"),
    ("pub const fn f() {}", "pub fn f() {}", "const { a::f() }", "a::f: is not `const`"),
    ("pub const C: u8 = 1;", "pub const C: u16 = 1;", "let _: u8 = a::C;", "a::C: was"),
    ("pub struct S {}", "pub struct S { #[doc(hidden)] pub x: u8 }", "a::S {};", "a::S::x: is a new field"),
    ("pub struct S {}", "pub struct S { x: u8 }", "a::S {};", "a::S: cannot be written out"),
    ("pub struct S { x: u8 }", "pub struct S { x: u8, pub y: u8 }", "let _: a::S;", None),
    ("pub struct S(pub u8);", "pub struct N(pub u8); pub type S = N;", "a::S(1);", "a::S: is an alias"),
    ("pub struct S(u8);", "pub struct S(*const u8);", "let _: &dyn Send = &None::<a::S>;", "a::S::Send: lacks"),
    ("pub struct S;", "#[doc(hidden)] pub struct S;", "let _: &dyn Send = &a::S;", None),
    ("#[derive(Default)] pub struct S;", "pub struct S;", "a::S::default();", "a::S::Default: lacks"),
    ("pub struct S; impl S { pub fn f() {} }", "pub struct S; impl S { fn f() {} }", "a::S::f();", "a::S::f: is gone"),
    ("pub struct S { pub x: u8 }", "pub struct S { x: u8 }", "|s: a::S| s.x;", "a::S::x: is gone"),
    ("pub struct S(u8); impl S { fn f() {} } trait T {} impl T for S {}", "pub struct S(u16);", "let _: a::S;", None),
    ("pub enum E { A }", "pub enum E { A, B }", "let a::E::A = a::E::A;", "a::E::B: is a new variant"),
    ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "let a::E::A = a::E::A;", "a::E: cannot be matched"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }", "a::E::A;", None),
    ("pub enum E { A {} }", "pub enum E { A { x: u8 } }", "a::E::A {};", "a::E::A::x: is a new field"),
    ("pub trait T {}", "pub trait T { fn f(&self); }", "struct S; impl a::T for S {}", "a::T::f: must be"),
    ("pub trait T {}", "pub trait T { fn f(&self) {} }", "struct S; impl a::T for S {}", None),
    ("pub trait T {}", "pub trait T { fn f() {} }", "let _: &dyn a::T;", "a::T: cannot be `dyn`"),
    (
        "pub mod m { pub struct S {} impl S { pub fn f(self) -> Self { self } } }",
        (
            "mod p { pub struct N {} impl N { pub fn f(self) -> N { self } } } pub use p::N; pub type S = N;"
            "| pub mod m { pub use b::*; }"
        ),
        "a::m::S {}.f();",
        None,
    ),
    (
        "pub mod m { pub struct S {} }",
        "pub mod n { pub struct S { pub x: u8 } } | pub use b::n as m;",
        "a::m::S {};",
        "a::m::S::x: is a new field",
    ),
    (
        "pub struct S(u8); impl S { pub fn f<A>(_: u8, _: A) {} }",
        "pub struct G<X>(X); impl<Y> G<Y> { pub fn f<A>(_: Y, _: A) {} } pub type S = G<u8>;",
        "a::S::f(1u8, ());",
        None,
    ),
    (
        "mod p { pub struct U; impl U { pub fn g(self) {} } } pub fn f() -> p::U { p::U }",
        "mod q { pub struct U; } pub fn f() -> q::U { q::U }",
        "a::f().g();",
        "a::f::U::g: is gone",
    ),
    (
        "pub struct S; pub mod m { pub use crate::S; }",
        "pub struct S; pub mod m { pub struct S; }",
        "let _: a::S = a::m::S;",
        "a::m::S: was",
    ),
    # A method is not the function of its name. There are many, because rustdoc lists items in no order.
    (
        "pub fn f() {}",
        "pub fn f() {}"
        + "".join(f"struct S{n}; impl S{n} {{ fn f(self) {{}} }}" for n in range(20))
        + "| pub use b::f;",
        "a::f();",
        None,
    ),
]


def run(folder: Path, command: str, source: str) -> subprocess.CompletedProcess[bytes]:
    environment = os.environ | {"RUSTC_BOOTSTRAP": "1"}
    words = [*command.split(), "--edition=2024", "-L.", "-"]
    return subprocess.run(words, input=source.encode(), cwd=folder, env=environment, capture_output=True, check=False)


def build(folder: Path, sources: str, program: str) -> tuple[Tree, bool]:
    """The crates' interface, and whether the program compiles against them."""
    folder.mkdir()
    used = ""
    for name, source in reversed(list(zip("ab", reversed(sources.split("|"))))):
        json = "rustdoc -Zunstable-options --output-format=json --document-hidden-items --document-private-items -o."
        for tool in ("rustc --emit=metadata", json):
            run(folder, f"{tool} --crate-type=lib --crate-name={name} {used}", source).check_returncode()
        used = f"--extern={name}=lib{name}.rmeta"
    return Tree(folder), run(folder, f"rustc --emit=metadata {used}", f"fn main() {{ {program} }}").returncode == 0


class Interface(unittest.TestCase):
    def test_a_break_is_found_exactly_if_the_program_stops_compiling(self) -> None:
        for before, after, program, expected in CASES:
            with self.subTest(after=after), tempfile.TemporaryDirectory() as folder:
                old, compiled = build(Path(folder, "old"), before, program)
                new, compiles = build(Path(folder, "new"), after, program)
                breaks = [str(found) for found in Comparison(old, new).breaks]
                self.assertEqual((compiled, compiles, not breaks), (True, not expected, not expected), breaks)
                self.assertTrue(not expected or any(found.startswith(expected) for found in breaks), breaks)

    def test_a_new_type_must_be_able_to_grow(self) -> None:
        open_ones = "pub struct P(u8); #[non_exhaustive] pub enum N {} #[doc(hidden)] pub mod m { pub enum H {} }"
        with tempfile.TemporaryDirectory() as folder:
            old, _ = build(Path(folder, "old"), "pub enum O {}", "")
            new, _ = build(
                Path(folder, "new"), f"pub enum O {{}} pub enum E {{}} pub struct S(pub u8); {open_ones}", ""
            )
        comparison = Comparison(old, new)
        comparison.note_closed(new)
        self.assertEqual({found.path for found in comparison.breaks}, {"a::E", "a::S"})

    def test_a_row_excuses_only_the_members_that_it_names(self) -> None:
        rows = ["| `Limits`, `View` | add `window: 1` for the pace |", "| `Fault` | see `Setup` |"]
        self.assertTrue(is_listed(Break("a::Limits", "window", ""), rows))
        for path, member in [("a::Limits", "pace"), ("a::Fault", "window"), ("a::Setup", "")]:
            self.assertFalse(is_listed(Break(path, member, ""), rows))


class SemverChecks(unittest.TestCase):
    def test_an_item_that_has_moved_or_is_hidden_is_compared_in_full(self) -> None:
        before = "pub struct Same {} pub struct Grown {} pub fn same() {} pub fn changed() {} pub fn gone() {}"
        after = """
            pub struct Same {} pub struct Grown { pub x: u8 } | pub use b::{Grown, Same};
            #[doc(hidden)] pub fn same() {} #[doc(hidden)] pub fn changed(_: u8) {}
        """
        with tempfile.TemporaryDirectory() as folder:
            build(Path(folder, "old"), before, "")
            build(Path(folder, "new"), after, "")
            result = check(Path(folder, "old"), Path(folder, "new"))
        lints = {"constructible_struct_adds_field", "function_parameter_count_changed", "function_missing"}
        self.assertEqual(set(re.findall(r"--- failure (\w+)", result.stdout)), lints, result.stdout + result.stderr)
        self.assertNotRegex(result.stdout, "Same|a::same")
        self.assertNotEqual(result.returncode, 0)


if __name__ == "__main__":
    unittest.main()
