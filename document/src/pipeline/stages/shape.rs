//! `$project`, `$addFields`, `$set`, `$unset`, `$replaceRoot` and `$replaceWith` as stages of a pipeline: implemented
//! in [`crate::projection`].

use bson::{Bson, Document};

use super::Scope;
use crate::{
    AddFields, DocumentError, ProjectStage, ReplaceRoot, Variables,
    compare::type_name,
    pipeline::operator::{Flow, Transform},
    raw::Row,
};

/// Reads the argument of `$project`.
pub(super) fn parse_project(argument: &Bson, scope: &Scope<'_>) -> Result<ProjectStage, DocumentError> {
    let Bson::Document(fields) = argument else {
        return Err(DocumentError::location(
            15969,
            format!("$project specification must be an object, not {}", type_name(argument)),
        ));
    };
    ProjectStage::parse(fields, scope.variables)
}

/// Reads the argument of `$addFields` or `$set`.
pub(super) fn parse_add_fields(
    name: &str,
    argument: &Bson,
    scope: &Scope<'_>,
) -> Result<AddFields, DocumentError> {
    let Bson::Document(fields) = argument else {
        return Err(DocumentError::location(
            40272,
            format!("{name} specification stage must be an object, got {}", type_name(argument)),
        ));
    };
    AddFields::parse(fields, scope.variables)
}

impl Transform for ProjectStage {
    const BUILDS: bool = true;

    fn apply(&self, row: Document, variables: &Variables) -> Result<Option<Document>, DocumentError> {
        self.apply(&row, variables).map(Some)
    }

    fn in_place(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<Flow>, DocumentError> {
        Ok(self.write(row, out).ok().map(|()| Flow::Written))
    }
}

impl Transform for AddFields {
    const BUILDS: bool = true;

    fn apply(&self, row: Document, variables: &Variables) -> Result<Option<Document>, DocumentError> {
        self.apply(&row, variables).map(Some)
    }

    fn in_place(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<Flow>, DocumentError> {
        Ok(self.write(row, out).ok().map(|()| Flow::Written))
    }
}

impl Transform for ReplaceRoot {
    const BUILDS: bool = true;

    fn apply(&self, row: Document, variables: &Variables) -> Result<Option<Document>, DocumentError> {
        self.apply(&row, variables).map(Some)
    }

    fn in_place(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<Flow>, DocumentError> {
        Ok(self.write(row, out).ok().map(|()| Flow::Written))
    }
}
