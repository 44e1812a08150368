//! The modules of the engine, the commands and the console: each uses only those on the floors below it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::iter::Peekable;
use std::path::Path;

use crate::in_root;

/// From the ground up; those on one floor do not know each other. `ARCHITECTURE.md` draws them.
const ENGINE: &[&[&str]] = &[
    &["state", "snapshot_traffic", "copies"],
    &["records"],
    &["databases"],
    &["evaluate", "system", "sessions", "keys", "repairs", "cost"],
    &["streams"],
    &["query", "apply"],
    &["transaction", "log_archive", "recovery"],
    &["sequencer", "tenants"],
    &["engine"],
    &["amendments"],
    &["restoration"],
];

const COMMANDS: &[&[&str]] = &[
    &["abandoned"],
    &[
        "index_builds",
        "kinds",
        "log_level",
        "needs",
        "reply_bytes",
        "services",
        "shape_id",
        "staged_users",
        "timestamps",
        "topology",
    ],
    &["cursors", "fields"],
    &["command", "spec"],
    &["arguments"],
    &["capped", "reply", "stable_api", "transactions", "validation", "weight"],
    &["latency", "read"],
    &["activity", "monitor", "user_documents"],
    &["context", "internal_collections"],
    &["tenants"],
    &["consistency", "maintenance", "write", "write_concern"],
    &["call"],
    &["subjects"],
    &["attempts", "authorize", "collection_kinds", "query", "tail"],
    &["first_batch", "output"],
    &["handlers"],
    &["dumps"],
    &["table"],
    &["nature", "run"],
];

const CONSOLE: &[&[&str]] = &[
    &["prose"],
    &["routes", "widgets", "revocation"],
    &["charts", "sessions", "tenant_view", "visit"],
    &["banners", "entrance", "own_page"],
    &["pages", "provider"],
];

/// The most files of the engine that have methods of one type.
const MAX_IMPL_FILES: usize = 5;

/// The code of a file, without comments and tests.
fn code(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap();
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    product.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// The code of each module in `folder`, by its path below `module`.
fn modules(folder: &Path, module: &[String]) -> BTreeMap<Vec<String>, String> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let own = if name == "mod" || name == "lib" {
            module.to_vec()
        } else {
            [module, std::slice::from_ref(&name)].concat()
        };
        match path.is_dir() {
            true => found.extend(modules(&path, &own)),
            false if name == "tests" || path.extension().is_none_or(|extension| extension != "rs") => {}
            false => found.extend([(own, code(&path))]),
        }
    }
    found
}

/// All paths in `code` that begin with a word that `is_root`, each leaf of a `use` tree on its own.
fn paths(code: &str, is_root: impl Fn(&str) -> bool) -> Vec<Vec<String>> {
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_';
    let spaced: String =
        code.chars().map(|c| if is_in_word(c) { c.to_string() } else { format!(" {c} ") }).collect();
    let spaced = spaced.replace(":  :", "::");
    let mut tokens = spaced.split_whitespace().peekable();
    let mut found = Vec::new();
    while let Some(token) = tokens.peek() {
        match is_root(token) {
            true => read_tree(&mut tokens, Vec::new(), &mut found),
            false => _ = tokens.next(),
        }
    }
    found
}

fn read_tree<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    mut path: Vec<String>,
    found: &mut Vec<Vec<String>>,
) {
    if tokens.next_if_eq(&"{").is_some() {
        while tokens.next_if_eq(&"}").is_none() {
            read_tree(tokens, path.clone(), found);
            tokens.next_if_eq(&",");
        }
        return;
    }
    path.push(tokens.next().unwrap().to_owned());
    match tokens.next_if_eq(&"::") {
        Some(_) => read_tree(tokens, path, found),
        None => found.push(path),
    }
}

