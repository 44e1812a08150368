//! `saslStart`, `saslContinue`, `authenticate` and `logout`, and their part of `hello`.
//!
//! Source: "Authentication" and "MongoDB Handshake" in the drivers' specifications.

use bson::raw::RawBsonRef;
use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use coffer_access::login::{self, X509};
use coffer_access::{EXTERNAL, Remote, UserName};
use coffer_document::ErrorCode;
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::Reply;

/// The fields of `hello` about logins. A speculative login that fails is left out: the driver retries it, and gets the
/// error then.
pub fn handshake(call: &Call, arguments: &mut Arguments<'_>) -> Document {
    let mut fields = Document::new();
    // Without it, drivers try SCRAM-SHA-1.
    if let Some(user) = arguments.peek("saslSupportedMechs") {
        let (database, name) = user.as_str().and_then(|user| user.split_once('.')).unwrap_or_default();
        let offered = login::mechanisms_of(&call.context.access, &UserName::new(database, name));
        fields.insert(
            "saslSupportedMechs",
            offered.iter().map(|mechanism| mechanism.name()).collect::<Vec<_>>(),
        );
    }
    let mut speculate = || {
        let command = arguments.document("speculativeAuthenticate").ok()??;
        let mut inner = Arguments::read("speculativeAuthenticate", &command).ok()?;
        let database = inner.text("db").ok()?.unwrap_or(EXTERNAL);
        match inner.first()? {
            "saslStart" => start(call, database, inner).ok(),
            "authenticate" => authenticate(call, database, inner).ok(),
            _ => None,
        }
    };
    if let Some(reply) = speculate() {
        fields.insert("speculativeAuthenticate", reply);
    }
    fields
}

/// `saslStart`, for a user of `database`.
pub fn start(call: &Call, database: &str, mut arguments: Arguments<'_>) -> Result<Document, ServiceError> {
    let wanted = arguments.text("mechanism")?;
    let mechanism = login::mechanisms(&call.context.access)
        .iter()
        .find(|known| Some(known.name()) == wanted)
        .ok_or_else(unavailable)?;
    let options = arguments.take("options").and_then(RawBsonRef::as_document);
    let skip_empty = options.is_some_and(|options| options.get_bool("skipEmptyExchange").unwrap_or(false));
    let reply = login::scram_start(
        &call.context.access,
        remote(call)?,
        *mechanism,
        database,
        payload(&mut arguments)?,
        skip_empty,
    )?;
    Ok(step(reply, false))
}

/// `saslContinue`.
pub async fn proceed(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let answer = login::scram_continue(&call.context.access, remote(call)?, payload(&mut arguments)?);
    // Its delay must not hold up a shutdown.
    let answer = call.context.member.draining().run_until_cancelled(answer).await;
    let (reply, done) = answer.ok_or(ServiceError::ReadNotConfirmed("this member is stopping"))??;
    Reply::new(step(reply, done), 0)
}

/// `authenticate`, with the certificate of the connection.
pub fn authenticate(
    call: &Call,
    database: &str,
    mut arguments: Arguments<'_>,
) -> Result<Document, ServiceError> {
    arguments.text("mechanism")?.filter(|wanted| *wanted == X509).ok_or_else(unavailable)?;
    if database != EXTERNAL {
        return Err(ServiceError::Unauthenticated("MONGODB-X509 needs authSource=$external"));
    }
    let user = login::x509(&call.context.access, remote(call)?, arguments.text("user")?)?;
    Ok(doc! { "dbname": EXTERNAL, "user": user })
}

/// `logout`.
pub fn logout(call: &Call) -> Result<Reply, ServiceError> {
    login::logout(remote(call)?);
    Reply::new(Document::new(), 0)
}

fn remote(call: &Call) -> Result<&Remote, Refusal> {
    let refusal =
        || Refusal::new(ErrorCode::CommandNotSupported, "only MongoDB clients log in and out with commands");
    call.caller.driver.map(|_| &*call.caller.identity.remote).ok_or_else(refusal)
}

fn unavailable() -> Refusal {
    let message = format!(
        "unsupported authMechanism: use SCRAM-SHA-256 or {X509}; SCRAM-SHA-1 needs identity.scram_sha1"
    );
    Refusal::new(ErrorCode::MechanismUnavailable, message)
}

fn payload<'a>(arguments: &mut Arguments<'a>) -> Result<&'a [u8], Refusal> {
    let payload = arguments.take("payload").and_then(RawBsonRef::as_binary);
    Ok(arguments.required("payload", payload)?.bytes)
}

fn step(message: String, done: bool) -> Document {
    let payload = Binary { subtype: BinarySubtype::Generic, bytes: message.into_bytes() };
    doc! { "conversationId": 1, "done": done, "payload": payload }
}
