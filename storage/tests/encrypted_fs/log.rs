//! RocksDB's info log goes to `tracing`: warnings and errors only, without content.

use std::path::Path;
use std::sync::Arc;

use coffer_testkit::LogCapture;
use coffer_testkit::sim::{Fault, FaultKind, OpKind, SimDisk};
use tracing::Level;

use crate::support::*;

#[test]
fn warnings_are_told_and_content_is_not() {
    let capture = LogCapture::new("rocksdb");
    tracing::subscriber::set_global_default(capture.clone()).unwrap();
    let disk = Arc::new(SimDisk::new(64 << 20));
    let db = open(disk.clone(), keys(1), Path::new("/db")).unwrap();
    load(&db, 0..1_000);
    db.flush().unwrap();
    assert!(capture.heard().is_empty(), "information is not passed on");
    load(&db, 1_000..2_000);
    disk.inject(Fault {
        kind: FaultKind::Eio,
        op: Some(OpKind::Sync),
        path_contains: ".sst".to_owned(),
        after: 0,
        times: 1,
    });
    assert!(db.flush().is_err());
    drop(db);
    let heard = capture.heard();
    assert!(!heard.is_empty(), "the failed flush was not reported");
    for (level, text) in heard {
        assert!(level <= Level::WARN, "{level} {text}");
        assert!(!text.contains("plaintext"), "{text}");
    }
    assert!(!disk.files().iter().any(|f| f.to_string_lossy().contains("LOG")));
}
