//! Parses `$setWindowFields`.

use bson::{Bson, Document};

use super::{WindowFields, function::Function, spread::Spread};
use crate::{
    DocumentError, Sort,
    expression::Expression,
    number::Number,
    pipeline::{plain_path::PlainPath, specification::Specification, stages::Scope},
};

/// The requirements of a function.
pub(super) struct SortBy<'a> {
    /// The order of the rows.
    pub(super) fields: Option<&'a Document>,
}

impl SortBy<'_> {
    /// A sort order.
    pub(super) fn is_given(&self) -> bool {
        self.fields.is_some_and(|fields| !fields.is_empty())
    }

    /// A sort by a single field.
    pub(super) fn is_single(&self) -> bool {
        self.fields.is_some_and(|fields| fields.len() == 1)
    }

    /// A sort by a single ascending field.
    pub(super) fn is_single_ascending(&self) -> bool {
        let direction = self.fields.and_then(|fields| fields.values().next()).and_then(Number::of);
        self.is_single() && direction.is_some_and(|direction| direction.to_double() > 0.0)
    }
}

impl WindowFields {
    pub(in crate::pipeline::stages) fn parse(
        argument: &Bson,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        let stage = Specification::new("$setWindowFields", argument, &["partitionBy", "sortBy", "output"])?;
        let sort_fields = stage.document("sortBy")?;
        let output_fields = stage.document("output")?;
        let partition = stage
            .get("partitionBy")
            .map(|partition| Expression::parse(partition, scope.variables))
            .transpose()?;
        let sort = sort_fields
            .map(|sort| Sort::parse_with(sort, scope.variables.collation()))
            .transpose()?
            .filter(|sort| !sort.is_empty());
        let sort_by = SortBy { fields: sort_fields };
        let Some(output_fields) = output_fields else {
            stage.require("output")?;
            return Err(DocumentError::failed_to_parse("$setWindowFields needs an output"));
        };
        let mut output = Vec::with_capacity(output_fields.len());
        let mut paths: Vec<&str> = Vec::with_capacity(output_fields.len());
        for (path, specification) in output_fields {
            output.push((Spread::parse(path)?, Function::parse(specification, &sort_by, scope)?));
            paths.push(path);
        }
        check_conflicts(paths)?;
        let sort_field = match sort_fields.and_then(|fields| fields.keys().next()) {
            Some(path) if sort_by.is_single() => Some(PlainPath::parse(path)?),
            _ => None,
        };
        Ok(Self { partition, sort, sort_field, output })
    }
}

/// Two fields, one within the other, can't both be set.
fn check_conflicts(mut paths: Vec<&str>) -> Result<(), DocumentError> {
    // Sorting the dot before all letters puts a path directly before those within it.
    paths.sort_by(|a, b| a.split('.').cmp(b.split('.')));
    for pair in paths.windows(2) {
        if let [outer, inner] = pair
            && inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'))
        {
            return Err(DocumentError::location(
                6307900,
                format!(
                    "$setWindowFields 'output' specification contains two conflicting paths: {outer}, {inner}"
                ),
            ));
        }
    }
    Ok(())
}
