//! A member's background work runs as jobs of one runner (`node/replica/src/jobs`), which reports every failure and every step that hangs.
//! A loop outside of the runner would fail unnoticed.

use crate::in_root;
use crate::sources::sources;

/// The crates that run inside a member.
const CRATES: [&str; 10] = [
    "node",
    "node/access",
    "node/archive",
    "node/backup",
    "node/commands",
    "node/front",
    "node/keys",
    "node/replica",
    "node/tenancy",
    "storage",
];

/// What a background loop calls between two rounds of its work.
const WAITS: [&str; 7] =
    ["sleep(", "sleep_until(", ".tick()", ".changed()", ".notified()", "timeout(", "timeout_at("];

/// The files that may have such a loop, by reason.
const EXEMPT: [(&str, &[&str]); 4] = [
    (
        "the monitors of customer keys have threads of their own, so that nothing else can delay a revocation",
        &[
            "node/keys/src/cmk/standby.rs",
            "node/keys/src/tenants/key_task.rs",
            "node/keys/src/tenants/lingering_key.rs",
        ],
    ),
    (
        "the loop wipes the stack of the process's main thread, on which no job runs",
        &["node/src/runtime_stacks.rs"],
    ),
    (
        "the loop serves requests as they arrive",
        &[
            "node/replica/src/proposal_queue.rs",
            "node/replica/src/sequencers/mod.rs",
            "node/src/metrics/http.rs",
        ],
    ),
    (
        "the loop belongs to one call, connection or backup, and ends with it",
        &[
            "node/backup/src/calls/restore.rs",
            "node/backup/src/worker/pace.rs",
            "node/front/src/grpc/forward/links.rs",
            "node/front/src/grpc/stream.rs",
            "node/replica/src/transport/receive_copy.rs",
            "node/tenancy/src/export.rs",
        ],
    ),
];

/// Whether `code` has a loop that waits between its rounds, and that either has no exit or may be the body of a spawned task.
fn has_background_loop(code: &str) -> bool {
    let lines = Vec::from_iter(code.lines().filter(|line| !line.trim_start().starts_with("//")));
    let spawns = lines.iter().any(|line| line.contains("spawn("));
    let indent = |line: &str| line.len() - line.trim_start().len();
    lines.iter().enumerate().any(|(at, head)| {
        let is_endless = head.ends_with("loop {");
        if !is_endless && !head.trim_start().starts_with("while ") {
            return false;
        }
        let is_inside = |line: &&&str| indent(line) != indent(head) || !line.trim_start().starts_with('}');
        let rest = lines[at + 1..].iter().take_while(is_inside);
        let body = Vec::from_iter([head].into_iter().chain(rest).copied()).join("\n");
        let has_any = |words: &[&str]| words.iter().any(|word| body.contains(word));
        has_any(&WAITS) && (spawns || (is_endless && !has_any(&["return", "break", "?"])))
    })
}

#[test]
fn only_exempt_files_have_a_background_loop() {
    let mut found = Vec::new();
    for (path, text) in CRATES.iter().flat_map(|folder| sources(&in_root(folder).join("src"))) {
        let name = path.strip_prefix(in_root("")).unwrap().display().to_string();
        let is_test = ["tests", "testing", "simulation"].iter().any(|word| name.contains(word));
        if !is_test && has_background_loop(text.split("#[cfg(test)]\nmod tests").next().unwrap()) {
            found.push(name);
        }
    }
    found.retain(|name| !EXEMPT.iter().any(|(_, paths)| paths.contains(&name.as_str())));
    assert!(found.is_empty(), "make the loop a job of coffer_replica::jobs in {found:#?}");
}

#[test]
fn endless_and_spawned_loops_count_but_a_wait_for_a_condition_does_not() {
    assert!(has_background_loop("loop {\n    work();\n\n    sleep(PAUSE).await;\n}"));
    assert!(has_background_loop(
        "spawn(async {\n    while changes.changed().await.is_ok() {\n        work();\n    }\n});"
    ));
    assert!(!has_background_loop("while !is_done() {\n    sleep(PAUSE).await;\n}"));
    assert!(!has_background_loop("loop {\n    try_once()?;\n    sleep(PAUSE).await;\n}"));
}
