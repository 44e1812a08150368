//! Small crates through the real rustdoc.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::breaks::{Break, find};
use crate::listing::{Item, lines, with_reexports};

const MESSAGES: &str = "
    pub struct Status { pub member: Member }
    pub struct Member { pub id: u64 }
    pub struct Internal { pub id: u64 }
    pub mod helpers { pub fn sum(_: u8) {} }
";

const DRIVER: &str = "
    pub use messages::{Status, helpers::*};
    impl From<messages::Internal> for Client { fn from(_: messages::Internal) -> Self { unreachable!() } }
    #[derive(Clone)] pub struct Summary { pub name: String }
    #[non_exhaustive] pub struct Options { pub limit: u32 }
    pub struct Client { id: u8 }
    pub enum Change { Set { key: u8 }, Unset }
    #[non_exhaustive] pub enum Error { Timeout }
    pub trait Source { fn next(&self); }
    impl Client { pub fn count(&self, _: &str) -> u64 { self.id.into() } }
";

/// The items of both crates, after `from` was replaced by `to` in their code.
fn items(from: &str, to: &str) -> Vec<Item> {
    let folder = tempfile::tempdir().unwrap();
    let run = |program: &str, arguments: &str| {
        let mut command = Command::new(Path::new(env!("CARGO")).with_file_name(program));
        command.current_dir(&folder).env("RUSTC_BOOTSTRAP", "1").args(["--edition=2024", "--crate-type=lib"]);
        let output = command.args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    fs::write(folder.path().join("messages.rs"), MESSAGES.replace(from, to)).unwrap();
    fs::write(folder.path().join("driver.rs"), DRIVER.replace(from, to)).unwrap();
    run("rustc", "messages.rs --emit=metadata");
    run("rustdoc", "messages.rs -Zunstable-options --output-format=json");
    run("rustdoc", "driver.rs -Zunstable-options --output-format=json --extern=messages=libmessages.rmeta");
    let json = folder.path().join("doc");
    with_reexports(&json.join("driver.json"), &[json.join("messages.json")]).unwrap()
}

#[test]
fn what_stops_a_program_from_compiling_is_a_break_and_nothing_else_is() {
    let released = items("Timeout", "Timeout");
    for (from, to, expected) in [
        ("pub name: String", "pub name: String, pub size: u64", Some("grown")),
        ("pub name: String", "pub name: String, size: u64", Some("changed")),
        ("pub name: String", "pub name: Box<str>", Some("changed")),
        ("#[derive(Clone)]", "", Some("changed")),
        ("Unset", "Unset, Reset", Some("grown")),
        ("key: u8", "key: u8, value: u8", Some("grown")),
        ("pub enum Change", "#[non_exhaustive] pub enum Change", Some("changed")),
        ("_: &str", "_: &str, _: bool", Some("changed")),
        ("{ id: u8 }", "{ id: u8, shared: std::rc::Rc<u8> }", Some("changed")),
        ("fn next(&self);", "fn next(&self); fn end(&self);", Some("grown")),
        ("pub member: Member", "pub member: Member, pub term: u64", Some("grown")),
        ("Member { pub id: u64 }", "Member { pub id: u32 }", Some("changed")),
        ("sum(_: u8)", "sum(_: u16)", Some("changed")),
        ("pub trait", "pub struct New { pub id: u8 } pub trait", Some("exhaustive")),
        ("pub trait", "pub enum New { One } pub trait", Some("exhaustive")),
        ("pub trait", "#[non_exhaustive] pub struct New { pub id: u8 } pub fn new() {} pub trait", None),
        ("pub limit: u32", "pub limit: u32, pub skip: u32", None),
        ("{ id: u8 }", "{ id: u8, pub name: String }", None),
        ("Timeout", "Timeout, Locked { tenant: String }", None),
        ("fn next(&self);", "fn next(&self); fn end(&self) {}", None),
        ("Internal { pub id: u64 }", "Internal { pub id: u8, pub term: u8 }", None),
    ] {
        let breaks = find(&lines(&released), &items(from, to));
        let first = breaks.first().map(|found| match found {
            Break::Changed(_) => "changed",
            Break::Grown(_) => "grown",
            Break::Exhaustive(_) => "exhaustive",
        });
        assert_eq!(first, expected, "{to}: {breaks:#?}");
    }
}
