//! `coffer aggregate`, `explain` of a query, `distinct`, `find-and-modify`, `stats`, `validate` and `run-command`.

use bson::{Document, doc};
use coffer_client::{AggregateOptions, DistinctOptions, FindOneAndOptions, UpdateModifications, Verbosity};
use serde_json::Value;

use super::Context;
use super::documents::{argument, collection, hint, print_documents};
use crate::args::{Aggregate, Distinct, Explain, FindAndModify, RunCommand};
use crate::ext_json::{parse_array, to_line, to_value};
use crate::failure::Failure;
use crate::input::read_argument;
use crate::namespace::Namespace;

/// Parses an argument that holds pipeline stages.
pub fn stages(text: &str) -> Result<Vec<Document>, Failure> {
    parse_array("the pipeline", &read_argument("the pipeline", text)?)
}

/// Prints a reply as indented JSON.
fn print(cx: &mut Context, report: Document, canonical: bool) -> Result<(), Failure> {
    let report = to_value(report, canonical);
    Ok(cx.output.print(format!("{report:#}"), &report)?)
}

/// `coffer aggregate`.
pub async fn aggregate(cx: &mut Context, args: Aggregate) -> Result<(), Failure> {
    let options = AggregateOptions {
        read_concern: args.read.into(),
        hint: args.hint.as_deref().map(|index| hint("the hint", index)).transpose()?,
        ..AggregateOptions::default()
    };
    let cursor = collection(cx, &args.namespace).aggregate(stages(&args.pipeline)?, options).await?;
    print_documents(cx, cursor, args.canonical).await
}

/// `coffer explain` of a collection.
pub async fn explain(cx: &mut Context, namespace: &Namespace, args: Explain) -> Result<(), Failure> {
    let mut command = match &args.pipeline {
        Some(pipeline) => doc! { "aggregate": "", "pipeline": stages(pipeline)?, "cursor": {} },
        None => doc! { "find": "", "filter": argument("the filter", &args.filter)? },
    };
    if let Some(sort) = &args.sort {
        command.insert("sort", argument("the sort", sort)?);
    }
    if let Some(index) = &args.hint {
        command.insert("hint", hint("the hint", index)?);
    }
    let verbosity = if args.stats { Verbosity::ExecutionStats } else { Verbosity::QueryPlanner };
    let explained = collection(cx, namespace).explain(command, verbosity).await?;
    print(cx, explained, false)
}

/// `coffer distinct`.
pub async fn distinct(cx: &mut Context, args: Distinct) -> Result<(), Failure> {
    let filter = argument("the filter", &args.filter)?;
    let found =
        collection(cx, &args.namespace).distinct(&args.field, &filter, DistinctOptions::default()).await?;
    let values: Vec<Value> = found.into_iter().map(|value| to_value(value, false)).collect();
    let lines: Vec<String> = values.iter().map(Value::to_string).collect();
    Ok(cx.output.print(lines.join("\n"), &Value::Array(values))?)
}

/// `coffer find-and-modify`.
pub async fn find_and_modify(cx: &mut Context, args: FindAndModify) -> Result<(), Failure> {
    let filter = argument("the filter", &args.filter)?;
    let optional =
        |what: &str, text: &Option<String>| text.as_ref().map(|text| argument(what, text)).transpose();
    let options = FindOneAndOptions {
        sort: optional("the sort", &args.sort)?,
        projection: optional("the projection", &args.projection)?,
        return_new: args.new,
        upsert: args.upsert,
        ..FindOneAndOptions::default()
    };
    let collection = collection(cx, &args.namespace);
    let found = match &args.update {
        None => collection.find_one_and_delete(&filter, options).await?,
        Some(update) => match modifications(update)? {
            UpdateModifications::Document(replacement) if !has_operators(&replacement) => {
                collection.find_one_and_replace(&filter, &replacement, options).await?
            }
            update => collection.find_one_and_update(&filter, update, options).await?,
        },
    };
    let text = found.clone().map(|found| to_line(found, false)).unwrap_or_default();
    Ok(cx.output.print(text, &found.map_or(Value::Null, |found| to_value(found, false)))?)
}

/// Parses an update: a document, or an array of stages.
pub fn modifications(text: &str) -> Result<UpdateModifications, Failure> {
    let text = read_argument("the update", text)?;
    if text.trim_start().starts_with('[') {
        return parse_array("the update", &text).map(Into::into);
    }
    crate::ext_json::parse_document("the update", &text).map(Into::into)
}

/// Whether an update consists of operators.
pub fn has_operators(update: &Document) -> bool {
    update.keys().next().is_some_and(|first| first.starts_with('$'))
}

/// `coffer stats`: of a collection, or of a database.
pub async fn stats(cx: &mut Context, name: &str) -> Result<(), Failure> {
    let report = match name.parse::<Namespace>() {
        Ok(namespace) => collection(cx, &namespace).stats().await?,
        Err(_) => cx.client.database(name).run_command(&doc! { "dbStats": 1 }).await?,
    };
    print(cx, report, false)
}

/// `coffer validate`.
pub async fn validate(cx: &mut Context, namespace: &Namespace) -> Result<(), Failure> {
    let report = collection(cx, namespace).validate().await?;
    let is_valid = report.get_bool("valid").unwrap_or(false);
    print(cx, report, false)?;
    if is_valid { Ok(()) } else { Err(Failure::Refused(format!("{namespace} is corrupted"))) }
}

/// `coffer run-command`.
pub async fn run_command(cx: &mut Context, args: RunCommand) -> Result<(), Failure> {
    let command = argument("the command", &args.command)?;
    let reply = cx.client.database(&args.database).run_command(&command).await?;
    print(cx, reply, args.canonical)
}
