//! Each table has pipelines, their input documents, and the output: bitwise equal rows in order, or an error code.

mod bucket;
mod densify;
mod errors;
mod events;
mod facet;
mod group;
mod join;
mod leading;
mod metadata;
mod optimizer;
mod output;
mod random;
mod rows;
mod scoring;
mod search_stages;
mod specifications;
mod spill;
mod window;
mod window_numbers;

use std::sync::Arc;

use bson::{Bson, DateTime, Document, doc};

use super::{ExecutionOptions, Pipeline};
use crate::{Variables, compare::identical_documents, testing::MemoryHost};

/// A pipeline, the documents of the collection `c`, and the rows or the error.
type Case = (Bson, Bson, Result<Bson, i32>);

/// The documents of an array.
fn documents(array: &Bson) -> Vec<Document> {
    array.as_array().unwrap().iter().map(|document| document.as_document().unwrap().clone()).collect()
}

/// With small thresholds, so that the few small rows of these tests take the paths of many large ones.
fn variables() -> Arc<Variables> {
    Arc::new(
        Variables::new(DateTime::from_millis(0), 7)
            .with("three", Some(Bson::Int32(3)))
            .with_small_thresholds(),
    )
}

/// The rows of a pipeline over the collection `c` of `host`, or its error.
fn run_on(host: &MemoryHost, pipeline: &Bson, options: ExecutionOptions) -> Result<Bson, i32> {
    let variables = variables();
    let rows = Pipeline::parse(&documents(pipeline), &variables)
        .and_then(|pipeline| pipeline.execute(host.clone(), "c", &variables, options))
        .and_then(|rows| rows.map(|row| row.map(Bson::Document)).collect::<Result<Vec<_>, _>>());
    rows.map(Bson::Array).map_err(|error| error.code)
}

fn run(pipeline: &Bson, rows: &Bson) -> Result<Bson, i32> {
    run_on(&MemoryHost::new([("c", documents(rows))]), pipeline, ExecutionOptions::default())
}

fn same(a: &Result<Bson, i32>, b: &Result<Bson, i32>) -> bool {
    match (a, b) {
        (Ok(a), Ok(b)) => identical_documents(&doc! {"": a.clone()}, &doc! {"": b.clone()}),
        (a, b) => a == b,
    }
}

fn check(cases: impl IntoIterator<Item = Case>) {
    for (pipeline, rows, expected) in cases {
        let result = run(&pipeline, &rows);
        assert!(same(&result, &expected), "{pipeline}\nover {rows}\ngave {result:?}\nnot  {expected:?}");
    }
}

/// Checks that each pipeline of one stage is rejected, regardless of its input.
fn refused(cases: impl IntoIterator<Item = (Bson, i32)>) {
    for (stage, code) in cases {
        let error = Pipeline::parse(&[stage.as_document().unwrap().clone()], &variables()).unwrap_err();
        assert_eq!(error.code, code, "{stage}: {error}");
    }
}

/// A date, as its day and time in UTC.
fn date(text: &str) -> Bson {
    Bson::DateTime(DateTime::parse_rfc3339_str(format!("{text}Z")).unwrap())
}
