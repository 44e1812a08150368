//! The execution statistics of an operation.

use std::time::Instant;

use bson::{Document, doc};

use crate::{
    engine::{query::search::Reader, state::Cancel},
    error::StorageError,
};

/// Counts, and the duration.
#[derive(Clone, Copy, Debug, Default)]
pub struct Executed {
    /// Returned documents.
    pub returned: u64,
    /// The answer of a count.
    pub counted: Option<u64>,
    /// Documents that were passed to a sort or a pipeline.
    pub matches: u64,
    /// Index entries that were read.
    pub keys: u64,
    /// Documents that were read.
    pub documents: u64,
    /// Milliseconds.
    pub millis: u64,
}

impl Executed {
    /// Executes a read, which returns its number of documents.
    pub fn run(
        cancel: &Cancel,
        read: impl FnOnce(&Reader) -> Result<u64, StorageError>,
    ) -> Result<Self, StorageError> {
        let reader = Reader { cancel: cancel.clone(), ..Reader::default() };
        let begun = Instant::now();
        let returned = read(&reader)?;
        Ok(Self::of(&reader, begun, returned))
    }

    /// What `reader` has read since `begun`.
    pub fn of(reader: &Reader, begun: Instant, returned: u64) -> Self {
        Self {
            returned,
            counted: None,
            matches: reader.examined.matches(),
            keys: reader.examined.keys(),
            documents: reader.examined.documents(),
            millis: u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// `executionStats`, with the stages of `tree`.
    pub fn to_document(self, tree: &Document) -> Document {
        let returned = self.returned.cast_signed();
        let keys = self.keys.cast_signed();
        let documents = self.documents.cast_signed();
        let millis = self.millis.cast_signed();
        let mut stages = tree.clone();

        if let Some(counted) = self.counted {
            stages.insert("nCounted", counted.cast_signed());
        }
        self.count_in(&mut stages, self.returned);
        doc! {
            "executionSuccess": true,
            "nReturned": returned,
            "executionTimeMillis": millis,
            "totalKeysExamined": keys,
            "totalDocsExamined": documents,
            "executionStages": stages,
            "allPlansExecution": [],
        }
    }

    /// The statistics that every stage has. Stages aren't timed one by one: each shows the time of the operation.
    pub fn of_stage(self, returned: u64) -> Document {
        doc! {"nReturned": returned.cast_signed(), "executionTimeMillisEstimate": self.millis.cast_signed()}
    }

    /// The rows that a stage has read to return this many, as far as the totals show it.
    fn input_of(self, stage: &Document, returned: u64) -> u64 {
        let number = |field: &str| stage.get_i64(field).map_or(0, i64::cast_unsigned);
        match stage.get_str("stage") {
            Ok("FETCH") => self.documents,
            Ok("SORT") => self.matches.max(returned),
            Ok("SKIP") => returned.saturating_add(number("skipAmount")).min(self.keys.max(self.documents)),
            Ok("COUNT") => number("nCounted"),
            Ok("UPDATE") => number("nMatched"),
            Ok("DELETE") => number("nWouldDelete"),
            _ => returned,
        }
    }

    /// Adds the execution statistics to the stages, if each has a single scan.
    fn count_in(self, stage: &mut Document, returned: u64) {
        stage.extend(self.of_stage(returned));
        let read = self.input_of(stage, returned);
        match stage.get_str("stage") {
            Ok("COLLSCAN" | "IDHACK" | "FETCH") => {
                stage.insert("docsExamined", self.documents.cast_signed());
            }
            Ok("IXSCAN" | "COUNT_SCAN" | "DISTINCT_SCAN") => {
                stage.insert("keysExamined", self.keys.cast_signed());
            }
            _ => {}
        }
        if let Ok(input) = stage.get_document_mut("inputStage") {
            self.count_in(input, read);
        }
    }
}
