//! Runs MongoDB's commands from any source. `docs/commands.md` lists them.

use std::pin::pin;
use std::time::Instant;

use bson::Document;
use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_document::{DocumentError, MAX_NAMESPACE_BYTES, decode_stored};
use coffer_memory::Bill;
use coffer_proto::wire::MAX_BATCH_BYTES;
use coffer_replica::{Boxed, Deadline, Interruption, Refusal, ServiceError};
use metrics::{counter, histogram};
use tokio::sync::Notify;

use crate::activity::RunningCommand;
use crate::arguments::Arguments;
use crate::attempts;
use crate::authorize::{authorize, own_collection, own_right};
use crate::call::{Call, Table};
use crate::command::{Caller, Command, Sequence};
use crate::context::Context;
use crate::dumps;
use crate::fields::MIGRATION_OWNER;
use crate::handlers::create;
use crate::internal_collections::Request;
use crate::monitor::{Observation, Operation, Query};
use crate::reply::{Reply, encode};
use crate::spec::Spec;
use crate::spec::Trait;
use crate::table::{self, Row, unknown_command};
use crate::tenants::{await_opening, consumer};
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
    Box::pin(run_command(context, caller, deadline, command, sequences, None))
}

/// As [`run`], for one of the commands that serve a streamed request. These commands share the `bill` of that request.
///
/// # Errors
/// As [`run`].
pub fn run_piece<'a>(
    context: &'a Context,
    caller: Caller,
    deadline: Deadline,
    command: Command,
    bill: &'a Bill,
) -> Boxed<'a, Result<Reply, ServiceError>> {
    Box::pin(run_command(context, caller, deadline, command, Vec::new(), Some(bill)))
}

async fn run_command(
    context: &Context,
    caller: Caller,
    deadline: Deadline,
    command: Command,
    sequences: Vec<Sequence>,
    bill: Option<&Bill>,
) -> Result<Reply, ServiceError> {
    check_size(&command.body, &sequences)?;
    let body = command.body.clone();
    let (name, mut arguments) = table::read(&body, sequences)?;
    let row @ Row { spec, .. } = table::find(name).ok_or_else(|| unknown_command(name))?;
    let right = own_right(spec, &command.database, &arguments);
    let call = Call::new(context, (&AllCommands, spec, right), caller, deadline, command, &mut arguments)?;
    let result = match spec.has(Trait::Handshake) {
        true => row.run(&call, arguments).await,
        // Boxed, so that the thousands of `hello`s that wait stay small.
        false => {
            let weight = weight::of_command(spec, call.command_bytes, &arguments);
            let listed = Box::pin(run_listed(row, &call, arguments));
            let deadline = if spec.has(Trait::Continues) { &call.own_deadline } else { &call.deadline };
            let consumer = consumer(context, call.client.user, &call.database);
            let requests = context.member.requests();
            match bill {
                Some(bill) => {
                    requests.run_piece((consumer, bill), weight, call.command_bytes, deadline, listed).await
                }
                None => requests.run(consumer, weight, call.command_bytes, deadline, listed).await,
            }
        }
    };
    counter!(COMMANDS, "command" => spec.name, "outcome" => if result.is_ok() { "ok" } else { "error" })
        .increment(1);
    result
}

