//! The stages after `$changeStream`, which see one event at a time.

use std::{fmt, sync::Arc};

use bson::{Bson, Document};

use super::{
    operator::{Transform, transform},
    optimizer::flag,
    parse::{Written, parse},
    stages::{PipelineKind, Stage},
};
use crate::limits::Limits;
use crate::{DocumentError, Variables, path::is_operator_name, work};

/// A stage that converts an event to at most one.
type EventStage = Arc<dyn Fn(Document, &Variables) -> Result<Option<Document>, DocumentError> + Send + Sync>;

/// The stages of a change stream that filter and reshape its events. Cheap to clone.
///
/// ```
/// use bson::doc;
/// use coffer_document::EventPipeline;
/// let stages = [doc! {"$match": {"operationType": "insert"}}, doc! {"$unset": "operationType"}];
/// let pipeline = EventPipeline::parse(&stages, &Default::default())?;
/// assert_eq!(pipeline.apply(doc! {"_id": 1, "operationType": "insert"})?, Some(doc! {"_id": 1}));
/// assert_eq!(pipeline.apply(doc! {"_id": 2, "operationType": "delete"})?, None);
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct EventPipeline {
    stages: Vec<EventStage>,
    variables: Arc<Variables>,
}

impl EventPipeline {
    /// Parses the stages after `$changeStream`, without a final `$changeStreamSplitLargeEvent`.
    ///
    /// # Errors
    ///
    /// `IllegalOperation` for a stage that change streams don't permit; 40602 for another `$changeStream`; 7182802 for
    /// `$changeStreamSplitLargeEvent`; those of [`crate::Pipeline::parse`].
    pub fn parse(stages: &[Document], variables: &Arc<Variables>) -> Result<Self, DocumentError> {
        let mut variables = Variables::clone(variables);
        variables.limits = Limits::EVENT;
        let variables = Arc::new(variables);
        let parsed = parse(stages, &Default::default(), &variables, PipelineKind::Events, 0)?;
        let stages = parsed.stages.into_iter().map(event_stage).collect::<Result<_, _>>()?;
        Ok(Self { stages, variables })
    }

    /// Whether a stage computes nothing, so that it can't bring one field's value into another.
    ///
    /// ```
    /// # use {bson::{Decimal128, doc}, coffer_document::EventPipeline};
    /// let one: Decimal128 = "1".parse().unwrap();
    /// assert!(EventPipeline::only_removes(&doc! {"$project": {"a": true, "b": {"c": one}}}));
    /// assert!(!EventPipeline::only_removes(&doc! {"$project": {"a": "$b"}}));
    /// assert!(!EventPipeline::only_removes(&doc! {"$project": {"a": {"$literal": 1}}}));
    /// ```
    pub fn only_removes(stage: &Document) -> bool {
        stage.contains_key("$unset") || stage.get("$project").is_some_and(only_selects)
    }

    /// Whether it has no stages, so that events need not be decoded.
    pub fn is_empty(&self) -> bool {
        self.stages.is_empty()
    }

    /// Applies the stages to an event, as [`crate::decode_stored`] returns it; None if they filter it out. The caller
    /// checks that the result still has its resume token.
    ///
    /// # Errors
    ///
    /// Those of the stages; `MaxTimeMSExpired` past [`crate::MAX_EXPRESSION_STEPS`] for all of them;
    /// `BSONObjectTooLarge` and `Overflow` for a result past [`crate::MAX_EVENT_BYTES`] or [`crate::MAX_EVENT_NESTING`].
    pub fn apply(&self, event: Document) -> Result<Option<Document>, DocumentError> {
        work::for_document(|| self.apply_stages(event))
    }

    fn apply_stages(&self, mut event: Document) -> Result<Option<Document>, DocumentError> {
        for stage in &self.stages {
            // Expressions count their steps, but check only their own.
            work::spend(0)?;
            let Some(next) = stage(event, &self.variables)? else { return Ok(None) };
            event = next;
        }
        Ok(Some(event))
    }
}

fn only_selects(projection: &Bson) -> bool {
    match projection {
        Bson::Document(fields) => {
            fields.iter().all(|(name, value)| !is_operator_name(name) && only_selects(value))
        }
        value => flag(value).is_some(),
    }
}

fn event_stage(written: Written) -> Result<EventStage, DocumentError> {
    fn of<T: Transform + 'static>(stage: Arc<T>) -> EventStage {
        Arc::new(move |event, variables| transform(&*stage, event, variables))
    }
    match written.stage {
        Stage::Match(stage) => Ok(of(stage)),
        Stage::Project(stage) => Ok(of(stage)),
        Stage::AddFields(stage) => Ok(of(stage)),
        Stage::ReplaceRoot(stage) => Ok(of(stage)),
        Stage::Redact(stage) => Ok(of(stage)),
        _ => Err(not_permitted(&written.name)),
    }
}

/// The error for a stage that can't follow `$changeStream`.
pub(super) fn not_permitted(name: &str) -> DocumentError {
    DocumentError::illegal_operation(format!(
        "{name} is not permitted in a $changeStream pipeline; use $match, $project, $set, $addFields, $unset, \
         $replaceRoot, $replaceWith and $redact"
    ))
}

/// The error for `$changeStreamSplitLargeEvent` in any other pipeline.
pub(super) fn split_without_stream() -> DocumentError {
    DocumentError::illegal_operation(
        "$changeStreamSplitLargeEvent can only be used in a $changeStream pipeline",
    )
}

impl fmt::Debug for EventPipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventPipeline").field("stages", &self.stages.len()).finish_non_exhaustive()
    }
}
