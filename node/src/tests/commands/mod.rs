//! MongoDB's commands, as a client sends them.

mod advice;
mod arguments;
mod bad_input;
mod bulk_databases;
mod catalog;
mod collation;
mod cursors;
mod database_names;
mod dumps;
mod duplicate_keys;
mod indexes;
mod kinds;
mod output;
mod profiler;
mod reaching;
mod reads;
mod search;
mod stock_clients;
mod tool_options;
mod validators;
mod write_concern;
mod writes;

use bson::{Bson, Document, doc};
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::{RetryToken, RunCommandRequest};
use coffer_proto::wire::error_metadata;
use tonic::Status;
use tonic::transport::Channel;

pub use self::arguments::{as_of_driver, samples};
pub use self::reaching::ways_to_a_database;
use super::{ReplicaSet, TestMember, bson, document, limits, reason, token, until};

/// The database of these tests.
const SHOP: &str = "shop";

/// One that runs commands.
#[derive(Clone)]
pub struct Commands(DocumentsClient<Channel>);

impl Commands {
    pub fn of(member: &TestMember) -> Self {
        Self(member.documents())
    }

    /// What the command is answered, without `ok`.
    pub async fn run(&self, command: Document) -> Result<Document, Status> {
        self.run_once(command, None).await
    }

    /// The same as a write that can be repeated.
    async fn run_once(&self, command: Document, retry_token: Option<RetryToken>) -> Result<Document, Status> {
        let request = RunCommandRequest {
            database: SHOP.to_owned(),
            command: bson(command),
            retry_token,
            ..RunCommandRequest::default()
        };
        self.send(request).await
    }

    async fn send(&self, request: RunCommandRequest) -> Result<Document, Status> {
        let answer = self.0.clone().run_command(request).await?.into_inner();
        let mut reply = document(&answer.reply);
        assert_eq!(reply.remove("ok"), Some(1.0.into()));
        Ok(reply)
    }

    /// What the command is answered; it must not be refused.
    async fn ok(&self, command: Document) -> Document {
        let name = command.keys().next().cloned();
        self.run(command).await.unwrap_or_else(|status| panic!("{name:?}: {status:?}"))
    }
}

/// MongoDB's number of an error.
pub fn code(status: &Status) -> i32 {
    let (reason, metadata) = reason(status);
    metadata
        .get(error_metadata::CODE)
        .unwrap_or_else(|| panic!("{reason} has no code: {status:?}"))
        .parse()
        .unwrap()
}

/// The documents of a reply with a cursor, and the cursor's id.
pub fn batch(reply: &Document) -> (Vec<Document>, i64) {
    let cursor = reply.get_document("cursor").unwrap();
    let batch = cursor.get_array("firstBatch").or_else(|_| cursor.get_array("nextBatch")).unwrap();
    let documents = batch.iter().map(|document| document.as_document().unwrap().clone());
    (documents.collect(), cursor.get_i64("id").unwrap())
}

/// MongoDB's number and the message of an error that refuses a command as a whole, or its first statement.
fn refusal(answer: Result<Document, Status>) -> Option<(i32, String)> {
    let reply = match answer {
        Err(status) => return Some((code(&status), status.message().to_owned())),
        Ok(reply) => reply,
    };
    let results = reply
        .get_array("writeErrors")
        .or_else(|_| reply.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch")));
    let error = results.ok()?.first()?.as_document()?;
    Some((error.get_i32("code").ok()?, error.get_str("errmsg").ok()?.to_owned()))
}

/// All that there is: the documents and indexes of `rows`, the collections and the databases.
async fn everything(commands: &Commands) -> Vec<Document> {
    let (mut all, _) = batch(&commands.ok(doc! { "find": "rows" }).await);
    for list in ["listCollections", "listIndexes"] {
        let what: Bson = if list == "listIndexes" { "rows".into() } else { 1.into() };
        all.extend(batch(&commands.ok(doc! { list: what }).await).0);
    }
    all.push(commands.ok(doc! { "listDatabases": 1, "nameOnly": true }).await);
    all
}
