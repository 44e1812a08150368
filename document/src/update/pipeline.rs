//! Updates by a pipeline: stages that convert one document to one.

use std::sync::Arc;

use bson::{Bson, Document};

use crate::{
    AddFields, DocumentError, MAX_PIPELINE_STAGES, ProjectStage, ReplaceRoot, Variables, compare::type_name,
};

/// The stages, with the variables of their expressions.
#[derive(Clone)]
pub(super) struct UpdatePipeline {
    stages: Vec<UpdateStage>,
    variables: Arc<Variables>,
}

#[derive(Clone)]
enum UpdateStage {
    AddFields(AddFields),
    Project(ProjectStage),
    ReplaceRoot(ReplaceRoot),
}

impl UpdatePipeline {
    /// Reads the stages.
    ///
    /// # Errors
    ///
    /// 40323 for a stage without exactly one name, 40324 for an unknown one, `InvalidOptions` for one that updates
    /// don't support; `FailedToParse` for more than [`MAX_PIPELINE_STAGES`]; those of the stages.
    pub(super) fn parse(stages: &[Document], variables: &Arc<Variables>) -> Result<Self, DocumentError> {
        if stages.len() > MAX_PIPELINE_STAGES {
            return Err(DocumentError::failed_to_parse(format!(
                "Pipeline length must be no longer than {MAX_PIPELINE_STAGES} stages."
            )));
        }
        let stages = stages.iter().map(|stage| parse_stage(stage, variables)).collect::<Result<_, _>>()?;
        Ok(Self { stages, variables: variables.clone() })
    }

    /// Applies the stages to `document`.
    ///
    /// # Errors
    ///
    /// Those of the stages.
    pub(super) fn apply(&self, document: &Document) -> Result<Document, DocumentError> {
        let mut document = crate::memory::copy_document(document)?;
        for stage in &self.stages {
            document = match stage {
                UpdateStage::AddFields(stage) => stage.apply(&document, &self.variables)?,
                UpdateStage::Project(stage) => stage.apply(&document, &self.variables)?,
                UpdateStage::ReplaceRoot(stage) => stage.apply(&document, &self.variables)?,
            };
        }
        Ok(document)
    }
}

fn parse_stage(stage: &Document, variables: &Variables) -> Result<UpdateStage, DocumentError> {
    crate::decode::measure(stage)?;
    let mut fields = stage.iter();
    let (Some((name, argument)), None) = (fields.next(), fields.next()) else {
        return Err(DocumentError::location(
            40323,
            "A pipeline stage specification object must contain exactly one field.",
        ));
    };
    Ok(match name.as_str() {
        "$addFields" | "$set" => {
            UpdateStage::AddFields(AddFields::parse(fields_of(name, argument, 40272)?, variables)?)
        }
        "$project" => {
            UpdateStage::Project(ProjectStage::parse(fields_of(name, argument, 15969)?, variables)?)
        }
        "$unset" => UpdateStage::Project(ProjectStage::parse_unset(argument)?),
        "$replaceRoot" => UpdateStage::ReplaceRoot(ReplaceRoot::parse(argument, variables)?),
        "$replaceWith" => UpdateStage::ReplaceRoot(ReplaceRoot::parse_with(argument, variables)?),
        _ if is_stage(name) => {
            return Err(DocumentError::invalid_options(format!(
                "{name} is not allowed to be used within an update; use $set, $addFields, $unset, \
                 $project, $replaceRoot and $replaceWith"
            )));
        }
        _ => {
            return Err(DocumentError::location(
                40324,
                format!("Unrecognized pipeline stage name: '{name}'"),
            ));
        }
    })
}

fn fields_of<'a>(stage: &str, argument: &'a Bson, code: i32) -> Result<&'a Document, DocumentError> {
    argument.as_document().ok_or_else(|| {
        DocumentError::location(
            code,
            format!("{stage} specification must be an object, got {}", type_name(argument)),
        )
    })
}

/// Whether aggregations support a stage with this name, for a more precise error message.
fn is_stage(name: &str) -> bool {
    crate::SearchStage::is_named(name)
        || crate::pipeline::is_fusion(name)
        || matches!(
            name,
            "$bucket"
                | "$bucketAuto"
                | "$collStats"
                | "$count"
                | "$densify"
                | "$documents"
                | "$facet"
                | "$fill"
                | "$geoNear"
                | "$graphLookup"
                | "$group"
                | "$indexStats"
                | "$limit"
                | "$lookup"
                | "$match"
                | "$merge"
                | "$out"
                | "$redact"
                | "$sample"
                | "$score"
                | "$setWindowFields"
                | "$skip"
                | "$sort"
                | "$sortByCount"
                | "$unionWith"
                | "$unwind"
        )
}
