//! `coffer search-index`.

mod definitions;

use coffer_client::{Collection, SearchIndex, SearchIndexModel, SearchIndexStatus};
use serde_json::{Value, json};

use super::Context;
use super::documents::collection;
use crate::args::{self, DefineSearchIndex};
use crate::ext_json::to_value;
use crate::failure::Failure;
use crate::import::progress::Progress;
use crate::namespace::Namespace;
use crate::table::{bytes, documents, grouped, table};

/// Runs it.
pub async fn run(cx: &mut Context, args: args::SearchIndex) -> Result<(), Failure> {
    match args {
        args::SearchIndex::List { namespace } => list(cx, &namespace).await,
        args::SearchIndex::Create(args) => {
            let models = definitions::read(&args.definition, args.name.as_deref())?;
            collection(cx, &args.namespace).create_search_indexes(models.clone()).await?;
            report(cx, &args, &models, "created").await
        }
        args::SearchIndex::Update(args) => {
            let models = definitions::read(&args.definition, args.name.as_deref())?;
            let [model] = &models[..] else {
                return Err(Failure::Usage("an update takes one index: give it only one definition".into()));
            };
            collection(cx, &args.namespace)
                .update_search_index(&model.name, model.definition.clone())
                .await?;
            report(cx, &args, &models, "updated").await
        }
        args::SearchIndex::Drop { namespace, name } => {
            collection(cx, &namespace).drop_search_index(&name).await?;
            Ok(cx.output.print(
                format!("dropped search index {name} of {namespace}"),
                &json!({ "dropped": name, "collection": namespace.to_string() }),
            )?)
        }
    }
}

async fn list(cx: &mut Context, namespace: &Namespace) -> Result<(), Failure> {
    let indexes = collection(cx, namespace).list_search_indexes().await?;
    let header = ["INDEX", "TYPE", "STATUS", "DOCUMENTS", "NOT INDEXED", "SIZE", "DEFINITION"];
    let mut rows = table(&header, &[3, 4, 5]);
    for index in &indexes {
        rows.add_row([
            index.name.escape_debug().to_string(),
            index.index_type.name().to_owned(),
            status(index),
            grouped(index.processed),
            grouped(index.not_indexed),
            bytes(index.bytes),
            to_value(index.definition.clone(), false).to_string(),
        ]);
    }
    let json = Vec::from_iter(indexes.iter().map(to_json));
    Ok(cx.output.print(rows, &json!({ "collection": namespace.to_string(), "indexes": json }))?)
}

/// Prints the indexes that were just defined, after their builds unless the user doesn't wait.
async fn report(
    cx: &mut Context,
    args: &DefineSearchIndex,
    models: &[SearchIndexModel],
    verb: &str,
) -> Result<(), Failure> {
    let collection = collection(cx, &args.namespace);
    let mut indexes = Vec::new();
    if args.no_wait {
        indexes = collection.list_search_indexes().await?;
        indexes.retain(|index| models.iter().any(|model| model.name == index.name));
    } else {
        for model in models {
            indexes.push(wait(&collection, &model.name, args).await?);
        }
    }
    let line = |index: &SearchIndex| {
        let left_out = match index.not_indexed {
            0 => String::new(),
            count => {
                format!("; {} not indexed, because of values that don't fit the definition", grouped(count))
            }
        };
        let name = index.name.escape_debug();
        let state = format!("{}, {}{left_out}", status(index), documents(index.documents));
        format!("{verb} search index {name} on {}: {state}\n", args.namespace)
    };
    let json = json!({
        verb: Vec::from_iter(models.iter().map(|model| &model.name)),
        "collection": args.namespace.to_string(),
        "indexes": Vec::from_iter(indexes.iter().map(to_json)),
    });
    Ok(cx.output.print(indexes.iter().map(line).collect::<String>(), &json)?)
}

async fn wait(collection: &Collection, name: &str, args: &DefineSearchIndex) -> Result<SearchIndex, Failure> {
    let progress = Progress::new(Some(1));
    let show = |index: &SearchIndex| progress.documents_of(index.processed, index.documents);
    let built = collection.wait_for_search_index(name, args.stall_timeout, show).await;
    progress.finish();
    Ok(built?)
}

fn status(index: &SearchIndex) -> String {
    let state = match &index.status {
        SearchIndexStatus::Ready => return "ready".to_owned(),
        SearchIndexStatus::Failed(why) => format!("failed: {}", why.escape_debug()),
        _ => format!("building, {}%", (index.processed * 100 / index.documents.max(1)).min(99)),
    };
    if index.queryable { format!("{state} (the previous definition serves)") } else { state }
}

fn to_json(index: &SearchIndex) -> Value {
    let failure = match &index.status {
        SearchIndexStatus::Failed(why) => Some(why),
        _ => None,
    };
    json!({
        "id": index.id,
        "name": index.name,
        "type": index.index_type.name(),
        "status": index.status.name(),
        "failure": failure,
        "queryable": index.queryable,
        "documents": index.documents,
        "processed": index.processed,
        "not_indexed": index.not_indexed,
        "bytes": index.bytes,
        "definition": to_value(index.definition.clone(), false),
    })
}
