//! `renameCollection`.

use bson::Document;
use coffer_access::{Resource, Right};
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::RenameCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::output::{Namespace, Relocation};
use crate::reply::Reply;
use crate::write::{validate_removed, validate_target};

/// Gives a collection another name.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let from = arguments.text("renameCollection")?;
    let to = arguments.text("to")?;
    let (database, name) = split(arguments.required("renameCollection", from)?)?;
    let (target, to) = split(arguments.required("to", to)?)?;
    validate_removed(database, name)?;
    validate_target(target, to)?;
    let drop_target = arguments.flag("dropTarget")?;
    // No collection of a client is temporary.
    arguments.ignore(&["stayTemp"]);
    arguments.finish()?;
    authorize(
        call,
        Resource { database, collection: name },
        Resource { database: target, collection: to },
        drop_target,
    )
    .await?;
    if database != target {
        if call.token.is_some() {
            return Err(Refusal::new(
                ErrorCode::NotARetryableWriteCommand,
                "a rename into another database can't be retried",
            )
            .into());
        }
        let [source, target] = [(database, name), (target, to)]
            .map(|(database, name)| Namespace { database: database.to_owned(), collection: name.to_owned() });
        let relocation = Relocation {
            source,
            target,
            drop_target,
            context: call.context.clone(),
            deadline: call.deadline,
        };
        let moved = call.write(0, move |mut write| async move { relocation.run(&mut write).await });
        return Reply::new(Document::new(), moved.await?);
    }
    let name = name.to_owned();
    let to = to.to_owned();
    let database = database.to_owned();
    let result = call.write(0, move |mut write| async move {
        let rename = |database_id| {
            let name = name.clone();
            let to = to.clone();
            Action::RenameCollection(RenameCollection { database_id, name, to, drop_target, target: None })
        };
        write.in_database(&database, rename).await
    });
    Reply::new(Document::new(), result.await?.applied_index)
}

/// Who may only define collections must not move documents to where they may read.
async fn authorize(
    call: &Call,
    from: Resource<'_>,
    to: Resource<'_>,
    drop_target: bool,
) -> Result<(), ServiceError> {
    let whole = Resource::database(from.database);
    let reveals = call.may(Right::Find, to) && !call.may(Right::Find, from);
    if from.database == to.database && !reveals && call.may(Right::RenameCollection, whole) {
        call.require(Right::RenameCollection, whole).await?;
    } else {
        call.require_write(&[Right::Find, Right::DropCollection], from, false).await?;
        call.require_write(&[Right::Insert, Right::CreateIndex], to, false).await?;
    }
    if drop_target { call.require(Right::DropCollection, to).await } else { Ok(()) }
}

/// Database and collection of a full name.
fn split(namespace: &str) -> Result<(&str, &str), Refusal> {
    let (database, collection) = namespace
        .split_once('.')
        .ok_or_else(|| DocumentError::invalid_namespace("expected a namespace such as shop.orders"))?;
    Ok((database, collection))
}
