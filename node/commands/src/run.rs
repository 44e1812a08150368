//! Runs MongoDB's commands from any source. `docs/commands.md` lists them with their arguments.

use std::pin::{Pin, pin};
use std::time::Instant;

use bson::Document;
use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_document::{DocumentError, MAX_NAMESPACE_BYTES, decode_stored};
use coffer_memory::Consumer;
use coffer_proto::wire::MAX_BATCH_BYTES;
use coffer_replica::{Boxed, Deadline, Refusal, ServiceError};
use metrics::{counter, histogram};
use tokio::sync::Notify;
use coffer_document::ErrorCode;

use crate::activity::RunningCommand;
use crate::arguments::Arguments;
use crate::authorize::{authorize, own_collection};
use crate::call::Call;
use crate::command::{Caller, Command, Sequence};
use crate::context::Context;
use crate::dumps;
use crate::fields::{changes_users, is_write, of_command};
use crate::handlers::{
    aggregate, build_info, bulk_write, checksums, cluster_parameters, coll_mod, coll_stats, compact,
    convert_to_capped, count, create, create_indexes, db_stats, delete, distinct, drop, drop_database,
    drop_indexes, end_transaction, explain, find, find_and_modify, get_more, hello, insert, kill_cursors,
    list_collections, list_databases, list_indexes, logins, operations, profile, rename_collection,
    replica_set, server, server_status, sessions, update, user_info, users, validate,
};
use crate::monitor::{Observation, Operation, Query};
use crate::reply::{Reply, encode};
use crate::weight;

/// Seconds until a command was answered, except handshakes and logins; label `command`.
pub const COMMAND_SECONDS: &str = "coffer_command_seconds";

/// MongoDB's commands that were run; labels `command` and `outcome`.
pub const COMMANDS: &str = "coffer_commands_total";

/// What a command may have besides its documents: names, options, and the frames of a batch.
const FRAME_BYTES: usize = 4 * 1024 * 1024;

/// Runs a command of `caller`, and returns MongoDB's reply.
///
/// # Errors
/// It was rejected, or its outcome is unknown.
pub fn run(
    context: &Context,
    caller: Caller,
    deadline: Deadline,
    command: Command,
    sequences: Vec<Sequence>,
) -> Boxed<'_, Result<Reply, ServiceError>> {
    Box::pin(run_command(context, caller, deadline, command, sequences))
}

async fn run_command(
    context: &Context,
    caller: Caller,
    deadline: Deadline,
    command: Command,
    sequences: Vec<Sequence>,
) -> Result<Reply, ServiceError> {
    check_size(&command.body, &sequences)?;
    let body = command.body.clone();
    let (name, mut arguments) = Arguments::read_command_with(&body, sequences)?;
    let (name, ..) = of_command(name).ok_or_else(|| unknown_command(name))?;
    let call = Call::new(context, name, caller, deadline, command, &mut arguments)?;
    // Handshakes need no rights, wait on purpose, and are nobody else's business.
    let result = match name {
        "hello" | "isMaster" => hello::run(&call, arguments).await,
        "authenticate" => {
            logins::authenticate(&call, &call.database, arguments).and_then(|reply| Reply::new(reply, 0))
        }
        "saslStart" => logins::start(&call, &call.database, arguments).and_then(|reply| Reply::new(reply, 0)),
        "saslContinue" => logins::proceed(&call, arguments).await,
        // Boxed, so that the thousands of `hello`s that wait stay small.
        _ => {
            let weight = weight::of_command(name, call.command_bytes, &arguments);
            let listed = Box::pin(run_listed(&call, arguments));
            let deadline = if name == "getMore" { &call.own_deadline } else { &call.deadline };
            let consumer = Consumer::of(call.client.user, &call.database);
            context.member.requests().run(consumer, weight, call.command_bytes, deadline, listed).await
        }
    };
    counter!(COMMANDS, "command" => name, "outcome" => if result.is_ok() { "ok" } else { "error" })
        .increment(1);
    result
}

