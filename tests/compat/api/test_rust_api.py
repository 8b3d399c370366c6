"""The API check reports breaking changes of a small workspace, and accepts compatible ones."""

import subprocess

import pytest
from rust_api import problems, read

# The source of the crate `other` after the change. It is empty before.
OTHER = """
mod private {
    #[derive(Clone)] pub struct Moved { pub a: u8 }
    impl Moved { pub fn get(&self) {} }
    pub struct Grown { pub a: u8, pub b: u8 }
    pub struct Merged;
}
pub use private::*;
pub mod nested { pub fn f() {} }
"""
HOLDS_CELL = "let cell = std::cell::Cell::new(0); async {}.await; cell.set(1);"
# Each case is a module: its old source, its new source and a part of the expected report.
CASES = {
    "removed_function": ("pub fn f() {}", "", "f(): removed"),
    "removed_type": ("pub struct S;", "struct S;", "S: removed"),
    "removed_export": ("pub struct S; pub use S as A;", "pub struct S;", "A: removed"),
    "removed_method": ("pub struct S; impl S { pub fn f() {} }", "pub struct S; impl S { fn f() {} }", "S::f: removed"),
    "removed_variant": ("#[non_exhaustive] pub enum E { A, B }", "#[non_exhaustive] pub enum E { A }", "B: removed"),
    "parameter": ("pub fn f(_: &u8) {}", "pub fn f(_: &mut u8) {}", "=> fn(&mut u8)"),
    "result": ("pub fn f() -> Option<u8> { None }", "pub fn f() -> Option<i8> { None }", "<i8>"),
    "now_async": ("pub fn f() {}", "pub async fn f() {}", "=> async"),
    "not_const": ("pub const fn f() {}", "pub fn f() {}", "(const)"),
    "bound": ("pub fn f<T>(_: T) {}", "pub fn f<T: Send>(_: T) {}", "Send"),
    "constant": ("pub const C: u8 = 0;", "pub const C: i8 = 0;", "i8"),
    "alias": ("pub type A = u8;", "pub type A = i8;", "i8"),
    "field_type": ("pub struct S(pub u8, u8);", "pub struct S(pub i8, u8);", "S.0: u8 => i8"),
    "field": ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, pub b: u8 }", "{a} => {a, b}"),
    "private_field": ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, b: u8 }", "(all fields)"),
    "non_exhaustive": ("pub struct S;", "#[non_exhaustive] pub struct S;", "(all fields)"),
    "variant": ("pub enum E { A }", "pub enum E { A, B }", "A => A, B"),
    "hidden_variant": ("pub enum E { A }", "pub enum E { A, #[doc(hidden)] B }", "A => A, B"),
    "variant_field": ("pub enum E { A { a: u8 } }", "pub enum E { A { a: u8, b: u8 } }", "A (all fields)"),
    "required_method": ("pub trait T {}", "pub trait T { fn f(&self); }", "(required items)"),
    "lost_default": ("pub trait T { fn f() {} }", "pub trait T { fn f(); }", "(required items)"),
    "supertrait": ("pub trait T {}", "pub trait T: Send {}", "Send"),
    "not_dyn": ("pub trait T {}", "pub trait T { fn f() {} }", "(dyn compatible)"),
    "lost_derive": ("#[derive(Clone)] pub struct S;", "pub struct S;", "Clone>: removed"),
    "lost_send": ("pub struct S(u8);", "pub struct S(*const u8);", "Send>: removed"),
    "lost_blanket": ("pub trait T {} impl<A: Copy> T for A {}", "pub trait T {}", "T>: removed"),
    "split": ("pub struct A; pub use A as B;", "pub struct A; pub struct B;", "B: "),
    "moved_and_changed": ("pub struct S { pub a: u8 }", "pub use other::Grown as S;", "{a} => {a, b}"),
    "moved": (
        "#[derive(Clone)] pub struct S { pub a: u8 } impl S { pub fn get(&self) {} } pub fn f(_: S) {}",
        "pub use other::Moved as S; pub fn f(_: other::Moved) {}",
        None,
    ),
    "moved_module": ("pub mod nested { pub fn f() {} }", "pub use other::nested;", None),
    "moved_by_glob": ("pub fn f() {}", "pub use other::nested::*;", None),
    "merged": ("pub struct A; pub struct B;", "pub use other::{Merged as A, Merged as B};", None),
    "additions": ("pub struct S;", "#[derive(Clone)] pub struct S; pub fn f() {}", None),
    "open_struct": ("#[non_exhaustive] pub struct S {}", "#[non_exhaustive] pub struct S { pub a: u8 }", None),
    "opaque_struct": ("pub struct S { a: u8 }", "pub struct S { b: u8, pub c: u8 }", None),
    "open_enum": ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }", None),
    "provided_methods": ("pub trait T { fn f(); }", "pub trait T { fn f() {} fn g() {} }", None),
    "future": ("pub async fn f() {}", f"pub async fn f() {{ {HOLDS_CELL} }}", "(result is Sync): removed"),
    "generic_future": (
        "pub struct S<A>(A); impl<A> S<A> { pub async fn f<T: Copy>(&self, _: &impl Copy, _: u8) {} }",
        f"pub struct S<A>(A); impl<A> S<A> {{ pub async fn f<T: Copy>(&self, _: &impl Copy, _: u8) {{ {HOLDS_CELL} }} }}",
        "(result is Sync): removed",
    ),
    "new_method": ("pub struct S;", "pub struct S; impl S { pub fn f() {} }", None),
    "new_hidden": ("", "#[doc(hidden)] pub fn f() {}", None),
    "new_type": ("", "pub enum E { A }", None),
    "new_open_type": ("", "#[non_exhaustive] pub enum E { A }", None),
    "hidden_module": ("", "#[doc(hidden)] pub mod internal { #[derive(Clone)] pub struct S; }", None),
    "internal_impl": (
        "pub trait T {}",
        "pub trait T {} mod m { pub struct S; impl super::T for S {} } #[doc(hidden)] pub mod internal { pub use super::m::S; }",
        None,
    ),
    "visible_module": ("", "pub mod internal {}", None),
    "leaked": ("", "#[doc(hidden)] pub mod internal { pub fn f() {} } pub use internal::f;", None),
    "restyled": ("pub fn f<T: Copy + Send>(a: T) {}", "pub const fn f<T>(b: T) where T: Send + Copy {}", None),
}


