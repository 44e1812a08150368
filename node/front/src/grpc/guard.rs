//! The entry point of every gRPC service: identifies the caller, and checks the caller's right before the message is read.
//!
//! Rights on a database depend on the message, so `documents` checks these rights; here such calls need a login. A follower checks
//! only the login of a forwarded call. The leader's guard checks the right, so the audit log has the call once.

use std::sync::Arc;
use std::task::{Context, Poll};

use coffer_access::{Access, Identity, Remote, Resource, Right, ServedBy, login, right_of, served_by};
use coffer_memory::{Consumer, Pool};
use coffer_proto::founding::Founding;
use coffer_proto::wire::{CLUSTER_ID_METADATA, FROM_METADATA, MAX_CLIENT_MESSAGE_BYTES};
use coffer_replica::{Member, NotServing, Refusal, ServiceError};
use coffer_wire::MAX_BYTES_BEFORE_LOGIN;
use futures::future::{BoxFuture, Either};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, Request, Response, Uri};
use http_body_util::Limited;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower::layer::layer_fn;
use tower::{Layer, Service};

use super::forward::{self, Forwarder, Routed};
use super::gzip;
use super::status::to_status;

/// Why the login of an `Admin/Status` call failed. The call is answered anyway, because drivers find the leader by the status.
#[derive(Clone)]
pub struct LoginFailure(pub String);

/// The layer around all services. Large messages take `room` while being decompressed or forwarded.
pub fn guard<S>(context: coffer_commands::Context, room: Pool) -> impl Layer<S, Service = Guard<S>> + Clone {
    let access = context.access.clone();
    let entrance = Arc::new(Entrance { access, forwarder: Forwarder::new(context, room.clone()), room });
    layer_fn(move |inner| Guard { entrance: entrance.clone(), inner })
}

/// Who makes a call that has passed the guard.
///
/// # Errors
/// The service runs without the guard, which is a bug.
pub fn caller(extensions: &http::Extensions) -> Result<&Identity, ServiceError> {
    extensions.get().ok_or(ServiceError::Internal)
}

/// Identifies the caller of every gRPC call and checks the caller's right, before the message is read.
#[derive(Clone)]
pub struct Guard<S> {
    entrance: Arc<Entrance>,
    inner: S,
}

impl<S> Service<Request<Body>> for Guard<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send> + Clone + Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if self.entrance.admit_at_once(&mut request) {
            return Either::Left(self.inner.call(request));
        }
        // The call must go to the service that was polled ready, not to the clone.
        let Self { entrance, mut inner } = std::mem::replace(self, self.clone());
        Either::Right(Box::pin(async move {
            let (mut head, body) = request.into_parts();
            match entrance.pass(&mut head, body).await {
                Ok(Routed::Local(body)) => inner.call(Request::from_parts(head, body)).await,
                Ok(Routed::Answered(response)) => Ok(response),
                Err(status) => Ok(status.into_http()),
            }
        }))
    }
}

/// What the guards of all connections share.
struct Entrance {
    access: Arc<Access>,
    forwarder: Forwarder,
    room: Pool,
}

/// The kind of caller that a call has.
enum Identified {
    /// Another member, which is admitted to the call.
    Peer,
    /// Anybody, with a call that is missing from the table of rights.
    UnknownCall,
    /// A client, whose right is yet to be checked.
    Client(ClientCall),
}

struct ClientCall {
    who: Identity,
    /// The call's name in the table of rights.
    call: &'static str,
    right: Right,
}

impl Entrance {
    /// Admits a plain call that this member executes, if there are no TLS, logins and password to check or to wait for.
    fn admit_at_once(&self, request: &mut Request<Body>) -> bool {
        if !self.access.settings.is_open()
            || self.access.member.check_not_revoked().is_err()
            || check_replica_set(&self.access.member, request.headers_mut()).is_err()
        {
            return false;
        }
        let headers = request.headers();
        let is_plain = !headers.contains_key(AUTHORIZATION)
            && !headers.contains_key(gzip::ENCODING)
            && !forward::is_forwarded(request.uri())
            && forward::is_allowed(headers).is_ok_and(|is_allowed| {
                !is_allowed || !self.forwarder.is_needed_for(call_name(request.uri()))
            });
        let Some(remote) = is_plain.then(|| request.extensions_mut().remove()).flatten() else {
            return false;
        };
        request.extensions_mut().insert(Identity { remote, login: None });
        true
    }

    /// Admits a call to this member's services, or has the leader answer the call.
    async fn pass(&self, head: &mut Parts, body: Body) -> Result<Routed, Status> {
        let access = &self.access;
        let refused = |error| to_status(access.redact(error));
        let was_forwarded = forward::is_forwarded(&head.uri);
        let identified = identify(access, head).await.map_err(|error| self.doubt_login(error, head));
        let client = match identified.map_err(refused)? {
            Identified::Peer => return Ok(Routed::Local(body)),
            // The guard answers, so that no method of a service can run without a right.
            Identified::UnknownCall => {
                return Err(Status::unimplemented(
                    "unknown method: check the name, and the member's version",
                ));
            }
            Identified::Client(client) => client,
        };
        // The status is how a driver finds out that a member belongs to another replica set.
        if client.call != "Admin/Status" && !client.call.starts_with("Health/") {
            access.member.check_not_revoked().map_err(|refusal| refused(refusal.into()))?;
            check_replica_set(&access.member, &mut head.headers).map_err(to_status)?;
        }
        let mut body = self.plain_body(&client.who, head, body)?;
        let is_allowed = forward::is_allowed(&head.headers).map_err(|refusal| refused(refusal.into()))?;
        if is_allowed
            && !was_forwarded
            && self.forwarder.is_needed_for(client.call)
            && access.permits(&client.who, Right::Login, Resource::SET)
        {
            // Boxed, so that direct calls don't carry the state of a forwarded call.
            body = match Box::pin(self.forwarder.route(client.call, &client.who, head, body)).await? {
                Routed::Local(body) => body,
                answered @ Routed::Answered(_) => return Ok(answered),
            };
        }
        authorize(access, &client).await.map_err(refused)?;
        head.extensions.insert(client.who);
        Ok(Routed::Local(body))
    }

