//! The service `coffer.v1.Transactions`, and how calls of `Documents` join a transaction.

use std::fmt;

use coffer_access::{Identity, Resource, Right};
use coffer_commands::Context;
use coffer_commands::cursors::Client;
use coffer_commands::read::Scope;
use coffer_commands::transactions::{Start, Statement};
use coffer_document::ErrorCode;
use coffer_memory::Consumer;
use coffer_proto::v1;
use coffer_proto::v1::transactions_server::Transactions;
use coffer_proto::wire::TRANSACTION_METADATA;
use coffer_replica::{Boxed, Deadline, Refusal, RetryToken, ServiceError, Weight};
use coffer_storage::transaction::Isolation;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::call::{answer, deadline};
use super::guard::caller;
use super::retries::is_retry;

/// Answers the message `Q` of a caller within a deadline.
type Method<Q, T> = for<'a> fn(&'a Context, &'a Identity, Deadline, Q) -> Boxed<'a, Result<T, ServiceError>>;

/// Begins and ends transactions.
pub struct TransactionsService {
    context: Context,
}

/// A call's turn in a transaction; empty for a call outside of transactions.
pub struct Joined(Option<Statement>);

impl Joined {
    /// Waits for the call's turn in the transaction that `metadata` names, if any.
    ///
    /// # Errors
    /// The transaction is not open here.
    pub async fn wait(
        context: &Context,
        metadata: &MetadataMap,
        who: &Identity,
    ) -> Result<Self, ServiceError> {
        let Some(id) = checked_id(context, metadata, who).await? else { return Ok(Self(None)) };
        let id = of_user(who, &id);
        let deadline = deadline(metadata, context.member.limits())?;
        let statement: Boxed<'_, _> = Box::pin(context.transactions.join(context, &id, &deadline));
        Ok(Self(Some(statement.await?)))
    }

    /// What the call reads and writes.
    pub fn scope(&self) -> Scope {
        self.0.as_ref().map_or(Scope::Newest, |statement| Scope::Transaction(statement.transaction().clone()))
    }

    /// See [`Statement::finish`].
    ///
    /// # Errors
    /// The error in `result`; or there is no room for what the transaction has read.
    pub fn finish<T>(self, result: Result<T, ServiceError>) -> Result<T, ServiceError> {
        match self.0 {
            Some(statement) => statement.finish(result),
            None => result,
        }
    }
}

/// The id of a transaction as clients see it: `SESSION-NUMBER`, followed by `-NONCE` since release 0.4.0.
struct TransactionId {
    token: RetryToken,
    nonce: Option<u64>,
}

impl TransactionId {
    fn parse(text: &str) -> Result<Self, Refusal> {
        let parse = || {
            let mut parts = text.splitn(3, '-');
            let session = u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes();
            let token = RetryToken::new(session, parts.next()?.parse().ok()?);
            let nonce = parts.next().map(|nonce| u64::from_str_radix(nonce, 16)).transpose().ok()?;
            Some(Self { token, nonce })
        };
        parse().ok_or_else(|| {
            Refusal::argument("invalid id of a transaction: use the one that Begin has returned")
        })
    }

    /// Returns the session and the number, if these still name the transaction that `Begin` has given this id to.
    async fn check(
        self,
        context: &Context,
        who: &Identity,
        deadline: &Deadline,
    ) -> Result<RetryToken, ServiceError> {
        if let Some(nonce) = self.nonce {
            let id = of_user(who, &self.token);
            let checked: Boxed<'_, _> =
                Box::pin(context.transactions.check_nonce(context, &id, nonce, deadline));
            checked.await?;
        }
        Ok(self.token)
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}-{}", u128::from_be_bytes(*self.token.session()), self.token.sequence())?;
        self.nonce.map_or(Ok(()), |nonce| write!(f, "-{nonce:016x}"))
    }
}

/// Whether a call belongs to a transaction.
pub fn is_statement(metadata: &MetadataMap) -> bool {
    metadata.contains_key(TRANSACTION_METADATA)
}

/// The session and the number of the transaction that a call names. The session id is the client's, not yet bound to the user.
///
/// # Errors
/// The id is invalid, the transaction has ended with an earlier leader, or this member doesn't lead.
pub async fn checked_id(
    context: &Context,
    metadata: &MetadataMap,
    who: &Identity,
) -> Result<Option<RetryToken>, ServiceError> {
    let Some(text) = metadata.get(TRANSACTION_METADATA) else { return Ok(None) };
    let id = TransactionId::parse(text.to_str().unwrap_or_default())?;
    // A caller without a login is refused later by the command, and must not make the leader ask the followers before that.
    if !context.access.permits(who, Right::Login, Resource::SET) {
        return Ok(Some(id.token));
    }
    id.check(context, who, &deadline(metadata, context.member.limits())?).await.map(Some)
}

