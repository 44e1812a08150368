//! Logins: SCRAM and x.509 for MongoDB clients, certificates and passwords for gRPC.
//!
//! Invariants:
//! - An unknown name, a wrong password and a restricted address get the same answers, after the same work.
//! - A name that is not a user's is never logged, because the name may be a password in the wrong field.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use coffer_proto::internal::v1::ScramKeys;
use coffer_replica::ServiceError;
use ring::digest::{Context, SHA256};
use tokio::time::{Instant, sleep, timeout};
use zeroize::Zeroizing;

use crate::access::{Access, PASSWORD_QUEUES};
use crate::journal::Occurrence;
use crate::lock;
use crate::remote::{Identity, Login, Remote, ScramStep};
use crate::scram::{self, ClientFirst, Mechanism};
use crate::throttle::{Guesser, origin};
use crate::users::{EXTERNAL, UserName, Users};

/// The mechanism for certificates.
pub const X509: &str = "MONGODB-X509";

/// MongoDB's message for a failed login.
const FAILED_MESSAGE: &str = "Authentication failed.";
const FAILED: ServiceError = ServiceError::Unauthenticated(FAILED_MESSAGE);
const NEEDS_TLS: ServiceError =
    ServiceError::Unauthenticated("passwords are accepted only over TLS or loopback");
const TAKEN: ServiceError =
    ServiceError::Unauthenticated("this connection is already logged in as another user");

/// How long an address must wait after a wrong password over gRPC. The wait limits a guesser to about 2 % of a processor.
const REST: Duration = Duration::from_millis(250);

/// How long a password check over gRPC waits in the queue of the client's address.
const TURN_LIMIT: Duration = Duration::from_secs(1);

/// Whether `error` says that a name or a password is wrong, rather than the connection.
pub fn is_wrong_password(error: &ServiceError) -> bool {
    matches!(error, ServiceError::Unauthenticated(FAILED_MESSAGE))
}

/// The mechanisms for passwords that this member accepts.
pub fn mechanisms(access: &Access) -> &'static [Mechanism] {
    if access.settings.scram_sha1 { &Mechanism::ALL } else { &[Mechanism::Sha256] }
}

/// The mechanisms from which a driver chooses for `name`. Every name gets the same list, except for users who have only SCRAM-SHA-1.
pub fn mechanisms_of(access: &Access, name: &UserName) -> &'static [Mechanism] {
    let is_old = || {
        access.users().is_ok_and(|users| {
            users.get(name).is_some_and(|user| user.scram.is_none() && user.scram_sha1.is_some())
        })
    };
    if access.settings.scram_sha1 && is_old() { &[Mechanism::Sha1] } else { mechanisms(access) }
}

/// Answers SCRAM's first message. With `skip_empty`, the exchange ends with the proof.
///
/// # Errors
/// The message is invalid, the connection is not private, or this member doesn't serve.
pub fn scram_start(
    access: &Access,
    remote: &Remote,
    mechanism: Mechanism,
    database: &str,
    message: &[u8],
    skip_empty: bool,
) -> Result<String, ServiceError> {
    if !remote.is_private() {
        return Err(NEEDS_TLS);
    }
    let first = ClientFirst::parse(message).ok_or(FAILED)?;
    let name = UserName::new(database, &first.name);
    // Drivers speculate on SCRAM-SHA-256, and choose again only if that fails at once.
    if !mechanisms_of(access, &name).contains(&mechanism) {
        return Err(FAILED);
    }
    let (reply, challenge) = first.challenge(
        mechanism,
        &access.users()?.scram_keys(&name, mechanism),
        &BASE64_STANDARD.encode(random::<24>()?),
    );
    lock(&remote.progress).scram = Some(ScramStep::Proof { name, challenge, skip_empty });
    Ok(reply)
}

