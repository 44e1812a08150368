//! Parses stages and checks their positions.

use std::{collections::BTreeMap, sync::Arc};

use bson::{Bson, Document};

use super::{
    SearchStage, argument_types, events,
    output::{MergeStage, Output, parse_out},
    scoring::{Fusion, is_fusion},
    source::Source,
    stages::{PipelineKind, Scope, Stage},
};
use crate::ErrorCode;
use crate::{
    DocumentError, Variables,
    decode::measure,
    limits::{MAX_PIPELINE_DEPTH, MAX_PIPELINE_STAGES},
    memory,
};

/// A stage with its specification, which is needed for reordering.
#[derive(Clone)]
pub(super) struct Written {
    pub(super) name: String,
    pub(super) argument: Arc<Bson>,
    pub(super) stage: Stage,
}

/// The parts of a pipeline in their original order.
pub(super) struct Parsed {
    pub(super) source: Source,
    pub(super) stages: Vec<Written>,
    pub(super) output: Option<Output>,
    pub(super) nested: Nested,
}

/// The stages that contain pipelines, by their distance from the end of theirs. A pipeline that ends with the same stages takes them from
/// here: parsing them again would double the work with each level.
#[derive(Clone, Default)]
pub(super) struct Nested(BTreeMap<usize, Stage>);

/// Reads the stages of a pipeline, which ends as the one that had the `known` stages.
pub(super) fn parse(
    documents: &[Document],
    known: &Nested,
    variables: &Arc<Variables>,
    place: PipelineKind,
    depth: usize,
) -> Result<Parsed, DocumentError> {
    if documents.len() > MAX_PIPELINE_STAGES {
        return Err(DocumentError::location(
            7749501,
            format!("Pipeline length must be no longer than {MAX_PIPELINE_STAGES} stages."),
        ));
    }
    if depth > MAX_PIPELINE_DEPTH {
        return Err(DocumentError::new(
            ErrorCode::MaxSubPipelineDepthExceeded,
            format!("Maximum number of nested sub-pipelines exceeded. Limit is {MAX_PIPELINE_DEPTH}"),
        ));
    }
    let mut parsed =
        Parsed { source: Source::Collection, stages: Vec::new(), output: None, nested: Nested::default() };
    // Builders of pipelines begin with an empty filter, which MongoDB removes.
    let documents = match documents
        .iter()
        .position(|stage| stage.len() != 1 || !stage.get_document("$match").is_ok_and(Document::is_empty))
    {
        Some(first) if documents[first].contains_key("$geoNear") => &documents[first..],
        _ => documents,
    };
    for (index, document) in documents.iter().enumerate() {
        measure(document)?;
        let (name, argument) = match (document.len(), document.iter().next()) {
            (1, Some(stage)) => stage,
            _ => {
                return Err(DocumentError::location(
                    40323,
                    "A pipeline stage specification object must contain exactly one field.",
                ));
            }
        };
        check_place(name, place, index, documents.len())?;
        let argument = &*argument_types::checked(name, argument)?;
        match name.as_str() {
            _ if is_source(name) => parsed.source = Source::parse(name, argument, variables)?,
            _ if is_fusion(name) => {
                let fusion = Fusion::parse(name, argument, place, &Scope { variables, depth, index })?;
                parsed.source = Source::Fusion(Arc::new(fusion));
            }
            "$out" => parsed.output = Some(Output::Replace(parse_out(argument)?)),
            "$merge" => parsed.output = Some(Output::Merge(MergeStage::parse(argument, variables)?)),
            "$facet" | "$lookup" | "$unionWith" => {
                let from_end = documents.len() - index;
                let stage = match known.0.get(&from_end) {
                    Some(stage) => stage.clone(),
                    None => Stage::parse(name, argument, &Scope { variables, depth, index })?,
                };
                parsed.nested.0.insert(from_end, stage.clone());
                parsed.stages.push(Written {
                    name: name.clone(),
                    argument: Arc::new(memory::copy(argument)?),
                    stage,
                });
            }
            _ => {
                let scope = Scope { variables, depth, index };
                match Stage::expand(name, argument)? {
                    Some(longer) => {
                        for (name, argument) in longer.iter().flatten() {
                            parsed.stages.push(Written::parse(name, argument, &scope)?);
                        }
                    }
                    None => parsed.stages.push(Written::parse(name, argument, &scope)?),
                }
            }
        }
    }
    Ok(parsed)
}

impl Written {
    pub(super) fn to_document(&self) -> Document {
        bson::doc! {&self.name: &*self.argument}
    }

    pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let stage = Stage::parse(name, argument, scope)?;
        Ok(Self { name: name.to_owned(), argument: Arc::new(memory::copy(argument)?), stage })
    }
}

/// Whether a stage produces rows, instead of reading those of the collection.
fn is_source(name: &str) -> bool {
    matches!(name, "$documents" | "$collStats" | "$indexStats") || SearchStage::is_named(name)
}

/// Whether a stage is allowed in this position.
fn check_place(name: &str, place: PipelineKind, index: usize, count: usize) -> Result<(), DocumentError> {
    let writes = matches!(name, "$out" | "$merge");
    let begins = is_source(name);
    let streams = name == "$changeStream";
    let splits = name == "$changeStreamSplitLargeEvent";
    let wrong = |code, text: String| Err(DocumentError::location(code, text));
    match place {
        PipelineKind::Facet
            if writes
                || begins
                || streams
                || splits
                || is_fusion(name)
                || matches!(name, "$facet" | "$geoNear") =>
        {
            wrong(40600, format!("{name} is not allowed to be used within a $facet stage"))
        }
        PipelineKind::Lookup if writes || streams || name == "$vectorSearch" => {
            wrong(51047, format!("{name} is not allowed within a $lookup's sub-pipeline"))
        }
        PipelineKind::Union if writes || streams => {
            wrong(31441, format!("{name} is not allowed within a $unionWith's sub-pipeline"))
        }
        PipelineKind::Events if writes || begins || matches!(name, "$geoNear" | "$planCacheStats") => {
            Err(events::not_permitted(name))
        }
        PipelineKind::Events if splits => {
            wrong(7182802, format!("{name} must be the last stage in the pipeline"))
        }
        _ if splits => Err(events::split_without_stream()),
        _ if (begins || streams) && (index > 0 || place == PipelineKind::Events) => {
            wrong(40602, format!("{name} is only valid as the first stage in a pipeline"))
        }
        _ if is_fusion(name) && (index > 0 || place == PipelineKind::Events) => {
            wrong(10170100, format!("{name} is only valid as the first stage in a pipeline"))
        }
        _ if name == "$geoNear" && index > 0 => {
            wrong(40603, format!("{name} is only valid as the first stage in a pipeline"))
        }
        _ if writes && index + 1 < count => {
            wrong(40601, format!("{name} can only be the final stage in the pipeline"))
        }
        _ => Ok(()),
    }
}
