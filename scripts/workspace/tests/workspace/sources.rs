//! Rules for the sources of every crate.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{in_root, manifest, members};

/// The Rust files below `folder` with their text, without those of crates within it.
pub(crate) fn sources(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() && !path.join("Cargo.toml").exists() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push((path.clone(), fs::read_to_string(path).unwrap()));
        }
    }
    found
}

#[test]
fn no_code_behaves_differently_in_its_tests() {
    for member in members() {
        for (path, text) in sources(&in_root(&member).join("src")) {
            let differs =
                ["cfg!(test)", "cfg!(not(test))", "cfg(not(test))"].iter().any(|way| text.contains(way));
            assert!(!differs, "{}: pass the difference in as a value, such as a threshold", path.display());
        }
    }
}

#[test]
fn crates_with_unsafe_code_or_debug_assertions_are_tested_with_them() {
    let profiles = manifest(".")["profile"]["dev"]["package"].clone();
    for member in members() {
        let name = manifest(&member)["package"]["name"].as_str().unwrap().to_owned();
        let setting = profiles.get(&name).and_then(|profile| profile.get("debug-assertions"));
        if setting.is_some_and(|is_on| is_on.as_bool() == Some(false)) {
            for (path, text) in sources(&in_root(&member).join("src")) {
                let signs = ["debug_assert!", "debug_assert_", "debug_assertions", "unsafe {"];
                let needs_them = signs.iter().any(|sign| text.contains(sign));
                assert!(!needs_them, "{}: turn on debug assertions for {name} in Cargo.toml", path.display());
            }
        }
    }
}

#[test]
fn every_dependency_is_used() {
    // Named only by generated code, by an attribute, by a feature, or by a file of another crate that is included by its path.
    let indirect = [
        ("cluster-tests", "coffer-archive"),
        ("node", "coffer-aws"),
        ("proto", "bytes"),
        ("proto", "tonic-prost"),
        ("libs/testkit", "hex"),
    ];
    let mut unused = Vec::new();
    for member in members().into_iter().filter(|member| member != "scripts/workspace/features") {
        let code: String = sources(&in_root(&member)).into_iter().map(|(_, text)| text).collect();
        let manifest = manifest(&member);
        let sections =
            ["dependencies", "dev-dependencies", "build-dependencies"].map(|name| manifest.get(name));
        for name in sections.into_iter().flatten().flat_map(|section| section.as_table().unwrap().keys()) {
            let library = if name == "md-5" { "md5".to_owned() } else { name.replace('-', "_") };
            if !names_library(&code, &library) && !indirect.contains(&(&member, name)) {
                unused.push(format!("{member}: {name}"));
            }
        }
    }
    assert!(unused.is_empty(), "remove these dependencies: {unused:#?}");
}

/// Whether a path in `code` begins with `library`.
fn names_library(code: &str, library: &str) -> bool {
    code.match_indices(library).any(|(at, _)| {
        let before = code[..at].strip_suffix("::").unwrap_or(&code[..at]);
        let after = &code[at + library.len()..];
        let begins_path = !before.ends_with(|c: char| c.is_alphanumeric() || c == '_');
        begins_path && (after.starts_with("::") || before.ends_with("use "))
    })
}
