//! Histories of chaos runs, as EDN, from untrusted files.

use coffer_cluster_tests::history::edn;

/// A history that is accepted is written and read back the same.
pub fn edn(data: &[u8]) {
    let Ok(history) = edn::read(data) else { return };
    let mut written = Vec::new();
    edn::write(&history, &mut written).expect("what was read can be written");
    let again = edn::read(&written[..]).expect("what was written can be read");
    assert_eq!(history, again, "it is read back as it was");
}