def api(workspace, version, other):
    sample = "\n".join(f"pub mod {name} {{ {case[version]} }}" for name, case in CASES.items())
    (workspace / "Cargo.toml").write_text('[workspace]\nresolver = "3"\nmembers = ["sample", "other"]\n')
    for name, source, dependencies in [("sample", sample, 'other.path = "../other"'), ("other", other, "")]:
        (workspace / name / "src").mkdir(parents=True)
        (workspace / name / "src/lib.rs").write_text(source)
        (workspace / name / "Cargo.toml").write_text(f'[package]\nname = "{name}"\nedition = "2024"\n[dependencies]\n{dependencies}')
    with pytest.MonkeyPatch.context() as patch:
        for variable in ("CARGO_TARGET_DIR", "CARGO_BUILD_BUILD_DIR"):
            patch.setenv(variable, str(workspace / "target"))
        subprocess.run(["cargo", "generate-lockfile", "--offline"], cwd=workspace, check=True)
        return read(workspace)


@pytest.fixture(scope="module")
def versions(tmp_path_factory):
    return api(tmp_path_factory.mktemp("old"), 0, ""), api(tmp_path_factory.mktemp("new"), 1, OTHER)


@pytest.fixture(scope="module")
def report(versions):
    old, new = versions
    assert old.breaks(old.baseline()) == {}
    return problems(new.breaks(old.baseline()), "")


@pytest.mark.parametrize("name", CASES)
def test_only_breaking_changes_are_reported(report, name):
    found, expected = "\n".join(line for line in report if f"sample::{name}::" in line), CASES[name][2]
    assert expected in found if expected else not found


def test_an_exception_accepts_exactly_one_change():
    exceptions = "# A reason.\nS.a: u8 => u16\n"
    assert problems({"S.a": "u8 => u16"}, exceptions) == []
    assert problems({"S.a": "u8 => u32"}, exceptions) == ["S.a: u8 => u32", "unused exception: S.a: u8 => u16"]


@pytest.mark.parametrize(
    "name, fails_if_closed, fails_if_open",
    [
        ("additions", True, False),
        ("open_struct", True, False),
        ("open_enum", True, False),
        ("new_method", True, False),
        ("new_hidden", True, False),
        ("new_type", True, True),
        ("new_open_type", True, False),
        ("hidden_module", False, False),
        ("internal_impl", False, False),
        ("visible_module", True, False),
        ("leaked", True, False),
        ("moved", False, False),
    ],
)
def test_only_open_crates_grow(versions, name, fails_if_closed, fails_if_open):
    old, new = versions
    for open_crates, fails in [((), fails_if_closed), (("sample",), fails_if_open)]:
        assert any(f"sample::{name}::" in subject for subject in new.additions(old.baseline(), open_crates)) == fails
