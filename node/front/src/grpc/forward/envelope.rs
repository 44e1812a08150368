//! The HTTP/2 headers of a forwarded call: how the follower writes them, and how the leader reads them.
//!
//! The path has a prefix, so that the leader can't mistake the call for the follower's own.

use std::sync::Arc;
use std::time::Duration;

use coffer_access::{Access, Identity, Remote, Right};
use coffer_proto::internal::v1::ForwardedCaller;
use coffer_proto::wire::{FROM_METADATA, TRANSACTION_METADATA};
use coffer_replica::transport::admit;
use coffer_replica::{LeaderHint, Refusal, ServiceError};
use http::header::{CONTENT_TYPE, TE};
use http::request::Parts;
use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use prost::Message as _;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::grpc::retries::PREVIOUS_ATTEMPTS;

/// What precedes the path of the client's call.
const PATH_PREFIX: &str = "/forwarded";

/// The header with the `ForwardedCaller`.
const CALLER: &str = "coffer-caller-bin";

/// The name under which the audit log shows a forwarded call that comes from no unsealed member.
const AUDITED_AS: &str = "Members/Forward";

/// The client's headers that the leader reads.
const PASSED_ON: [&str; 2] = [TRANSACTION_METADATA, PREVIOUS_ATTEMPTS];

/// The most bytes of a header in `PASSED_ON`, far more than a valid value has. A longer value is cut, so that the forwarded headers
/// fit the limit.
const MAX_PASSED_BYTES: usize = 256;

/// The part of a forwarded call's headers that is the same for every leader.
pub struct Envelope {
    path: String,
    headers: HeaderMap,
}

impl Envelope {
    /// The envelope for the call with `head`, which `who` has made.
    pub fn new(head: &Parts, who: &Identity) -> Self {
        let mut metadata = MetadataMap::with_capacity(12);
        metadata.insert_bin(CALLER, MetadataValue::from_bytes(&who.to_forwarded().encode_to_vec()));
        let mut headers = metadata.into_headers();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert(TE, HeaderValue::from_static("trailers"));
        for name in PASSED_ON {
            let value =
                head.headers.get(name).map(|value| &value.as_bytes()[..value.len().min(MAX_PASSED_BYTES)]);
            if let Some(Ok(value)) = value.map(HeaderValue::from_bytes) {
                headers.insert(name, value);
            }
        }
        Self { path: [PATH_PREFIX, head.uri.path()].concat(), headers }
    }

    /// The request to the leader at `authority`. `route` has the headers of all calls between the two members.
    pub fn request(
        &self,
        authority: &Authority,
        route: &HeaderMap,
        timeout: Option<Duration>,
    ) -> Result<Request<()>, http::Error> {
        let mut call = tonic::Request::from_parts(
            MetadataMap::from_headers(self.headers.clone()),
            Default::default(),
            (),
        );
        if let Some(timeout) = timeout {
            call.set_timeout(timeout);
        }
        let uri = Uri::builder()
            .scheme(Scheme::HTTP)
            .authority(authority.clone())
            .path_and_query(&self.path)
            .build()?;
        let mut request = Request::builder().method(Method::POST).uri(uri).body(())?;
        *request.headers_mut() = call.into_parts().0.into_headers();
        for (name, value) in route {
            request.headers_mut().insert(name, value.clone());
        }
        Ok(request)
    }
}

/// Whether the call with this `uri` claims to come from a follower.
pub fn is_forwarded(uri: &Uri) -> bool {
    uri.path().starts_with(PATH_PREFIX)
}

/// Checks that a forwarded call comes from an unsealed member, restores the path of the client's call, and returns the client's
/// identity. `peer` is the follower's connection.
///
/// # Errors
/// `NotLeader` if this member takes no forwarded calls from the caller: a follower then knows that nothing was done, and the client
/// doesn't mistake the refusal for a lack of rights.
pub async fn open(access: &Access, peer: &Arc<Remote>, head: &mut Parts) -> Result<Identity, ServiceError> {
    let call = tonic::Request::from_parts(
        MetadataMap::from_headers(std::mem::take(&mut head.headers)),
        Default::default(),
        (),
    );
    let claimed = call.metadata().get(FROM_METADATA).and_then(|id| id.to_str().ok()?.parse().ok());
    let is_member = access.check_transport(peer).is_ok()
        && access.authorize_peer(&peer.identity(), AUDITED_AS, Right::UnsealedPeer, claimed).is_ok()
        && admit(&access.member, &call).is_ok();
    if !is_member {
        return Err(ServiceError::NotLeader(LeaderHint::default()));
    }
    let invalid = || Refusal::argument("the forwarded call is invalid");
    let caller = call
        .metadata()
        .get_bin(CALLER)
        .and_then(|caller| ForwardedCaller::decode(caller.to_bytes().ok()?).ok());
    let caller = caller.filter(|caller| caller.connection.is_some()).ok_or_else(invalid)?;
    head.headers = call.into_parts().0.into_headers();
    head.uri = head.uri.path()[PATH_PREFIX.len()..].parse().map_err(|_| invalid())?;

    let who = Identity::from_forwarded(peer, caller)?;
    access.check_transport(&who.remote)?;
    access.confirm_password(&who).await?;
    Ok(who)
}
