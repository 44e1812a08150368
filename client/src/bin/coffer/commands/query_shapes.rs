//! `coffer queries`.

use std::fmt::Write;
use std::time::Duration;

use coffer_client::monitoring::{AdvisedIndex, QueriesRequest, QueryShape, merge};
use serde_json::{Value, json};

use super::Context;
use super::reach::{Otherwise, ask, chosen};
use crate::args::Queries;
use crate::failure::Failure;
use crate::table::{counted, documents, grouped};

pub async fn run(cx: &mut Context, args: Queries) -> Result<(), Failure> {
    let endpoints = chosen(cx, args.members, Otherwise::Every).await?;
    let monitoring = cx.client.admin().monitoring();
    let request = QueriesRequest {
        database: args.database.unwrap_or_default(),
        id: args.shape.unwrap_or_default(),
        limit: 0,
    };
    let asked = ask(&endpoints, async |endpoint| monitoring.queries(&endpoint, request.clone()).await).await;
    asked.settle("did not list its queries")?;
    let mut shapes = merge(asked.answers.iter().flat_map(|(_, shapes)| shapes.clone()));
    shapes.truncate(args.limit.get());
    let text = match shapes.is_empty() {
        true => "no such queries since the members started, on the collections that you may see".to_owned(),
        false => shapes.iter().map(text).collect::<Vec<_>>().join("\n"),
    };
    Ok(cx.output.print(
        text,
        &json!({ "shapes": shapes.iter().map(to_json).collect::<Vec<_>>(), "failed": asked.failed() }),
    )?)
}

fn text(shape: &QueryShape) -> String {
    let namespace = format!("{}.{}", shape.database, shape.collection);
    let each = |total: u64| total.div_ceil(shape.calls.max(1));
    let [total, mean, longest] =
        [shape.total_micros, each(shape.total_micros), shape.max_micros].map(Duration::from_micros);
    let mut lines = vec![
        format!("{} {namespace} {}", shape.command, shape.shape),
        format!(
            "  time:  {total:.1?} in {}, {mean:.1?} each, {longest:.1?} at most",
            counted(shape.calls, "call")
        ),
    ];
    if !shape.plan.is_empty() {
        let keys = counted(each(shape.keys_examined), "key");
        let read = documents(each(shape.documents_examined));
        lines.push(format!(
            "  plan:  {}; a call examines {keys} and {read} for {}",
            shape.plan,
            grouped(each(shape.returned))
        ));
    }
    if let Some(advice) = &shape.advice {
        lines.extend(advice.indexes.iter().map(|index| format!("  index: {}", command(shape, index))));
        lines.push(format!(
            "  gain:  a call would examine about {} instead of {}, tried on a sample of {}",
            grouped(advice.examined_after),
            grouped(advice.examined_before),
            documents(advice.sampled)
        ));
    }
    lines.push(format!("  id:    {}", shape.ids.join(", ")));
    // Other users chose the names, which must not steer this terminal.
    lines.iter().fold(String::new(), |mut text, line| {
        let _ = writeln!(text, "{}", line.replace(char::is_control, "\u{fffd}"));
        text
    })
}

fn command(shape: &QueryShape, index: &AdvisedIndex) -> String {
    if index.hidden {
        let collection = json!(shape.collection);
        let name = json!(index.name);
        let unhide = format!(r#"{{"collMod": {collection}, "index": {{"name": {name}, "hidden": false}}}}"#);
        return format!("coffer run-command {} {}", quoted(&shape.database), quoted(&unhide));
    }
    let namespace = quoted(&format!("{}.{}", shape.database, shape.collection));
    let name = if index.name.is_empty() { String::new() } else { format!(" --name={}", quoted(&index.name)) };
    format!("coffer index create {namespace} {}{name}", quoted(&index.key))
}

/// One word for a shell.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

fn to_json(shape: &QueryShape) -> Value {
    json!({
        "ids": shape.ids,
        "database": shape.database,
        "collection": shape.collection,
        "command": shape.command,
        "shape": shape.shape,
        "plan": shape.plan,
        "calls": shape.calls,
        "total_micros": shape.total_micros,
        "max_micros": shape.max_micros,
        "keys_examined": shape.keys_examined,
        "documents_examined": shape.documents_examined,
        "returned": shape.returned,
        "suggested_indexes": shape.suggested_indexes,
        "advice": shape.advice.as_ref().map(|advice| json!({
            "indexes": Vec::from_iter(advice.indexes.iter().map(|one| json!({ "key": one.key, "name": one.name, "hidden": one.hidden }))),
            "examined_before": advice.examined_before,
            "examined_after": advice.examined_after,
            "sampled": advice.sampled,
        })),
    })
}

#[cfg(test)]
mod tests {
    use coffer_client::monitoring::IndexAdvice;

    use super::*;

    #[test]
    fn names_stay_text_in_the_terminal_and_in_the_suggested_command() {
        let index = AdvisedIndex { key: "{}".into(), ..Default::default() };
        let shape = QueryShape {
            database: "a".into(),
            collection: "';ls\u{1b}[2J".into(),
            advice: Some(IndexAdvice { indexes: vec![index], ..Default::default() }),
            ..Default::default()
        };
        assert!(text(&shape).contains("coffer index create 'a.'\\'';ls\u{fffd}[2J' '{}'\n"));
    }
}