/// Runs a command where `currentOp` shows it, and `killOp` can interrupt it.
async fn run_listed(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    authorize(call, &arguments).await?;
    let collection = match call.name {
        "getMore" => arguments.peek("collection").and_then(RawBsonRef::as_str),
        _ => own_collection(&arguments),
    };
    let mut namespace = call.namespace(collection.unwrap_or("$cmd"));
    namespace.truncate(namespace.floor_char_boundary(MAX_NAMESPACE_BYTES));
    let mut listed = call.context.activity.register(RunningCommand {
        name: call.name,
        namespace,
        body: call.body.clone(),
        caller: call.caller.clone(),
        client: call.client,
        started: Instant::now(),
        killed: Notify::new(),
    });
    let (query, statement) = Query::of_command(call.name, &arguments);
    let work = pin!(async { call.replicated(dispatch_in_scope(call, arguments).await?).await });
    let mut work = pin!(async {
        // Only its cursor knows its shape, and whether it waits on purpose.
        if call.name == "getMore" {
            return work.await;
        }
        let operation = Operation {
            name: call.name,
            database: &call.database,
            collection: collection.unwrap_or_default(),
        };
        let mut observation = Observation::begin(&call.context, &call.caller.identity, operation, query);
        if let Some(shape) = observation.shape {
            call.shape.get_or_init(|| shape);
        }
        observation.run_command(statement.unwrap_or_else(|| call.body.clone()), work).await
    });
    let result = tokio::select! {
        biased;
        result = &mut work => result,
        () = listed.command.killed.notified() => match is_write(call.name) || call.has_written() {
            true => work.await,
            false => Err(Refusal::new(ErrorCode::Interrupted, "operation was interrupted").into()),
        },
    };
    listed.succeeded = result.is_ok();
    histogram!(COMMAND_SECONDS, "command" => call.name)
        .record(listed.command.started.elapsed().as_secs_f64());
    result.map_err(|error| call.failed(error))
}

/// Runs a command in its snapshot or its transaction, which an error in its reply aborts too.
async fn dispatch_in_scope(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    if arguments.peek(dumps::fence::OWNER).is_some() {
        Box::pin(dumps::fence::admit(call, &mut arguments)).await?;
    }
    let statement = match call.needs_scope() {
        true => Box::pin(call.enter_scope()).await?,
        false => None,
    };
    let result = dispatch(call, arguments).await;
    match statement {
        Some(statement) if !result.as_ref().is_ok_and(Reply::has_write_errors) => statement.finish(result),
        _ => result,
    }
}

/// Runs a command as a part of `outer`, with its caller's rights. A collection that it creates gets the `uuid`.
pub(crate) fn run_inner<'a>(
    outer: &'a Call,
    database: &'a str,
    command: Document,
    uuid: Option<Bytes>,
) -> Boxed<'a, Result<Document, ServiceError>> {
    Box::pin(async move {
        let body = encode(&command)?;
        let (name, mut arguments) = Arguments::read_command(&body)?;
        let (name, ..) = of_command(name).ok_or_else(|| unknown_command(name))?;
        Call::ignore_shared(&mut arguments);
        let command = Command {
            database: database.to_owned(),
            body: body.clone(),
            retry_token: None,
            transaction: None,
            read_concern: Default::default(),
        };
        let mut call =
            Call::new(&outer.context, name, outer.caller.clone(), outer.deadline, command, &mut arguments)?;
        call.timestamps.are_kept = true;
        authorize(&call, &arguments).await?;
        let reply = match uuid.filter(|_| name == "create") {
            Some(uuid) => create::with_uuid(&call, arguments, uuid).await,
            None => dispatch(&call, arguments).await,
        };
        outer.note_writes_of(&call);
        Ok(decode_stored(&reply?.bytes)?)
    })
}

fn unknown_command(name: &str) -> Refusal {
    match name {
        "" => Refusal::argument("the command is empty: the first field must be the command name"),
        "mapReduce" | "mapreduce" => Refusal::new(ErrorCode::CommandNotFound,
            "mapReduce is not supported: Coffer runs no JavaScript; use aggregate",
        ),
        _ => Refusal::new(ErrorCode::CommandNotFound, format!("no such command: '{name}'")),
    }
}

fn check_size(body: &Bytes, sequences: &[Sequence]) -> Result<(), Refusal> {
    let most = MAX_BATCH_BYTES + FRAME_BYTES;
    let bytes =
        body.len() + sequences.iter().flat_map(|sequence| &sequence.documents).map(Bytes::len).sum::<usize>();
    if bytes > most {
        let message = format!("the command has {bytes} bytes; the limit is {most}");
        return Err(DocumentError::bson_object_too_large(message).into());
    }
    Ok(())
}

