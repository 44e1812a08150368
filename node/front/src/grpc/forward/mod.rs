//! Forwards the calls that need the leader, so that a client can send any call to any member.
//!
//! A follower passes on the request's bytes, the caller's identity and the remaining time. The leader runs the call through the same
//! guard and service as a direct call. Dropping the call at the follower cancels the call at the leader.
//!
//! Invariants:
//! - A call is sent again only if the earlier try has certainly done nothing.
//! - A forwarded call is never forwarded further.
//! - Drivers that find the leader themselves get NOT_LEADER. Forwarding would keep such drivers on a former leader for ever.

mod answer_room;
mod envelope;
mod links;
mod need;
mod relay;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use coffer_access::{Identity, ServedBy, TlsMode, served_by};
use coffer_commands::{Context, SetView, Standing, tenants};
use coffer_memory::{Consumer, Pool, Portion};
use coffer_proto::wire::{CLUSTER_ID_METADATA, FORWARD_METADATA, MAX_CLIENT_MESSAGE_BYTES};
use coffer_replica::{Concern, LeaderHint, Refusal, ServiceError, overloaded};
use http::request::Parts;
use http::{HeaderMap, Response};
use http_body_util::Full;
use metrics::counter;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;

use self::answer_room::AnswerRoom;
use self::envelope::Envelope;
pub use self::envelope::{is_forwarded, open as open_forwarded};
use self::links::Links;
use self::need::Need;
use self::relay::{Attempt, Outgoing};
use super::call::{client_timeout, margin};
use super::framing::RequestMessages;
use super::messages::{Intake, TakenRoom, count_received};
use super::retries;
use super::status::to_status;

/// Calls that a follower has tried to forward; label `outcome`: `answered`, `lost` or `no_leader`.
pub const FORWARDED_CALLS: &str = "coffer_forwarded_calls_total";

/// How long a call waits for a leader: longer than an election, so that an election uses up none of the five attempts that gRPC's
/// retry policies allow. A member that is cut off must answer in the end, so that the client can try another member.
const HOLD_LIMIT: Duration = Duration::from_secs(5);

/// The pause before a leader that has refused a call or a connection is tried again, unless another is elected first.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What has become of a call that might need the leader.
pub enum Routed {
    /// The leader has answered.
    Answered(Response<Body>),
    /// This member must execute the call, whose request is in this body.
    Local(Body),
}

/// Sends a follower's calls to the leader.
pub struct Forwarder {
    context: Context,
    /// The room for large messages.
    room: Pool,
    /// A permit for each call that waits for a leader or for the leader's answer.
    places: Pool,
    /// The bytes of the leader's messages that clients have yet to read.
    answers: Pool,
    links: Links,
}

/// The leader's id and address, as known to a follower.
#[derive(Clone, PartialEq, Eq)]
struct Leader {
    id: u64,
    address: String,
}

impl Leader {
    fn of(view: &SetView) -> Option<Self> {
        let id = view.primary?;
        Some(Self { id, address: view.hosts.get(&id)?.address.clone() })
    }

    fn hint(&self) -> LeaderHint {
        LeaderHint { id: Some(self.id), address: Some(self.address.clone()) }
    }
}

/// Whether the client lets a follower forward the call with these `headers`.
///
/// # Errors
/// The header `coffer-forward` has an unknown value.
pub fn is_allowed(headers: &HeaderMap) -> Result<bool, Refusal> {
    match headers.get(FORWARD_METADATA) {
        // Every released `coffer-client` names the replica set, and finds the leader itself.
        None => Ok(!headers.contains_key(CLUSTER_ID_METADATA)),
        Some(choice) if choice == "always" => Ok(true),
        Some(choice) if choice == "never" => Ok(false),
        Some(_) => Err(Refusal::argument("invalid header coffer-forward: use always or never")),
    }
}

impl Forwarder {
    /// The forwarder of the member in `context`. Large requests take `room` while they are forwarded.
    pub fn new(context: Context, room: Pool) -> Self {
        let limits = context.member.limits();
        // The follower admits as many calls as the leader does, so that the leader's limits and shares decide.
        let places = Pool::new(
            limits.max_open_cursors
                + limits.max_concurrent_reads
                + limits.max_queued_reads
                + limits.max_concurrent_writes
                + limits.max_queued_writes,
        );
        let answers = Pool::new(limits.message_bytes());
        Self { links: Links::new(&context), context, room, places, answers }
    }

    /// Whether this member follows, and `call` can need the leader.
    pub fn is_needed_for(&self, call: &str) -> bool {
        self.context.topology.peek(|view| view.standing == Standing::Secondary)
            && served_by(call) != ServedBy::AnyMember
    }