fn of_user(who: &Identity, id: &RetryToken) -> RetryToken {
    RetryToken::new(who.session(*id.session()), id.sequence())
}

impl TransactionsService {
    /// The service within `context`.
    pub fn new(context: Context) -> Self {
        Self { context }
    }

    /// Runs a call with the caller, the deadline and the message of `request`.
    async fn answer<Q: Send, T>(
        &self,
        method: &'static str,
        request: Request<Q>,
        run: Method<Q, T>,
    ) -> Result<Response<T>, Status> {
        let context = &self.context;
        let (metadata, extensions, message) = request.into_parts();
        let call = async {
            run(context, caller(&extensions)?, deadline(&metadata, context.member.limits())?, message).await
        };
        answer(context, method, call).await
    }
}

impl Transactions for TransactionsService {
    async fn begin(&self, request: Request<v1::BeginRequest>) -> Result<Response<v1::BeginResponse>, Status> {
        let is_retry = is_retry(request.metadata());
        let request = request.map(|message| (message, is_retry));
        self.answer("Begin", request, |context, who, deadline, (message, is_retry)| {
            Box::pin(begin(context, who, deadline, message, is_retry))
        })
        .await
    }

    async fn commit(
        &self,
        request: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        self.answer("Commit", request, |context, who, deadline, message| {
            Box::pin(async move {
                let id = TransactionId::parse(&message.transaction)?.check(context, who, &deadline).await?;
                let id = of_user(who, &id);
                let commit = context.transactions.commit(context, &id, &deadline);
                let consumer = Consumer::user(who.owner());
                let committed = context.member.requests().run(consumer, Weight::Light, 0, &deadline, commit);
                Ok(v1::CommitResponse { applied_index: committed.await? })
            })
        })
        .await
    }

    async fn abort(&self, request: Request<v1::AbortRequest>) -> Result<Response<v1::AbortResponse>, Status> {
        self.answer("Abort", request, |context, who, deadline, message| {
            Box::pin(async move {
                let id = of_user(who, &TransactionId::parse(&message.transaction)?.token);
                context.transactions.abort(context, &id, &deadline).await.map(|()| v1::AbortResponse {})
            })
        })
        .await
    }
}

async fn begin(
    context: &Context,
    who: &Identity,
    deadline: Deadline,
    request: v1::BeginRequest,
    is_retry: bool,
) -> Result<v1::BeginResponse, ServiceError> {
    let isolation = match v1::Isolation::try_from(request.isolation) {
        Ok(v1::Isolation::Snapshot) => Isolation::Snapshot,
        Ok(v1::Isolation::Serializable) => Isolation::Serializable,
        Err(_) => {
            return Err(
                Refusal::argument("invalid isolation: use 0 for snapshot or 1 for serializable").into()
            );
        }
    };
    let named = RetryToken::check(request.session)?
        .ok_or_else(|| Refusal::argument("a transaction needs a session"))?;
    let id = of_user(who, &named);
    let start = Start { isolation, session: *named.session(), ..Start::default() };
    let response = |nonce: Option<u64>| {
        let id = TransactionId { token: named.clone(), nonce };
        v1::BeginResponse { transaction: id.to_string() }
    };
    match context.transactions.start(context, &id, Client::in_transaction(who, &id), start, &deadline).await {
        Ok(statement) => {
            let nonce = statement.transaction().nonce;
            statement.finish(Ok(response(nonce)))
        }
        // An earlier attempt has begun the transaction. The answer to that attempt was lost, so the client has sent no statement yet.
        Err(ServiceError::Transaction(refusal))
            if is_retry && refusal.code == ErrorCode::ConflictingOperationInProgress =>
        {
            let earlier = context.transactions.open().into_iter().find(|open| open.id == id);
            earlier.map(|earlier| response(earlier.nonce)).ok_or_else(|| {
                let message = "an earlier attempt has begun this transaction, which has ended: run it with a higher number";
                ServiceError::Transaction(Refusal::new(ErrorCode::NoSuchTransaction, message))
            })
        }
        Err(error) => Err(error),
    }
}
