//! `coffer export`.

use std::io::Write;
use std::path::Path;

use bson::{Document, doc};
use coffer_client::{Cursor, FindOptions};
use futures::TryStreamExt;
use serde_json::json;

use super::Context;
use super::documents::{argument, collection};
use crate::args::Export;
use crate::destination::Destination;
use crate::ext_json::to_line;
use crate::failure::Failure;
use crate::import::progress::Progress;
use crate::namespace::Namespace;
use crate::table::documents as counted;

/// Runs it.
pub async fn run(cx: &mut Context, args: Export) -> Result<(), Failure> {
    let path = args.file.as_deref().unwrap_or(Path::new("-"));
    let cannot = |error: std::io::Error| Failure::Usage(format!("cannot write {}: {error}", path.display()));
    let filter = argument("the filter", &args.filter)?;
    let options = FindOptions { read_concern: args.read.into(), ..FindOptions::default() };
    let mut cursor = collection(cx, &args.namespace).find(&filter, options).await?;
    let applied_index = cursor.applied_index();
    let first = cursor.try_next().await?;
    if first.is_none() {
        require_collection(cx, &args.namespace).await?;
    }
    // Opened last: the reader of a pipe expects data at once.
    let mut out = Destination::open(path).map_err(cannot)?;
    let progress = Progress::new(None);
    // An incomplete export does not replace an existing file.
    let written = write_all(first, cursor, &mut out, args.relaxed, &progress).await;
    progress.finish();
    let documents = written?;
    if out.is_output() {
        return Ok(out.finish()?);
    }
    out.finish().map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => error.into(),
        _ => cannot(error),
    })?;
    cx.output.print(
        format!("wrote {} to {}", counted(documents), path.display()),
        &json!({ "documents": documents, "file": path, "applied_index": applied_index }),
    )?;
    Ok(())
}

/// Refuses a name that is no collection or view. A query can't tell a mistyped name from an empty collection.
async fn require_collection(cx: &Context, namespace: &Namespace) -> Result<(), Failure> {
    // With these two options, the right to read the one collection is enough.
    let list = doc! {
        "listCollections": 1, "nameOnly": true, "authorizedCollections": true, "filter": { "name": &namespace.collection },
    };
    let reply = cx.client.database(&namespace.database).run_command(&list).await?;
    let found = reply.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch"));
    if found.is_ok_and(|found| !found.is_empty()) {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "there is no collection {namespace}, so nothing was written: `coffer collection list {}` shows the names",
        namespace.database
    )))
}

/// Writes the `first` document, and then the rest of the `cursor`. Returns the number of documents.
async fn write_all(
    first: Option<Document>,
    mut cursor: Cursor,
    out: &mut impl Write,
    relaxed: bool,
    progress: &Progress,
) -> Result<u64, Failure> {
    let mut documents = 0;
    let mut next = first;
    while let Some(document) = next {
        writeln!(out, "{}", to_line(document, !relaxed))?;
        documents += 1;
        progress.documents(documents);
        next = cursor.try_next().await?;
    }
    Ok(documents)
}