    /// Reads the request of `call`, and has the leader execute the call if only the leader can.
    ///
    /// # Errors
    /// The request can't be read, there is no leader, or the leader was lost during the call.
    pub async fn route(
        &self,
        call: &str,
        who: &Identity,
        head: &Parts,
        body: Body,
    ) -> Result<Routed, Status> {
        let timeout = client_timeout(&head.headers).map_err(|refusal| to_status(refusal.into()))?;
        // The leader subtracts a margin that is enough for both hops. The follower's margin is for a leader that doesn't answer.
        let deadline = timeout.map(|timeout| Instant::now() + timeout - margin(timeout) / 2);

        let consumer = Consumer::user(who.owner());
        let taken_room = TakenRoom::default();
        let message =
            read_request(count_received(body, Intake::Forwarded, &self.room, consumer, taken_room.clone()))
                .await?;
        let response = match need::of(&self.context, call, &head.headers, &message) {
            None => None,
            Some(need) => {
                let consumer = tenants::consumer(&self.context, who.owner(), &need.database);
                let lacks_token = need.lacks_token;
                let failed = |error| match lacks_token {
                    true => retries::forbid(to_status(error)),
                    false => to_status(error),
                };
                let place = self.places.try_take(consumer, 1);
                let place = place.ok_or_else(|| failed(overloaded("forwarded_calls")))?;
                let envelope = Envelope::new(head, who);
                let room = AnswerRoom::new(&self.context, &self.answers, consumer);
                let outgoing = Outgoing { envelope, message: message.clone(), need, deadline, room };
                self.deliver(&outgoing, place).await.map_err(failed)?
            }
        };
        Ok(response.map_or_else(|| Routed::Local(Body::new(Full::new(message))), Routed::Answered))
    }

    /// Tries each leader until a leader takes the call. Returns `None` if this member must answer after all: the member leads now, has
    /// stopped serving, or has no connection that is private enough for the call's password.
    async fn deliver(
        &self,
        outgoing: &Outgoing,
        place: Portion,
    ) -> Result<Option<Response<Body>>, ServiceError> {
        let topology = &self.context.topology;
        let held_until = Instant::now() + HOLD_LIMIT;
        let held_until = outgoing.deadline.map_or(held_until, |deadline| deadline.min(held_until));
        loop {
            let (standing, leader, version) =
                topology.peek(|view| (view.standing, Leader::of(view), view.counter));
            // Raft names the last leader until another is known. A call into a silent link would have an unknown outcome.
            let leader = leader.filter(|_| !self.context.member.has_concern(Concern::Leader));
            if standing != Standing::Secondary
                || leader.as_ref().is_some_and(|leader| !self.can_carry(&outgoing.need, leader))
            {
                return Ok(None);
            }
            let changed = || topology.until(move |view| view.counter != version);
            let link = match &leader {
                Some(leader) => self.links.get(leader, timeout_at(held_until, changed())).await,
                None => None,
            };
            if let Some(link) = link {
                match relay::attempt(link, outgoing).await {
                    Attempt::Answered(answer) => {
                        count("answered");
                        return Ok(Some(answer.into_response(&self.context, place)));
                    }
                    Attempt::Lost(error) => {
                        count("lost");
                        return Err(error);
                    }
                    Attempt::NotExecuted => {}
                }
            }
            drop(timeout_at(held_until.min(Instant::now() + RETRY_PAUSE), changed()).await);
            if Instant::now() >= held_until {
                count("no_leader");
                return Err(ServiceError::NotLeader(leader.as_ref().map(Leader::hint).unwrap_or_default()));
            }
        }
    }

    /// Whether the connection to `leader` is private enough for a call. A new password that a client sends over loopback must not
    /// travel on over the network without TLS.
    fn can_carry(&self, need: &Need, leader: &Leader) -> bool {
        let is_loopback = || {
            let address = self.context.member.dialled(leader.id, &leader.address);
            address.starts_with("localhost:")
                || address.parse().is_ok_and(|address: SocketAddr| address.ip().to_canonical().is_loopback())
        };
        !need.has_password || self.context.access.settings.tls_mode >= TlsMode::Prefer || is_loopback()
    }
}

/// Reads the single message of a public call, including the prefix. The result is empty if the request has no message.
async fn read_request(body: Body) -> Result<Bytes, Status> {
    let mut messages = RequestMessages::new(body, MAX_CLIENT_MESSAGE_BYTES);
    let message = messages.next().await?.unwrap_or_default();
    // As for a direct call, nothing is executed before the client has ended the request.
    while messages.next().await?.is_some() {}
    Ok(message)
}

fn count(outcome: &'static str) {
    counter!(FORWARDED_CALLS, "outcome" => outcome).increment(1);
}
