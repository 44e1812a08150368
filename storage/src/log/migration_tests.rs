//! Tests of the migration from the first log format (RocksDB) to segments. `cluster-tests/released` has such logs that
//! were written by actual releases.

use std::{path::Path, sync::Arc};

use coffer_keyring::KeyOwner;
use coffer_proto::internal::v1::{PeerRecord, RecordLogId, StoredLogId, StoredVote};
use coffer_testkit::SimDisk;
use prost::Message;

use super::fixture::{Content, Fixture, checkpoint, entry, id};
use crate::{
    StorageError,
    instance::{OpenKind, Opener, RingKeys},
    raft_types::{Vote, wire},
};

/// Writes a log of the first format with the entries 5 to 19, except the index `lacking`. The entries are in a table
/// file, and the other records in RocksDB's WAL. Returns the disk, and the content that the migration must produce.
fn first_format(fixture: &Fixture, lacking: Option<u64>) -> (SimDisk, Content) {
    let disk = SimDisk::new(64 << 20);
    let keys = Arc::new(RingKeys::new(fixture.keyring.clone(), KeyOwner::Raft));
    let opener = Opener::new(&Fixture::options(&disk), fixture.keyring.encryption_enabled());
    let db = opener.open(OpenKind::Log, Path::new("/member/raft"), keys, true).unwrap();
    let numbered = |letter: u8, number: u64| [[letter].as_slice(), &number.to_be_bytes()].concat();
    let entries: Vec<_> =
        (5..20).filter(|index| Some(*index) != lacking).map(|index| entry(1, index, 2000)).collect();
    for entry in &entries {
        db.put(numbered(b'l', entry.log_id.index), [vec![0; 8], wire::encode_entry(entry)].concat()).unwrap();
    }
    db.flush().unwrap();
    let vote = Vote::new_committed(1, 2);
    db.put(b"mv", StoredVote { format: 1, vote: Some(wire::vote_to_pb(&vote)) }.encode_to_vec()).unwrap();
    for (key, index) in [(b"mc", 17), (b"mp", 4), (b"ms", 3)] {
        db.put(key, StoredLogId { format: 1, log_id: Some(RecordLogId { term: 1, index }) }.encode_to_vec())
            .unwrap();
    }
    db.put(numbered(b'k', 1), checkpoint(9).encode_to_vec()).unwrap();
    let peer = PeerRecord { format: 1, member_id: 2, incarnation: 7, ..PeerRecord::default() };
    db.put(numbered(b'p', 2), peer.encode_to_vec()).unwrap();
    db.flush_wal(true).unwrap();
    drop(db);
    fixture.keyring.next_incarnation().unwrap();
    let committed = Some(id(1, 17));
    let purged = Some(id(1, 4));
    (disk, Content { vote: Some(vote), committed, purged, checkpoint: Some(checkpoint(9)), entries })
}

#[test]
fn a_migration_may_end_at_any_operation() {
    for fixture in Fixture::both() {
        let (before, content) = first_format(&fixture, None);
        for cut in 0.. {
            let disk = before.kill();
            disk.cut_power_at(cut);
            let is_whole = fixture.open(&disk).is_ok();
            for left in [disk.power_loss(cut), disk.kill()] {
                let log = fixture.open(&left).unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
                assert_eq!(Content::of(&log).unwrap(), content, "cut at {cut}");
                assert_eq!((log.shredded_end(), log.checkpoint_end()), (4, 10));
                assert_eq!(log.peer_memory().stamp_of(2).map(|stamp| stamp.incarnation), Some(7));
                let files = left.files();
                assert!(files.iter().all(|path| path.to_string_lossy().contains("/segment-")), "{files:?}");
            }
            if is_whole {
                assert!(cut > 30, "{cut} operations");
                break;
            }
        }
    }
}

#[test]
fn a_log_with_a_hole_is_refused_and_stays_as_it_is() {
    let [fixture, _] = Fixture::both();
    let (disk, _) = first_format(&fixture, Some(11));
    let refused = fixture.open(&disk);
    assert!(matches!(refused, Err(StorageError::RolledBack { what }) if what.contains("entry 11")));
    assert!(disk.files().contains(&"/member/raft/CURRENT".into()));
    assert!(!disk.files().iter().any(|path| path.to_string_lossy().contains("/segment-")));
}