    /// Turns the failed login of a call for the leader into an error that clients retry, if the leader might know the password.
    fn doubt_login(&self, error: ServiceError, head: &Parts) -> ServiceError {
        let is_in_doubt = login::is_wrong_password(&error)
            && forward::is_allowed(&head.headers).unwrap_or(false)
            && self.forwarder.is_needed_for(call_name(&head.uri))
            && self.access.may_lack_users();
        match is_in_doubt {
            true => ServiceError::ReadNotConfirmed(
                "the login has failed on this member, which is behind the leader and may not know the user's password yet",
            ),
            false => error,
        }
    }

    /// The request of `who` without compression, and within the limit for callers who have no login.
    fn plain_body(&self, who: &Identity, head: &mut Parts, body: Body) -> Result<Body, Status> {
        let is_stranger = self.access.is_enforced() && who.login.is_none();
        let body = if is_stranger { limit_stranger(body) } else { body };
        if !gzip::take_encoding(&mut head.headers)? {
            return Ok(body);
        }
        let max_bytes = if is_stranger { MAX_BYTES_BEFORE_LOGIN } else { MAX_CLIENT_MESSAGE_BYTES };
        let body = gzip::decompressed(body, max_bytes, &self.room, Consumer::user(who.owner()));
        Ok(if is_stranger { limit_stranger(body) } else { body })
    }
}

/// Refuses a call that names another replica set: neither documents nor an erasure may reach the wrong set because an address was
/// reassigned. Also refuses a call for a founding that prevails over this member's founding.
fn check_replica_set(member: &Member, headers: &mut HeaderMap) -> Result<(), ServiceError> {
    let ours = member.identity().cluster_id.as_str();
    if headers.get(CLUSTER_ID_METADATA).is_some_and(|meant| meant != ours) {
        return Err(ServiceError::OtherCluster(ours.to_owned()));
    }
    // The headers are moved into tonic's type and back, which copies nothing.
    let metadata = MetadataMap::from_headers(std::mem::take(headers));
    let meant = Founding::from_metadata(&metadata);
    *headers = metadata.into_headers();
    match meant.zip(member.founding()) {
        Some((meant, own)) if meant.prevails_over(&own) => Err(ServiceError::NotServing(NotServing {
            state: member.state(),
            reason: format!("it belongs to another replica set with the same id, {own}"),
        })),
        _ => Ok(()),
    }
}

fn limit_stranger(body: Body) -> Body {
    Body::new(Limited::new(body, MAX_BYTES_BEFORE_LOGIN))
}

/// `Service/Method`, from the path `/package.Service/Method`.
fn call_name(uri: &Uri) -> &str {
    uri.path().rsplit('.').next().unwrap_or_default()
}

async fn identify(access: &Arc<Access>, request: &mut Parts) -> Result<Identified, ServiceError> {
    let remote = request.extensions.remove::<Arc<Remote>>().ok_or(ServiceError::Internal)?;
    let Some((call, right)) = right_of(call_name(&request.uri)) else {
        access.check_transport(&remote)?;
        return Ok(Identified::UnknownCall);
    };
    if forward::is_forwarded(&request.uri) {
        if served_by(call) == ServedBy::AnyMember {
            return Err(Refusal::argument("this call is never forwarded").into());
        }
        let who = Box::pin(forward::open_forwarded(access, &remote, request)).await?;
        return Ok(Identified::Client(ClientCall { who, call, right }));
    }
    // The probes of orchestrators have no TLS.
    if !call.starts_with("Health/") {
        access.check_transport(&remote)?;
    }
    if matches!(right, Right::Join | Right::Peer | Right::UnsealedPeer) {
        let claimed = request.headers.get(FROM_METADATA).and_then(|id| id.to_str().ok()?.parse().ok());
        let peer = remote.identity();
        access.authorize_peer(&peer, call, right, claimed)?;
        request.extensions.insert(peer);
        return Ok(Identified::Peer);
    }
    // Other schemes than `Basic` belong to proxies.
    let header =
        request.headers.remove(AUTHORIZATION).filter(|header| header.as_bytes().starts_with(b"Basic "));
    // A channel sends the password with health checks too, and would wait for a healthy member instead of reporting that the password
    // is wrong. The certificate must not log in either, because the password's user needs the connection.
    if header.is_some() && call.starts_with("Health/") {
        return Ok(Identified::Client(ClientCall { who: Identity { remote, login: None }, call, right }));
    }
    let who = match login::of_call(access, &remote, header.as_ref().map(|header| header.as_bytes())).await {
        Err(error) if call == "Admin/Status" => {
            request.extensions.insert(LoginFailure(access.redact(error).to_string()));
            Identity { remote, login: None }
        }
        who => who?,
    };
    Ok(Identified::Client(ClientCall { who, call, right }))
}

async fn authorize(access: &Access, client: &ClientCall) -> Result<(), ServiceError> {
    let ClientCall { who, call, right } = client;
    if !right.is_of_database() {
        access.authorize(who, call, *right, Resource::SET).await?;
    } else if access.is_enforced() {
        access.authorize(who, call, Right::Login, Resource::SET).await?;
    }
    Ok(())
}
