//! Explains how updates and deletes find their documents.

use std::time::Instant;

use bson::{Document, doc};
use coffer_document::{Collation, DocumentError, Filter, Match, Updated, decode_argument};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, command::Action};

use super::{
    Evaluation,
    selection::{DryRun, Selection, WriteTarget},
    update::Request,
};
use crate::{
    engine::{databases::Databases, state::Cancel},
    error::StorageError,
};

/// The plan of a write, and its effect.
pub struct WritePlan {
    /// The collection.
    pub collection: String,
    /// The matching documents.
    pub filter: Document,
    /// How it compares strings.
    pub collation: Collation,
    /// The stages of its plan.
    pub tree: Document,
    /// What it read, if executed as far as possible without changes.
    pub cost: Option<WriteCost>,
}

/// What the search of a write has read, and how long that took.
#[derive(Default)]
pub struct WriteCost {
    /// Index entries.
    pub keys: u64,
    /// Documents.
    pub documents: u64,
    /// Milliseconds.
    pub millis: u64,
}

impl WritePlan {
    /// Plans an update or a delete; with `runs` also searches for its documents, until `cancel` is set.
    ///
    /// # Errors
    /// Those of the command; `BadValue` for another command; it was cancelled.
    pub fn new(
        databases: &Databases,
        command: &Command,
        runs: bool,
        cancel: &Cancel,
    ) -> Result<(DatabaseId, Self), StorageError> {
        match &command.action {
            Some(Action::Update(action)) => {
                let database = DatabaseId(action.database_id);
                let state = databases.state(database)?;
                let evaluation = Evaluation::new(&state, command);
                let request = Request::parse(
                    action,
                    evaluation.variables_with(&action.r#let, &action.collation, &action.collection)?,
                )?;
                let mut modified = 0_i64;
                let mut matched = 0_i64;
                let may_change = |path: &str| request.update.may_change(path);
                let dry_run = DryRun { changes: Some(&may_change), runs, cancel };
                let mut plan =
                    Self::of(&evaluation, &action.collection, &request.wanted, &dry_run, &mut |found| {
                        matched += 1;
                        let updated = request.update.apply(&found.document, &request.wanted.filter)?;
                        modified += i64::from(!matches!(updated, Updated::Unchanged));
                        Ok(())
                    })?;
                plan.filter = decode_argument(&action.filter)?;
                let upserts = action.upsert && runs && matched == 0;
                plan.tree = doc! {"stage": "UPDATE", "inputStage": plan.tree};
                if runs {
                    plan.tree.extend(doc! {"nMatched": matched, "nWouldModify": modified, "nWouldUpsert": i64::from(upserts)});
                }
                Ok((database, plan))
            }
            Some(Action::Delete(action)) => {
                let database = DatabaseId(action.database_id);
                let state = databases.state(database)?;
                let evaluation = Evaluation::new(&state, command);
                let filter = decode_argument(&action.filter)?;
                let parsed = Filter::parse_query(
                    &filter,
                    evaluation.variables_with(&action.r#let, &action.collation, &action.collection)?,
                )?;
                let wanted = Selection::new(parsed, &action.sort, action.hint.as_ref(), action.multi, None)?;
                let mut deleted = 0_i64;
                let dry_run = DryRun { changes: None, runs, cancel };
                let plan = Self::of(&evaluation, &action.collection, &wanted, &dry_run, &mut |_| {
                    deleted += 1;
                    Ok(())
                })?;
                let mut tree = doc! {"stage": "DELETE", "inputStage": plan.tree};
                if runs {
                    tree.insert("nWouldDelete", deleted);
                }
                Ok((database, Self { filter, tree, ..plan }))
            }
            _ => Err(DocumentError::bad_value("explain supports only reads, updates and deletes").into()),
        }
    }

    fn of(
        evaluation: &Evaluation<'_>,
        collection: &str,
        wanted: &Selection,
        dry_run: &DryRun<'_>,
        seen: &mut dyn FnMut(Match) -> Result<(), StorageError>,
    ) -> Result<Self, StorageError> {
        let mut plan = Self {
            collection: collection.to_owned(),
            filter: Document::new(),
            collation: wanted.filter.collation().clone(),
            tree: doc! {"stage": "EOF"},
            cost: dry_run.runs.then(WriteCost::default),
        };
        if let Some(record) = evaluation.state.collection(collection)? {
            let begun = Instant::now();
            let searched = WriteTarget::new(evaluation, &record);
            let (tree, keys, documents) = searched.explain(wanted, dry_run, seen)?;
            plan.tree = tree;
            let millis = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            plan.cost = dry_run.runs.then_some(WriteCost { keys, documents, millis });
        }
        Ok(plan)
    }
}