/// Which of the modules in a folder uses which, also through what the folder exports.
fn arrows(path: &str) -> (BTreeSet<String>, BTreeSet<(String, String)>) {
    let top = path.rsplit('/').next().unwrap().to_owned();
    let all = modules(&in_root(path), std::slice::from_ref(&top));
    let rooms: BTreeSet<String> = all.keys().filter_map(|module| module.get(1).cloned()).collect();
    let exported: BTreeMap<_, _> = paths(&all[&vec![top.clone()]], |word| rooms.contains(word))
        .into_iter()
        .map(|path| (path.last().unwrap().clone(), path[0].clone()))
        .collect();
    let mut arrows = BTreeSet::new();
    for (module, code) in all.iter().filter(|(module, _)| module.len() > 1) {
        for path in paths(code, |word| matches!(word, "crate" | "super")) {
            let up = path.iter().take_while(|word| *word == "super").count();
            let whole = match up {
                0 if top == "src" => [std::slice::from_ref(&top), &path[1..]].concat(),
                0 => path[1..].to_vec(),
                _ => [&module[..module.len().saturating_sub(up)], &path[up..]].concat(),
            };
            let name = match &whole[..] {
                [first, name, ..] if *first == top => name,
                [exported_by_crate] if *exported_by_crate != top => exported_by_crate,
                _ => continue,
            };
            let used = rooms
                .get(name)
                .filter(|_| whole[0] == top)
                .or(exported.get(name))
                .filter(|used| **used != module[1]);
            arrows.extend(used.map(|used| (module[1].clone(), used.clone())));
        }
    }
    (rooms, arrows)
}

fn check_floors(path: &str, floors: &[&[&str]]) {
    let (rooms, arrows) = arrows(path);
    assert_eq!(rooms, floors.concat().into_iter().map(str::to_owned).collect(), "each module has a floor");
    assert!(arrows.len() >= floors.len(), "the imports were not found: {arrows:?}");
    let floor = |room: &str| floors.iter().position(|floor| floor.contains(&room));
    let upward: Vec<_> = arrows.iter().filter(|(user, used)| floor(used) >= floor(user)).collect();
    assert!(upward.is_empty(), "these use a module that is not below them: {upward:?}");
}

#[test]
fn the_modules_of_the_engine_use_only_the_floors_below_them() {
    check_floors("storage/src/engine", ENGINE);
}

#[test]
fn the_modules_of_the_commands_use_only_the_floors_below_them() {
    check_floors("node/commands/src", COMMANDS);
}

#[test]
fn only_one_type_and_the_legacy_modules_compare_versions() {
    let is_version =
        |word: &str| word.ends_with("feature") || word.contains("FEATURE") || word.contains(".since()");
    for path in ["storage/src", "document/src", "node"] {
        for (module, code) in modules(&in_root(path), &[]) {
            if module.iter().any(|name| ["legacy", "testing", "tests"].contains(&name.as_str()))
                || module == ["raft_types", "feature"]
            {
                continue;
            }
            let words: Vec<_> = code.split_whitespace().collect();
            let is_order = |word: &str| matches!(word, "<" | "<=" | ">" | ">=");
            let found = words
                .windows(3)
                .find(|words| is_order(words[1]) && (is_version(words[0]) || is_version(words[2])));
            assert_eq!(found, None, "{path}: {module:?}");
        }
    }
}

#[test]
fn the_modules_of_the_console_use_only_the_floors_below_them() {
    check_floors("admin/src/console", CONSOLE);
}

#[test]
fn no_type_of_the_engine_is_spread_over_many_files() {
    let mut files = BTreeMap::<String, usize>::new();
    for code in modules(&in_root("storage/src/engine"), &[]).values() {
        let heads = code.lines().filter(|line| line.starts_with("impl") && !line.contains(" for "));
        let names =
            heads.filter_map(|line| line.trim_end_matches(" {").rsplit(' ').next()?.split('<').next());
        for name in names.collect::<BTreeSet<_>>() {
            *files.entry(name.to_owned()).or_default() += 1;
        }
    }
    assert_eq!(files["Engine"], 1);
    files.retain(|_, count| *count > MAX_IMPL_FILES);
    assert!(files.is_empty(), "{files:?}");
}
