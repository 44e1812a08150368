//! `explain`.

use bson::{Document, doc};
use coffer_document::ErrorCode;
use coffer_document::decode_document;
use coffer_proto::internal::v1::Command;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{GivenUp, Refusal, ServiceError};
use coffer_storage::{Cancel, FEATURE, Operation, Verbosity};

use super::{aggregate, count, delete, distinct, find, find_and_modify, update};
use crate::arguments::Arguments;
use crate::authorize::authorize_explained;
use crate::call::Call;
use crate::read::in_database;
use crate::reply::Reply;
use crate::spec::Trait;

/// Reports how a command would find its documents, and with `executionStats` what that took. Nothing is written.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let verbosity = match arguments.text("verbosity")? {
        Some("queryPlanner") => Verbosity::QueryPlanner,
        None | Some("executionStats" | "allPlansExecution") => Verbosity::ExecutionStats,
        Some(_) => {
            return Err(Refusal::argument(
                "verbosity string must be one of {'queryPlanner', 'executionStats', 'allPlansExecution'}",
            )
            .into());
        }
    };
    let command = arguments.document("explain")?;
    let command = arguments.required("explain", command)?;
    arguments.finish()?;
    let (name, mut inner) = Arguments::read_command(&command, Vec::new(), |name| call.table.find(name))?;
    Call::ignore_shared(&mut inner);
    let known = call.table.find(name).filter(|spec| spec.has(Trait::Explainable));
    let spec = known.ok_or_else(|| {
        Refusal::new(ErrorCode::CommandNotFound, format!("Explain failed due to unknown command: {name}"))
    })?;
    authorize_explained(call, spec, &inner).await?;
    let operation = match spec.name {
        "find" => Operation::Find(find::read(call, inner)?.0),
        "count" => Operation::Count(count::read(call, inner)?),
        "distinct" => {
            let (query, key) = distinct::read(call, inner)?;
            Operation::Distinct(query, key)
        }
        "aggregate" => aggregate::read(call, inner)?.explained(call).await?,
        "update" => written(call, Action::Update(update::read_single(call, inner)?)),
        "delete" => written(call, Action::Delete(delete::read_single(call, inner)?)),
        _ => written(call, find_and_modify::read(call, inner)?),
    };
    let mut reply = explanation(call, operation, verbosity).await?;
    reply.insert("command", decode_document(&command)?);
    Reply::new(reply, 0)
}

fn written(call: &Call, action: Action) -> Operation {
    // Any time defines `$$CLUSTER_TIME`.
    let command = Command {
        feature: FEATURE,
        cluster_time: 1,
        now_ms: call.context.member.now_ms(),
        action: Some(action),
        ..Command::default()
    };
    Operation::Write(Box::new(command), Cancel::default())
}

/// Explains an operation whose command was read already.
pub async fn explain(call: &Call, operation: Operation, verbosity: Verbosity) -> Result<Reply, ServiceError> {
    Reply::new(explanation(call, operation, verbosity).await?, 0)
}

async fn explanation(
    call: &Call,
    mut operation: Operation,
    verbosity: Verbosity,
) -> Result<Document, ServiceError> {
    let database = match &operation {
        Operation::Aggregate(query) => call.database_of_pipeline(query.collection.as_deref()),
        _ => call.database.clone(),
    };
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let explained = call.read("the command was explained", move |serving| {
        in_database(serving, &database, "explain a command", |id| {
            match &mut operation {
                Operation::Find(query) | Operation::Count(query) | Operation::Distinct(query, _) => {
                    (query.database, query.cancel) = (id, cancel);
                }
                Operation::Aggregate(query) => (query.database, query.cancel) = (id, cancel),
                Operation::Write(command, ends) => {
                    *ends = cancel;
                    match &mut command.action {
                        Some(Action::Update(action)) => action.database_id = id.0,
                        Some(Action::Delete(action)) => action.database_id = id.0,
                        _ => {}
                    }
                }
            }
            serving.engine.queries().explain(&operation, verbosity)
        })
    });
    let mut explained = explained.await?;
    let address = call.context.member.identity().address.clone();
    let (host, port) = address.rsplit_once(':').unwrap_or((&address, ""));
    let port = port.parse().unwrap_or(0);
    // Tools select the format by `version`, so it is that of MongoDB, as in `buildInfo`.
    let server = doc! {
        "host": host, "port": port, "version": super::build_info::version(3), "gitVersion": "",
        "cofferVersion": env!("CARGO_PKG_VERSION"),
    };
    explained.extend(doc! { "serverInfo": server, "serverParameters": {} });
    // The engine doesn't know the name of a database that doesn't exist.
    if let Some(planner) = query_planner(&mut explained)
        && let Some((_, collection)) = planner.get_str("namespace").ok().and_then(|name| name.split_once('.'))
    {
        let namespace = call.namespace(collection);
        planner.insert("namespace", namespace);
    }
    Ok(explained)
}

fn query_planner(mut explained: &mut Document) -> Option<&mut Document> {
    if explained.contains_key("stages") {
        let first = explained.get_array_mut("stages").ok()?.first_mut()?.as_document_mut()?;
        explained = first.get_document_mut("$cursor").ok()?;
    }
    explained.get_document_mut("queryPlanner").ok()
}
