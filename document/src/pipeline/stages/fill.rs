//! `$fill`, converted to `$setWindowFields` and `$addFields`.

use bson::{Bson, Document, doc};

use crate::{DocumentError, compare::type_name, pipeline::specification::Specification};

/// The equivalent stages.
pub(super) fn expand(argument: &Bson) -> Result<Vec<Document>, DocumentError> {
    let stage =
        Specification::new("$fill", argument, &["partitionBy", "partitionByFields", "sortBy", "output"])?;
    stage.require("output")?;
    let output = stage.document("output")?.filter(|output| !output.is_empty()).ok_or_else(|| {
        DocumentError::location(
            6050203,
            "output field in '$fill' must contain an object with at least one element",
        )
    })?;
    let mut carried = Document::new();
    let mut values = Document::new();
    for (path, fill) in output {
        let Bson::Document(fill) = fill else {
            return Err(DocumentError::location(
                6050200,
                format!("the output '{path}' of $fill must be an object, not {}", type_name(fill)),
            ));
        };
        let fill = Specification::of("$fill.output", fill, &["value", "method"])?;
        let own = format!("${path}");
        match (fill.get("value"), fill.text("method")?) {
            (Some(value), None) => {
                values.insert(path.clone(), doc! {"$ifNull": [own, value.clone()]});
            }
            (None, Some("locf")) => {
                carried.insert(path.clone(), doc! {"$locf": own});
            }
            (None, Some("linear")) => {
                carried.insert(path.clone(), doc! {"$linearFill": own});
            }
            (None, Some(method)) => {
                return Err(DocumentError::location(
                    6050202,
                    format!("Method must be either locf or linear, but found '{method}'"),
                ));
            }
            _ => {
                return Err(DocumentError::location(
                    6050201,
                    format!("the output '{path}' of $fill must have exactly one of 'method' or 'value'"),
                ));
            }
        }
    }
    let partition = partition(&stage)?;
    let mut stages = Vec::new();
    if !carried.is_empty() {
        let mut window = doc! {"output": carried};
        if let Some(partition) = partition {
            window.insert("partitionBy", partition);
        }
        if let Some(sort) = stage.document("sortBy")? {
            window.insert("sortBy", sort.clone());
        }
        stages.push(doc! {"$setWindowFields": window});
    }
    if !values.is_empty() {
        stages.push(doc! {"$addFields": values});
    }
    Ok(stages)
}

/// What divides the rows.
fn partition(stage: &Specification<'_>) -> Result<Option<Bson>, DocumentError> {
    let Some(fields) = stage.array("partitionByFields")? else {
        return Ok(stage.get("partitionBy").cloned());
    };
    if stage.get("partitionBy").is_some() {
        return Err(DocumentError::location(
            6050204,
            "Maximum one of 'partitionBy' and 'partitionByFields' can be specified in '$fill'",
        ));
    }
    // The names don't matter, and those of the fields may contain dots.
    let mut partition = Document::new();
    for (index, field) in fields.iter().enumerate() {
        let Bson::String(field) = field else {
            return Err(stage.wrong_type("partitionByFields", field, "string"));
        };
        crate::path::check_expression_path(field)?;
        partition.insert(format!("field{index}"), format!("${field}"));
    }
    Ok((!partition.is_empty()).then_some(Bson::Document(partition)))
}
