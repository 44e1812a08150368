//! Identifies the caller of every gRPC call and checks its right, before the message is read.
//!
//! Rights on a database depend on the message, so `documents` checks those; here such calls need a login.

use std::sync::Arc;
use std::task::{Context, Poll};

use coffer_access::{Access, Identity, Remote, Resource, Right, login, right_of};
use coffer_proto::wire::FROM_METADATA;
use coffer_replica::ServiceError;
use coffer_wire::MAX_BYTES_BEFORE_LOGIN;
use futures::future::{BoxFuture, Either};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::Limited;
use tonic::body::Body;
use tower::layer::layer_fn;
use tower::{Layer, Service};

use super::status::to_status;

/// Why the login of a call for the status failed. It is answered anyway, because drivers find the leader by it.
#[derive(Clone)]
pub struct LoginFailure(pub String);

/// The layer around all services.
pub fn guard<S>(access: Arc<Access>) -> impl Layer<S, Service = Guard<S>> + Clone {
    layer_fn(move |inner| Guard { access: access.clone(), inner })
}

/// Who makes a call that has passed the guard.
///
/// # Errors
/// The service runs without the guard, which is a bug.
pub fn caller(extensions: &http::Extensions) -> Result<&Identity, ServiceError> {
    extensions.get().ok_or(ServiceError::Internal)
}

/// Identifies the caller of every gRPC call and checks its right, before the message is read.
#[derive(Clone)]
pub struct Guard<S> {
    access: Arc<Access>,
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
        if self.access.settings.is_open() && admit_anybody(&mut request) {
            return Either::Left(self.inner.call(request));
        }
        // The service that is ready takes the call, not its clone.
        let Self { access, mut inner } = std::mem::replace(self, self.clone());
        Either::Right(Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            let body = match admit(&access, &mut parts).await {
                Ok(Admitted::Known) => body,
                Ok(Admitted::Stranger) => Body::new(Limited::new(body, MAX_BYTES_BEFORE_LOGIN)),
                Err(error) => return Ok(to_status(access.redact(error)).into_http()),
            };
            inner.call(Request::from_parts(parts, body)).await
        }))
    }
}

/// Without TLS, logins and a password, there is nothing to check or to wait for.
fn admit_anybody(request: &mut Request<Body>) -> bool {
    if request.headers().contains_key(AUTHORIZATION) {
        return false;
    }
    let Some(remote) = request.extensions_mut().remove() else { return false };
    request.extensions_mut().insert(Identity { remote, login: None });
    true
}

enum Admitted {
    Known,
    Stranger,
}

async fn admit(access: &Arc<Access>, request: &mut Parts) -> Result<Admitted, ServiceError> {
    let remote = request.extensions.remove::<Arc<Remote>>().ok_or(ServiceError::Internal)?;
    // `/package.Service/Method`. What the table lacks needs a right that no user has.
    let Some((call, right)) = request.uri.path().rsplit('.').next().and_then(right_of) else {
        access.check_transport(&remote)?;
        return access
            .authorize(&remote.identity(), "unknown", Right::UnsealedPeer, Resource::SET)
            .await
            .map(|()| Admitted::Stranger);
    };
    // The probes of orchestrators have no TLS.
    if !call.starts_with("Health/") {
        access.check_transport(&remote)?;
    }
    if matches!(right, Right::Join | Right::Peer | Right::UnsealedPeer) {
        let claimed = request.headers.get(FROM_METADATA).and_then(|id| id.to_str().ok()?.parse().ok());
        let peer = remote.identity();
        access.authorize_peer(&peer, call, right, claimed)?;
        request.extensions.insert(peer);
        return Ok(Admitted::Known);
    }
    // A leader of release 0.2.0 or earlier compares the members' data by this call.
    if call == "Admin/StateHash" && remote.member().is_some() {
        return access
            .authorize_peer(&remote.identity(), call, Right::UnsealedPeer, remote.member())
            .map(|()| Admitted::Known);
    }
    // Other schemes belong to proxies.
    let header =
        request.headers.remove(AUTHORIZATION).filter(|header| header.as_bytes().starts_with(b"Basic "));
    let who = match login::of_call(access, &remote, header.as_ref().map(|header| header.as_bytes())).await {
        Err(error) if call == "Admin/Status" => {
            request.extensions.insert(LoginFailure(access.redact(error).to_string()));
            Identity { remote, login: None }
        }
        who => who?,
    };
    if !right.is_of_database() {
        access.authorize(&who, call, right, Resource::SET).await?;
    } else if access.is_enforced() {
        access.authorize(&who, call, Right::Login, Resource::SET).await?;
    }
    let admitted =
        if access.is_enforced() && who.login.is_none() { Admitted::Stranger } else { Admitted::Known };
    request.extensions.insert(who);
    Ok(admitted)
}