/// Otherwise every command would be as large as the largest one, and be copied at that size.
#[inline(never)]
fn boxed<'c, 'a, F>(
    handler: impl FnOnce(&'c Call, Arguments<'a>) -> F,
    call: &'c Call,
    arguments: Arguments<'a>,
) -> Pin<Box<F>> {
    Box::pin(handler(call, arguments))
}

async fn dispatch(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    if let Some(request) = dumps::Request::of(call.name, &call.database, &arguments) {
        return boxed(|call, arguments| request.run(call, arguments), call, arguments).await;
    }
    match call.name {
        "_mergeAuthzCollections" => boxed(dumps::staging::merge, call, arguments).await,
        "abortTransaction" => boxed(end_transaction::abort, call, arguments).await,
        "aggregate" => boxed(aggregate::run, call, arguments).await,
        "applyOps" => boxed(dumps::oplog::run, call, arguments).await,
        "buildInfo" => build_info::run(arguments),
        "bulkWrite" => boxed(bulk_write::run, call, arguments).await,
        "collMod" => boxed(coll_mod::run, call, arguments).await,
        "collStats" => boxed(coll_stats::run, call, arguments).await,
        "commitTransaction" => boxed(end_transaction::commit, call, arguments).await,
        "compact" => boxed(compact::run, call, arguments).await,
        "connectionStatus" => user_info::connection_status(call, arguments),
        "convertToCapped" => boxed(convert_to_capped::run, call, arguments).await,
        "count" => boxed(count::run, call, arguments).await,
        "create" => boxed(create::run, call, arguments).await,
        "createIndexes" => boxed(create_indexes::run, call, arguments).await,
        "currentOp" => operations::current(call, arguments),
        "dataSize" => boxed(checksums::data_size, call, arguments).await,
        "dbHash" => boxed(checksums::db_hash, call, arguments).await,
        "dbStats" => boxed(db_stats::run, call, arguments).await,
        "delete" => boxed(delete::run, call, arguments).await,
        "distinct" => boxed(distinct::run, call, arguments).await,
        "drop" => boxed(drop::run, call, arguments).await,
        "dropDatabase" => boxed(drop_database::run, call, arguments).await,
        "dropIndexes" => boxed(drop_indexes::run, call, arguments).await,
        "endSessions" => sessions::end(call, arguments),
        "explain" => boxed(explain::run, call, arguments).await,
        "filemd5" => boxed(checksums::file_md5, call, arguments).await,
        "find" => boxed(find::run, call, arguments).await,
        "findAndModify" => boxed(find_and_modify::run, call, arguments).await,
        "getClusterParameter" => boxed(cluster_parameters::get, call, arguments).await,
        "getCmdLineOpts" => server::options(call),
        "getLog" => server::log(call, arguments),
        "getMore" => boxed(get_more::run, call, arguments).await,
        "getParameter" => server::parameters(call, arguments),
        "hostInfo" => server::host_info(call),
        "insert" => boxed(insert::run, call, arguments).await,
        "killAllSessions" => sessions::kill_all(call, arguments),
        "killCursors" => kill_cursors::run(call, arguments),
        "killOp" => operations::kill(call, arguments),
        "killSessions" => sessions::kill(call, arguments),
        "listCollections" => boxed(list_collections::run, call, arguments).await,
        "listCommands" => server::list_commands(),
        "listDatabases" => boxed(list_databases::run, call, arguments).await,
        "listIndexes" => boxed(list_indexes::run, call, arguments).await,
        "logout" => logins::logout(call),
        "ping" => Reply::new(Document::new(), 0),
        "profile" => profile::run(call, arguments),
        "refreshSessions" => sessions::refresh(call, arguments),
        "renameCollection" => boxed(rename_collection::run, call, arguments).await,
        "replSetGetConfig" => replica_set::config(call),
        "replSetGetStatus" => replica_set::status(call),
        "rolesInfo" => boxed(user_info::roles, call, arguments).await,
        "serverStatus" => server_status::run(call, arguments),
        "setClusterParameter" => boxed(cluster_parameters::set, call, arguments).await,
        "startSession" => sessions::start(arguments),
        "top" => operations::top(call),
        "update" => boxed(update::run, call, arguments).await,
        "usersInfo" => boxed(user_info::users, call, arguments).await,
        "validate" => boxed(validate::run, call, arguments).await,
        "whatsmyuri" => server::client_address(call),
        name if changes_users(name) => boxed(users::run, call, arguments).await,
        other => Err(unknown_command(other).into()),
    }
}
