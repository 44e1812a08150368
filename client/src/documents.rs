//! Calls of the document service.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::v1::RetryToken;
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use tonic::{Request, Response, Status};

use crate::call::Caller;
use crate::credentials::Channel;
use crate::operation::Plan;
use crate::{Error, Result, Transaction};

/// The service of one member.
pub(crate) type Client = DocumentsClient<Channel>;

pub(crate) fn documents(channel: Channel) -> Client {
    DocumentsClient::new(channel)
        .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
}

/// Adds the time limit to a request (`grpc-timeout`).
pub(crate) fn timed<Q>(message: Q, limit: Duration) -> Request<Q> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// Sends the calls of a database and its collections, each on its own or within a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    pub(crate) caller: Arc<Caller>,
    transaction: Option<Transaction>,
}

impl Sender {
    pub(crate) fn new(caller: Arc<Caller>) -> Self {
        Self { caller, transaction: None }
    }

    pub(crate) fn in_transaction(caller: Arc<Caller>, transaction: Transaction) -> Self {
        Self { caller, transaction: Some(transaction) }
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// A request that names its replica set and its transaction.
    pub(crate) fn addressed<Q>(&self, mut request: Request<Q>) -> Request<Q> {
        self.transaction.iter().for_each(|transaction| transaction.include(&mut request));
        self.caller.addressed(request)
    }

    /// Notes that a batch has had a refused document, which aborts a transaction.
    pub(crate) fn note_refusal(&self, code: i32, code_name: &str, message: &str) {
        if let Some(transaction) = &self.transaction {
            let code_name = code_name.to_owned();
            let message = message.to_owned();
            transaction.fail(Error::Refused { code, code_name, message, help_code: None });
        }
    }

    /// Makes a call that has this `plan` outside of transactions.
    pub(crate) async fn call<T, Fut>(&self, plan: Plan, call: impl FnOnce(Plan) -> Fut) -> Result<T>
    where
        Fut: Future<Output = Result<T>>,
    {
        let Some(transaction) = &self.transaction else { return call(plan).await };
        Box::pin(transaction.statement(call(Plan::STATEMENT))).await
    }

    /// Reads: every try sends the same request.
    pub(crate) async fn read<Q, T, F, Fut>(&self, plan: Plan, message: Q, send: F) -> Result<T>
    where
        Q: Clone,
        F: Fn(DocumentsClient<Channel>, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let attempt = move |channel, limit| {
            let answer = send(documents(channel), self.addressed(timed(message.clone(), limit)));
            async move { Ok(answer.await?.into_inner()) }
        };
        self.call(plan, |plan| self.caller.run(plan, attempt)).await
    }

    /// Writes: every try carries the same retry token.
    pub(crate) async fn write<Q, T, F, Fut>(
        &self,
        message: impl FnOnce(RetryToken) -> Q,
        send: F,
    ) -> Result<T>
    where
        Q: Clone,
        F: Fn(DocumentsClient<Channel>, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let lease = self.caller.sessions.lease();
        let result = self.read(Plan::WRITE, message(lease.token()), send).await;
        match &result {
            Ok(_) | Err(Error::Refused { .. }) => lease.settle(),
            // The write may still be in transit, so its session is not reused.
            Err(_) => drop(lease),
        }
        result
    }
}
