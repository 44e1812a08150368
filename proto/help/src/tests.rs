use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use coffer_proto::help::{HelpCode, find};

use super::page;

/// The sections of a page, in order; the last one is optional.
const SECTIONS: [&str; 5] =
    ["What happened", "What Coffer does", "What to do", "How to verify", "AWS details"];

fn pages() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/help")
}

#[test]
fn every_page_is_of_a_code_and_every_code_has_one() {
    let files: BTreeSet<_> = fs::read_dir(pages())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name != "README.md")
        .collect();
    let codes: BTreeSet<_> = HelpCode::ALL.iter().map(|code| format!("{code}.md")).collect();
    assert_eq!(files, codes);
}

#[test]
fn a_page_begins_with_its_title_and_has_all_sections() {
    for code in HelpCode::ALL {
        let page = page(*code);
        assert_eq!(page.lines().next(), Some(format!("# {code}: {}", code.title()).as_str()));
        let found: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("## ")).collect();
        assert!(found == SECTIONS || found == SECTIONS[..4], "{code}: {found:?}");
        for section in page.split("\n## ").skip(1) {
            let text = section.split_once('\n').map_or("", |(_, text)| text.trim());
            assert!(!text.is_empty(), "{code}: an empty section");
        }
        assert!(page.ends_with('\n'), "{code}");
    }
}

#[test]
fn pages_name_only_codes_that_there_are() {
    for code in HelpCode::ALL {
        for (at, _) in page(*code).match_indices("CK0") {
            let named = &page(*code)[at..at + 6];
            assert!(find(named).is_some(), "{code} names {named}");
        }
    }
}

#[test]
fn the_index_is_the_table() {
    let index = fs::read_to_string(pages().join("README.md")).unwrap();
    let rows: Vec<_> = index.lines().filter(|line| line.starts_with("| [CK")).map(str::to_owned).collect();
    let table: Vec<_> = HelpCode::ALL
        .iter()
        .map(|code| format!("| [{code}]({code}.md) | {} | {} |", code.title(), code.remedy()))
        .collect();
    assert_eq!(rows, table);
}
