//! A document that a write has found.

use bson::Document;
use coffer_document::{DocumentError, Excerpt, Match, decode_stored};

use crate::engine::state::{DocumentBytes, StoredDocument, to_bytes};

/// A match, decoded as far as its write needs.
pub struct Selected<'a> {
    /// See [`Match::id`].
    pub id: Vec<u8>,
    /// Those of the excerpt, or all.
    pub fields: Document,
    stored: Option<(&'a Excerpt, DocumentBytes<'static>)>,
}

impl<'a> Selected<'a> {
    pub(super) fn whole(id: Vec<u8>, fields: Document) -> Self {
        Self { id, fields, stored: None }
    }

    pub(super) fn new(
        found: Match<StoredDocument<'static>>,
        excerpt: Option<&'a Excerpt>,
    ) -> Result<Self, DocumentError> {
        let Some(excerpt) = excerpt else { return Ok(Self::whole(found.id, found.document.into_decoded()?)) };
        let bytes = found.document.into_encoded()?;
        Ok(match excerpt.decode(&bytes)? {
            Some(fields) => Self { id: found.id, fields, stored: Some((excerpt, bytes)) },
            None => Self::whole(found.id, decode_stored(&bytes)?),
        })
    }

    /// The whole document, with these `fields` in place of its own.
    ///
    /// # Errors
    /// It is too large.
    pub fn encode_with(&self, fields: &Document) -> Result<Vec<u8>, DocumentError> {
        match &self.stored {
            Some((excerpt, bytes)) => excerpt.splice(bytes, fields),
            None => to_bytes(fields),
        }
    }
}

#[cfg(test)]
mod tests {
    use bson::{Bson, doc};
    use coffer_keyring::DatabaseId;
    use coffer_proto::internal::v1::{Command, DeleteDocuments, UpdateDocuments, command::Action};
    use rand::{RngExt, seq::IndexedRandom};

    use super::*;
    use crate::{
        engine::evaluate::{Evaluator, Leading, evaluate},
        raft_types::FEATURE,
        testing::{
            TestNode,
            commands::{build_all, code, create_database, create_indexes, insert},
        },
    };

    const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "language", "other", "more"];

    fn value(random: &mut impl RngExt) -> Bson {
        let values = bson::bson!([1, 2, null, [1, 3], {"x": 1}, "spanish", "english", "running"]);
        values.as_array().unwrap().choose(random).unwrap().clone()
    }

    fn update(database_id: u64, id: i32, update: &Document, return_document: i32) -> Action {
        Action::Update(UpdateDocuments {
            database_id,
            collection: "c".into(),
            filter: to_bytes(&doc! {"_id": id}).unwrap().into(),
            update: to_bytes(update).unwrap().into(),
            return_document,
            ..Default::default()
        })
    }

    #[test]
    fn a_write_of_some_fields_has_the_effect_that_members_get_from_whole_documents() {
        let dir = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let mut node = TestNode::open(dir.path(), 1);
        let db = node.run(create_database("d")).database_id;
        let indexes = [
            doc! {"key": {"a": 1, "b": 1}, "unique": true, "partialFilterExpression": {"c": {"$gt": 0}}},
            doc! {"key": {"d": "text"}},
            doc! {"key": {"e.$**": 1}},
        ];
        assert_eq!(code(&node.run(create_indexes(db, "c", &indexes))), 0);
        build_all(&mut node, 100);
        let mut modified = 0;
        let mut refused = 0;
        for round in 0..600 {
            let id = random.random_range(0..4);
            node.run(insert(db, "c", &[doc! {"_id": id, "kept": round, "d": "running", "c": id}]));
            let [one, other] = [(); 2].map(|()| *NAMES.choose(&mut random).unwrap());
            let action = match random.random_range(0..20) {
                0 => Action::Delete(DeleteDocuments {
                    database_id: db,
                    collection: "c".into(),
                    filter: to_bytes(&doc! {"_id": id}).unwrap().into(),
                    ..Default::default()
                }),
                1..4 => update(db, id, &doc! {"$rename": {one: other}}, round % 3),
                _ => update(db, id, &doc! {"$set": {one: value(&mut random)}}, round % 3),
            };
            let command = Command { feature: FEATURE, action: Some(action.clone()), ..Command::default() };
            let state = node.engine.databases().state(DatabaseId(db)).unwrap();
            let [leader, members] = [Evaluator::Leader, Evaluator::Members]
                .map(|who| evaluate(&state, &command, 0, who, Leading::default()).unwrap());
            assert!(
                leader.result == members.result && leader.changes.keys().eq(members.changes.keys()),
                "{round}"
            );
            modified += leader.result.modified;
            refused += usize::from(code(&node.run(action)) != 0);
        }
        assert!(modified > 200 && refused > 10, "{modified} and {refused}");
    }

    #[test]
    fn the_fields_that_stay_encoded_count_for_the_size() {
        let excerpt = Excerpt::of_delete([]).unwrap();
        let stored =
            to_bytes(&doc! {"_id": 1, "long": "x".repeat(coffer_document::MAX_DOCUMENT_BYTES - 30)}).unwrap();
        let found = Match { id: Vec::new(), document: StoredDocument::new(stored), rank: None };
        let selected = Selected::new(found, Some(&excerpt)).unwrap();
        assert_eq!(selected.fields, doc! {"_id": 1});
        assert!(selected.encode_with(&doc! {"_id": 1, "a": true}).is_ok());
        assert_eq!(selected.encode_with(&doc! {"_id": 1, "a": 1}).unwrap_err().code, 17419);
    }
}