/// Answers a later message of SCRAM, and says whether the exchange is complete.
///
/// # Errors
/// The name or the password is wrong, or this member doesn't serve.
pub async fn scram_continue(
    access: &Access,
    remote: &Remote,
    message: &[u8],
) -> Result<(String, bool), ServiceError> {
    let step = lock(&remote.progress).scram.take().ok_or(FAILED)?;
    let ScramStep::Proof { name, challenge, skip_empty } = step else { return Ok((String::new(), true)) };
    let guesser = guesser(remote, &name);
    let delay = lock(&access.throttle).delay(&guesser, Instant::now());
    if !delay.is_zero() {
        sleep(delay).await;
    }
    // Read now: the password may have been changed since the first message.
    let users = access.users()?;
    let reply = {
        let mut throttle = lock(&access.throttle);
        // Of the guesses that waited together, only the first is checked.
        throttle.delay(&guesser, Instant::now()).is_zero().then(|| {
            let reply = challenge
                .verify(&users.scram_keys(&name, challenge.mechanism), message)
                .filter(|_| users.admits(&name, remote));
            throttle.note(guesser, reply.is_some(), Instant::now());
            reply
        })
    };
    let (Some(reply), Some(user)) = (reply.flatten(), users.get(&name)) else {
        return Err(failed(access, remote, &users, &name));
    };
    enter(access, remote, Login::new(name, Some(user.id.clone())), challenge.mechanism.name())?;
    lock(&remote.progress).scram = (!skip_empty).then_some(ScramStep::Empty);
    Ok((reply, skip_empty))
}

/// Logs a MongoDB client in by its certificate, whose subject must be `claimed`, if given. Returns the subject.
///
/// # Errors
/// The client has no certificate, or the certificate's subject is not `claimed` or not a user.
pub fn x509(access: &Access, remote: &Remote, claimed: Option<&str>) -> Result<String, ServiceError> {
    let missing =
        ServiceError::Unauthenticated("MONGODB-X509 needs a client certificate: set tlsCertificateKeyFile");
    let name = certificate_name(remote).ok_or(missing)?;
    if claimed.is_some_and(|claimed| claimed != name.name) {
        return Err(ServiceError::Unauthenticated(
            "the user name is not the subject of the certificate: leave it out",
        ));
    }
    if !is_user(access, remote, &name)? {
        let reason = "the subject of the certificate is not a user of $external, or not at this address";
        access.journal.note(
            name.name,
            remote.address.ip(),
            Occurrence::LoginFailed { reason: reason.to_owned() },
        );
        return Err(ServiceError::Unauthenticated(reason));
    }
    enter(access, remote, Login::new(name.clone(), None), X509)?;
    Ok(name.name)
}

/// Ends the login of a connection.
pub fn logout(remote: &Remote) {
    lock(&remote.progress).login = None;
}

/// Identifies the caller of a gRPC call: the user in the `authorization` header, else the subject of the client's certificate.
///
/// The header is `Basic` with `database.name:password`. A connection that repeats the header has the password checked only once.
///
/// # Errors
/// The name or the password is wrong, there were too many failed logins, or this member doesn't serve.
pub async fn of_call(
    access: &Arc<Access>,
    remote: &Arc<Remote>,
    header: Option<&[u8]>,
) -> Result<Identity, ServiceError> {
    let login = match (header, certificate_name(remote)) {
        (Some(header), _) => Some(by_password(access, remote, header).await?),
        (None, Some(name)) => {
            let known = remote.identity().login.filter(|login| login.name == name);
            let login = known.clone().unwrap_or_else(|| Login::new(name, None));
            if known.is_none()
                && is_user(access, remote, &login.name).unwrap_or_else(|_| access.is_console(&login.name))
            {
                enter(access, remote, login.clone(), "certificate")?;
            }
            Some(login)
        }
        (None, None) => None,
    };
    Ok(Identity { remote: remote.clone(), login })
}

