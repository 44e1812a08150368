//! Events that share their documents with the collection.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{DeleteDocuments, LostEvents, TrimEvents, UpdateDocuments};
use rand::RngExt;

use super::*;
use crate::instance::Key;

fn stored_bytes(member: &Member, prefix: &[u8]) -> usize {
    let state = member.node.engine.databases().state(DatabaseId(member.a)).unwrap();
    state.with_prefix(prefix).map(|item| item.unwrap().1.len()).sum()
}

fn trim_through(member: &mut Member, log_index: u64) {
    let through = Some(LostEvents { format: wire::FORMAT, log_index, wall_ms: 0 });
    member.node.run(Action::TrimEvents(TrimEvents { database_id: member.a, through }));
}

#[test]
fn a_bulk_insert_is_stored_once_and_counts_whole_for_the_retention() {
    let mut member = Member::new();
    let documents: Vec<_> = (0..1000).map(|id| doc! {"_id": id, "pad": "x".repeat(1000)}).collect();
    member.node.run(insert(member.a, "c", &documents));
    assert!(stored_bytes(&member, Key::EVENTS) < 30_000);
    member.retain(Retention { bytes: 1_000_000, ..Retention::default() });
    assert_eq!(member.trim(0), 1);
}

#[test]
fn inserts_keep_their_documents_through_changes_and_drops_until_they_are_trimmed() {
    let mut member = Member::new();
    let mut random = coffer_testkit::seeded();
    let a = member.a;
    let mut inserted = Vec::new();
    let mut trimmed = 0;
    let mut next_id = 0;
    let mut saved = 0;
    let drop_of = |name: &str| Action::DropCollection(DropCollection { database_id: a, name: name.into() });
    for step in 0..300 {
        let name = ["c", "d"][random.random_range(0..2)];
        let some = doc! {"_id": {"$mod": [3, random.random_range(0..3)]}};
        match random.random_range(0..12) {
            0..4 => {
                let ids = next_id..next_id + random.random_range(1..12);
                let length = [10, 300, 16_000][random.random_range(0..3)];
                next_id = ids.end;
                let documents: Vec<_> = ids.map(|id| doc! {"_id": id, "pad": "x".repeat(length)}).collect();
                member.run_with(insert(a, name, &documents), |command| command.now_ms = step * 200);
                let index = member.node.engine.databases().published_index();
                inserted.extend(documents.into_iter().map(|document| (index, document)));
            }
            4..8 => {
                let update = update(a, name, some, doc! {"$inc": {"n": 1}});
                member.node.run(Action::Update(UpdateDocuments { multi: true, ..update }));
            }
            8 => drop(
                member.node.run(Action::Delete(DeleteDocuments { multi: true, ..delete(a, name, some) })),
            ),
            9 => drop(member.node.run(drop_of(name))),
            _ => {
                trimmed = inserted.get(inserted.len() / 4).map_or(trimmed, |(index, _)| *index);
                inserted.retain(|(index, _)| *index > trimmed);
                trim_through(&mut member, trimmed);
            }
        }
        saved += stored_bytes(&member, Key::ORIGINALS);
        let events = member.events(Watched::Set, Start::At(ClusterTime(trimmed + 1).timestamp())).unwrap();
        let documents = events.iter().filter_map(|event| event.get_document("fullDocument").ok());
        assert!(documents.eq(inserted.iter().map(|(_, document)| document)));
    }
    assert!(saved > 0);
    let [_, last] = ["c", "d"].map(|name| member.node.run(drop_of(name)).applied_index);
    trim_through(&mut member, last);
    for prefix in [Key::DOCUMENTS, Key::SHARING, b"u", Key::ORIGINALS] {
        assert_eq!(stored_bytes(&member, prefix), 0, "{prefix:?}");
    }
}
