//! `$merge`.

use std::{fmt, sync::Arc};

use bson::{Bson, Document, doc};

use super::Target;
use crate::{
    DocumentError, Update, UpdateSpec, Variables,
    compare::type_name,
    path::check_expression_path,
    pipeline::{specification::Specification, specification::stages, stages::Definitions},
};

/// How rows are merged into a collection.
#[derive(Clone)]
pub struct MergeStage {
    /// The collection.
    pub into: Target,
    /// The fields that identify a document; a unique index on exactly these fields is required.
    pub on: Vec<String>,
    /// The action for an existing document.
    pub when_matched: WhenMatched,
    /// The action for a row without an existing document.
    pub when_not_matched: WhenNotMatched,
    definitions: Definitions,
}

/// What `$merge` does with an existing document.
#[derive(Clone, PartialEq)]
pub enum WhenMatched {
    /// The row takes its place.
    Replace,
    /// It stays unchanged.
    KeepExisting,
    /// The fields of the row are merged into it.
    Merge,
    /// The pipeline fails.
    Fail,
    /// An update by these stages, with the variables of [`MergeStage::variables`].
    Pipeline(Vec<Document>),
}

/// What `$merge` does with a row without an existing document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenNotMatched {
    /// It is inserted.
    Insert,
    /// Nothing.
    Discard,
    /// The pipeline fails.
    Fail,
}

impl MergeStage {
    pub(in crate::pipeline) fn parse(
        argument: &Bson,
        variables: &Arc<Variables>,
    ) -> Result<Self, DocumentError> {
        let whole;
        let fields = match argument {
            Bson::Document(fields) => fields,
            Bson::String(_) => {
                whole = bson::doc! {"into": argument.clone()};
                &whole
            }
            other => {
                return Err(DocumentError::type_mismatch(format!(
                    "$merge requires a string or object argument, but found {}",
                    type_name(other)
                )));
            }
        };
        let stage =
            Specification::of("$merge", fields, &["into", "on", "let", "whenMatched", "whenNotMatched"])?;
        let into = Target::parse(stage.require("into")?)?.ok_or_else(|| {
            DocumentError::location(
                51178,
                "$merge 'into' field must be either a string or an object with 'db' and 'coll'",
            )
        })?;
        let when_matched = parse_when_matched(stage.get("whenMatched"))?;
        let when_not_matched = match stage.text("whenNotMatched")? {
            None | Some("insert") => WhenNotMatched::Insert,
            Some("discard") => WhenNotMatched::Discard,
            Some("fail") => WhenNotMatched::Fail,
            Some(_) => return Err(unknown_mode("whenNotMatched")),
        };
        if matches!(when_matched, WhenMatched::KeepExisting | WhenMatched::Fail)
            && when_not_matched != WhenNotMatched::Insert
        {
            return Err(DocumentError::location(
                51181,
                "Combination of $merge modes is not supported: 'whenMatched' of 'keepExisting' or 'fail' goes with \
                 'whenNotMatched: insert' only",
            ));
        }
        let definitions = match stage.document("let")? {
            None => Definitions::default(),
            Some(_) if !matches!(when_matched, WhenMatched::Pipeline(_)) => {
                return Err(DocumentError::location(
                    51199,
                    "Cannot use 'let' variables with 'whenMatched' modes other than a pipeline",
                ));
            }
            Some(definitions) => {
                if definitions.get("new").is_some_and(|new| *new != Bson::String("$$ROOT".to_owned())) {
                    return Err(DocumentError::location(
                        51273,
                        "'let' may not define a value for the reserved 'new' variable other than '$$ROOT'",
                    ));
                }
                Definitions::parse(definitions, variables)?
            }
        };
        let merge =
            Self { into, on: parse_on(stage.get("on"))?, when_matched, when_not_matched, definitions };
        if let WhenMatched::Pipeline(stages) = &merge.when_matched {
            let variables = Arc::new(merge.declared_variables(variables));
            Update::parse_with(UpdateSpec::Pipeline(stages), &[], &variables)?;
        }
        Ok(merge)
    }