async fn by_password(
    access: &Arc<Access>,
    remote: &Arc<Remote>,
    header: &[u8],
) -> Result<Arc<Login>, ServiceError> {
    static QUEUE_OF: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    if !remote.is_private() {
        return Err(NEEDS_TLS);
    }
    let (name, password) = parse_basic(header).ok_or(FAILED)?;
    let users = access.users()?;
    let keys = users.scram_keys(&name, Mechanism::Sha256);
    let mut hash = Context::new(&SHA256);
    hash.update(&keys.salt);
    hash.update(header);
    let hash = hash.finish().as_ref().to_vec();
    let known = || {
        let progress = lock(&remote.progress);
        let (_, is_right) = progress.checked.as_ref().filter(|(checked, _)| *checked == hash)?;
        Some(progress.login.clone().filter(|_| *is_right).ok_or(FAILED))
    };
    if let Some(result) = known() {
        return result;
    }
    let guesser = guesser(remote, &name);
    let busy =
        |retry_after| ServiceError::Overloaded { queue: "failed logins from this address", retry_after };
    let queue = &access.password_queues[QUEUE_OF.hash_one(guesser.0) as usize % PASSWORD_QUEUES];
    let turn = timeout(TURN_LIMIT, queue.clone().lock_owned()).await.map_err(|_| busy(REST))?;
    // Another call of this connection may have had its turn meanwhile.
    if let Some(result) = known() {
        return result;
    }
    let delay = lock(&access.throttle).delay(&guesser, Instant::now());
    if !delay.is_zero() {
        return Err(busy(delay));
    }
    let access = access.clone();
    let remote = remote.clone();
    // The check runs in a separate task, because cancelling the call must not skip the delays.
    let check = tokio::spawn(async move {
        let salt = keys.salt.clone();
        let is_right = is_password(&access, keys, password).await && users.admits(&name, &remote);
        lock(&access.throttle).note(guesser, is_right, Instant::now());
        let Some(user) = users.get(&name).filter(|_| is_right) else {
            lock(&remote.progress).checked = Some((hash, false));
            let error = failed(&access, &remote, &users, &name);
            sleep(REST).await;
            return Err(error);
        };
        let login = Login::with_salt(name, Some(user.id.clone()), Some(salt));
        enter(&access, &remote, login.clone(), "password")?;
        lock(&remote.progress).checked = Some((hash, true));
        drop(turn);
        Ok(login)
    });
    check.await.unwrap_or(Err(FAILED))
}

async fn is_password(access: &Access, keys: ScramKeys, password: Zeroizing<String>) -> bool {
    let _turn = access.hashing.lock().await;
    tokio::task::spawn_blocking(move || scram::is_password(&keys, &password)).await.unwrap_or(false)
}

fn parse_basic(header: &[u8]) -> Option<(UserName, Zeroizing<String>)> {
    let decoded = Zeroizing::new(BASE64_STANDARD.decode(header.strip_prefix(b"Basic ")?).ok()?);
    let (user, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    let (database, name) = user.split_once('.')?;
    Some((
        UserName::new(database, &name.replace("%3A", ":").replace("%25", "%")),
        Zeroizing::new(password.to_owned()),
    ))
}

fn certificate_name(remote: &Remote) -> Option<UserName> {
    let certificate = remote.certificate().filter(|certificate| certificate.member.is_none())?;
    Some(UserName::new(EXTERNAL, &certificate.subject))
}

fn is_user(access: &Access, remote: &Remote, name: &UserName) -> Result<bool, ServiceError> {
    Ok(access.is_operator(name) || access.users()?.admits(name, remote))
}

fn guesser(remote: &Remote, name: &UserName) -> Guesser {
    (origin(remote.address.ip()), name.fingerprint())
}

/// Records a successful login on the connection. Refuses a second user, because a connection has only one identity.
fn enter(
    access: &Access,
    remote: &Remote,
    login: Arc<Login>,
    mechanism: &'static str,
) -> Result<(), ServiceError> {
    let who = access.qualify(&login.name.name, &login.name.database);
    let mut progress = lock(&remote.progress);
    if progress.login.as_ref().is_some_and(|earlier| earlier.name != login.name) {
        return Err(TAKEN);
    }
    progress.login = Some(login);
    remote.recognize();
    access.journal.note(who, remote.address.ip(), Occurrence::LoggedIn { mechanism });
    Ok(())
}

fn failed(access: &Access, remote: &Remote, users: &Users, name: &UserName) -> ServiceError {
    let (who, reason) = match users.get(name) {
        Some(_) if !users.admits(name, remote) => {
            (access.qualify(&name.name, &name.database), "authenticationRestrictions")
        }
        Some(user) if user.scram.is_none() && !access.settings.scram_sha1 => {
            (access.qualify(&name.name, &name.database), "no keys for SCRAM-SHA-256")
        }
        Some(_) => (access.qualify(&name.name, &name.database), "wrong password"),
        None => ("unknown".to_owned(), "no such user"),
    };
    access.journal.note(who, remote.address.ip(), Occurrence::LoginFailed { reason: reason.to_owned() });
    FAILED
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], ServiceError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| ServiceError::internal("get random bytes", &error))?;
    Ok(bytes)
}