/// Runs a command where `currentOp` shows it, and `killOp` can interrupt it.
async fn run_listed(row: &Row, call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    authorize(call, &arguments).await?;
    await_own_database(call).await?;
    let collection = match call.spec.has(Trait::Continues) {
        true => arguments.peek("collection").and_then(RawBsonRef::as_str),
        false => own_collection(call.spec, &arguments),
    };
    let mut namespace = call.namespace(collection.unwrap_or("$cmd"));
    // It becomes the name of a field in `top`. MongoDB takes every command's own text for a part of it.
    let own = arguments.peek(call.spec.name).and_then(RawBsonRef::as_str);
    if namespace.contains('\0') || own.is_some_and(|text| text.contains('\0')) {
        return Err(DocumentError::invalid_namespace("a namespace must not contain '\\0'").into());
    }
    namespace.truncate(namespace.floor_char_boundary(MAX_NAMESPACE_BYTES));
    let mut listed = call.context.activity.register(RunningCommand {
        spec: call.spec,
        namespace,
        body: call.body.clone(),
        caller: call.caller.clone(),
        client: call.client,
        started: Instant::now(),
        killed: Notify::new(),
        interruption: call.interruption.clone(),
    });
    let (query, statement) = Query::of_command(call.spec, &arguments);
    let work = pin!(async { call.replicated(dispatch_in_scope(row, call, arguments).await?).await });
    let mut work = pin!(async {
        // Only its cursor knows its shape, and whether it waits on purpose.
        if call.spec.has(Trait::Continues) {
            return work.await;
        }
        let operation = Operation {
            command: call.spec,
            database: &call.database,
            collection: collection.unwrap_or_default(),
        };
        let mut observation =
            Observation::begin(&call.context.monitor, &call.caller.identity, operation, query);
        if let Some(shape) = observation.shape {
            call.shape.get_or_init(|| shape);
        }
        observation.run_command(statement.unwrap_or_else(|| call.body.clone()), work).await
    });
    let result = tokio::select! {
        biased;
        result = &mut work => result,
        () = listed.command.killed.notified() => match call.spec.has(Trait::Writes) || call.has_written() {
            true => work.await,
            false => Err(Interruption::refusal().into()),
        },
    };
    listed.succeeded = result.is_ok();
    histogram!(COMMAND_SECONDS, "command" => call.spec.name)
        .record(listed.command.started.elapsed().as_secs_f64());
    result.map_err(|error| call.failed(error))
}

/// Waits while the database of an authorized command opens. A caller without rights there neither wakes its tenant nor learns
/// how long that takes.
async fn await_own_database(call: &Call) -> Result<(), ServiceError> {
    let has_tenants = call.context.serving().is_ok_and(|serving| serving.engine.tenants().exist());
    if has_tenants && call.has_rights_in_database() {
        await_opening(&call.context, &call.database, &call.deadline).await?;
    }
    Ok(())
}

/// Runs a command in its snapshot or its transaction, which an error in its reply aborts too.
async fn dispatch_in_scope(
    row: &Row,
    call: &Call,
    mut arguments: Arguments<'_>,
) -> Result<Reply, ServiceError> {
    if arguments.peek(MIGRATION_OWNER).is_some() {
        Box::pin(dumps::fence::admit(call, &mut arguments)).await?;
    }
    let statement = match call.needs_scope() {
        true => Box::pin(call.enter_scope()).await?,
        false => None,
    };
    let result = match attempts::token_to_store(call) {
        Some(token) => Box::pin(attempts::run_once(call, token, dispatch(row, call, arguments))).await,
        None => dispatch(row, call, arguments).await,
    };
    match statement {
        Some(statement) if !result.as_ref().is_ok_and(Reply::has_write_errors) => statement.finish(result),
        _ => result,
    }
}

struct AllCommands;

impl Table for AllCommands {
    fn specs(&self) -> Vec<&'static Spec> {
        table::commands().collect()
    }

    fn find(&self, name: &str) -> Option<&'static Spec> {
        table::spec_of(name)
    }

    fn run_inner<'a>(
        &self,
        outer: &'a Call,
        database: &'a str,
        command: Document,
        uuid: Option<Bytes>,
    ) -> Boxed<'a, Result<Document, ServiceError>> {
        Box::pin(async move {
            let body = encode(&command)?;
            let (name, mut arguments) = table::read(&body, Vec::new())?;
            let row @ Row { spec, .. } = table::find(name).ok_or_else(|| unknown_command(name))?;
            Call::ignore_shared(&mut arguments);
            let command = Command {
                database: database.to_owned(),
                body: body.clone(),
                retry_token: None,
                transaction: None,
                read_concern: Default::default(),
            };
            let right = own_right(spec, database, &arguments);
            let mut call = Call::new(
                &outer.context,
                (&AllCommands, spec, right),
                outer.caller.clone(),
                outer.deadline,
                command,
                &mut arguments,
            )?;
            call.timestamps.are_kept = true;
            call.join(outer)?;
            authorize(&call, &arguments).await?;
            await_own_database(&call).await?;
            let reply = match uuid.filter(|_| spec.name == "create") {
                Some(uuid) => create::with_uuid(&call, arguments, uuid).await,
                None => dispatch(row, &call, arguments).await,
            };
            outer.note_writes_of(&call);
            Ok(decode_stored(&reply?.bytes.joined())?)
        })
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

async fn dispatch(row: &Row, call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    match Request::of(call.spec.name, &call.database, &arguments) {
        Some(request) => Box::pin(dumps::run(request, call, arguments)).await,
        None => row.run(call, arguments).await,
    }
}
