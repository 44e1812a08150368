//! What yields the processors to requests.

use std::fs;

use rustix::process::{Pid, getpriority_process};

use crate::process::Member;

#[test]
fn only_compactions_run_at_a_lower_priority() {
    let member = Member::new();
    let running = member.start_serving();
    let normal = getpriority_process(Some(running.pid())).unwrap();
    let mut compacting = 0;
    for thread in fs::read_dir(format!("/proc/{}/task", running.pid().as_raw_nonzero())).unwrap().flatten() {
        let id = Pid::from_raw(thread.file_name().to_str().unwrap().parse().unwrap());
        match (fs::read_to_string(thread.path().join("comm")).as_deref(), getpriority_process(id)) {
            (Ok("rocksdb:low\n"), Ok(niceness)) => {
                assert_eq!(niceness, (normal + 5).min(19));
                compacting += 1;
            }
            (Ok(name), Ok(niceness)) => assert_eq!(niceness, normal, "{name}"),
            // It has ended meanwhile.
            _ => {}
        }
    }
    assert_eq!(compacting, 2);
}