    /// The variables that the pipeline of [`WhenMatched::Pipeline`] may use.
    fn declared_variables(&self, variables: &Variables) -> Variables {
        self.definitions.declare(variables).with("new", None)
    }

    /// The variables for parsing the update of [`WhenMatched::Pipeline`] for `row`: `$$new` is the row, and those of
    /// `let` are computed from it.
    ///
    /// # Errors
    ///
    /// Those of the expressions of `let`.
    pub fn variables(&self, row: &Document, variables: &Variables) -> Result<Variables, DocumentError> {
        let defined = self.definitions.define(variables, |value| value.evaluate(row, variables))?;
        Ok(defined.with("new", Some(Bson::Document(row.clone()))))
    }

    /// The same variables as a `let`, for an update that is evaluated elsewhere: [`Variables::define`] converts it
    /// back.
    ///
    /// # Errors
    ///
    /// Those of the expressions of `let`.
    pub fn definitions(&self, row: &Document, variables: &Variables) -> Result<Document, DocumentError> {
        let mut definitions = self.definitions.to_literals(row, variables)?;
        definitions.insert("new", doc! { "$literal": row.clone() });
        Ok(definitions)
    }
}

fn unknown_mode(field: &str) -> DocumentError {
    DocumentError::bad_value(format!("Enumeration value for field '$merge.{field}' is not a valid value."))
}

fn parse_when_matched(mode: Option<&Bson>) -> Result<WhenMatched, DocumentError> {
    Ok(match mode {
        None => WhenMatched::Merge,
        Some(Bson::String(mode)) => match mode.as_str() {
            "replace" => WhenMatched::Replace,
            "keepExisting" => WhenMatched::KeepExisting,
            "merge" => WhenMatched::Merge,
            "fail" => WhenMatched::Fail,
            _ => return Err(unknown_mode("whenMatched")),
        },
        Some(pipeline @ Bson::Array(_)) => WhenMatched::Pipeline(stages("$merge.whenMatched", pipeline)?),
        Some(other) => {
            return Err(DocumentError::location(
                51191,
                format!(
                    "$merge 'whenMatched' field must be either a string or an array, but found {}",
                    type_name(other)
                ),
            ));
        }
    })
}

fn parse_on(on: Option<&Bson>) -> Result<Vec<String>, DocumentError> {
    let fields = match on {
        None => return Ok(vec!["_id".to_owned()]),
        Some(field @ Bson::String(_)) => std::slice::from_ref(field),
        Some(Bson::Array(fields)) if fields.is_empty() => {
            return Err(DocumentError::location(
                51187,
                "If explicitly specifying $merge 'on', must include at least one field",
            ));
        }
        Some(Bson::Array(fields)) => fields.as_slice(),
        Some(other) => {
            return Err(DocumentError::location(
                51186,
                format!(
                    "$merge 'on' field must be either a string or an array of strings, but found {}",
                    type_name(other)
                ),
            ));
        }
    };
    let mut names: Vec<String> = Vec::with_capacity(fields.len());
    for field in fields {
        let Bson::String(field) = field else {
            return Err(DocumentError::location(51134, "$merge 'on' array elements must be strings"));
        };
        check_expression_path(field)?;
        if names.contains(field) {
            return Err(DocumentError::location(31465, format!("Found a duplicate field '{field}'")));
        }
        names.push(field.clone());
    }
    Ok(names)
}

impl fmt::Debug for MergeStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MergeStage")
            .field("when_matched", &self.when_matched)
            .field("when_not_matched", &self.when_not_matched)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for WhenMatched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replace => "Replace",
            Self::KeepExisting => "KeepExisting",
            Self::Merge => "Merge",
            Self::Fail => "Fail",
            Self::Pipeline(_) => "Pipeline",
        })
    }
}
