//! Calls for operators.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::v1::admin_client::AdminClient;
use coffer_proto::v1::{
    AddMemberRequest, ConfirmTimeRequest, ConfirmTimeResponse, DescribeMembersRequest, FinishUpgradeRequest,
    FinishUpgradeResponse, KeysRequest, KeysResponse, ListJobsRequest, ListJobsResponse, Member,
    MemberDetails, PromoteMemberRequest, RehearseTakeoverRequest, RehearseTakeoverResponse,
    RemoveMemberRequest, SetMemberAddressesRequest, SetMemberTagsRequest, StateHashRequest,
    StateHashResponse, StatusResponse, SwitchOverRequest, TransferLeaderRequest,
};
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use futures::future::join_all;
use tonic::{Response, Status};

use crate::call::Caller;
use crate::credentials::Channel;
use crate::member_call::member_error;
use crate::monitoring::Monitoring;
use crate::operation::Plan;
use crate::topology::{best_informed, normalize};
use crate::{EndpointFailure, Error, MemberFounding, Result};

/// Time limit of one status call, which reads memory only.
const STATUS_LIMIT: Duration = Duration::from_secs(3);

/// The status of one member, or why it did not answer.
#[derive(Clone, Debug)]
pub struct MemberReport {
    /// Its address, as the driver knows it.
    pub endpoint: String,
    /// Its status.
    pub status: Result<StatusResponse, EndpointFailure>,
}

/// Calls about members rather than documents. All of them fail as [`Error`] describes.
#[derive(Clone, Debug)]
pub struct Admin {
    caller: Arc<Caller>,
}

impl Admin {
    pub(crate) fn new(caller: Arc<Caller>) -> Self {
        Self { caller }
    }

    /// The calls about queries and audit logs.
    pub fn monitoring(&self) -> Monitoring {
        Monitoring(self.caller.clone())
    }

    /// The known members as `host:port`: first the configured ones, then those learned from other members.
    pub fn endpoints(&self) -> Vec<String> {
        self.caller.topology().addresses()
    }

    /// The status of one member. Sealed members answer too. Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer.
    pub async fn status(&self, endpoint: &str) -> Result<StatusResponse> {
        let address = normalize(endpoint)?;
        let limit = self.caller.options.deadline.min(STATUS_LIMIT);
        let started = Instant::now();
        let answer = self.caller.status_of(&address, limit).await;
        answer.map_err(|failure| member_error(&address, started, failure))
    }

    /// The status of every configured endpoint and of every member that those report, queried in parallel. Not retried.
    pub async fn status_all(&self) -> Vec<MemberReport> {
        let mut reports: Vec<MemberReport> = Vec::new();
        // The second round queries the members that the first one reported.
        for _ in 0..2 {
            let new: Vec<String> = self
                .endpoints()
                .into_iter()
                .filter(|address| reports.iter().all(|report| report.endpoint != *address))
                .collect();
            if new.is_empty() {
                break;
            }
            reports.extend(join_all(new.into_iter().map(|endpoint| self.report(endpoint))).await);
            let mut topology = self.caller.topology();
            let answers: Vec<_> = reports
                .iter()
                .filter(|report| topology.foundings.rivalry(&report.endpoint).is_none())
                .filter_map(|report| Some((report.endpoint.clone(), report.status.as_ref().ok()?.clone())))
                .collect();
            for (address, status) in &answers {
                topology.observe(address, status);
            }
            if let Some((_, best)) = best_informed(&answers) {
                topology.learn_members(best);
            }
        }
        reports
    }

    /// The founding in the last status that this client has received from `endpoint`, as by [`Admin::status_all`]. Makes
    /// no call. `None` if there was no answer, or the member is sealed or belongs to no replica set yet.
    pub fn founding(&self, endpoint: &str) -> Option<MemberFounding> {
        let address = normalize(endpoint).ok()?;
        self.caller.topology().foundings.of(&address)
    }

    async fn report(&self, endpoint: String) -> MemberReport {
        let limit = self.caller.options.deadline.min(STATUS_LIMIT);
        let status = self.caller.status_of(&endpoint, limit).await;
        MemberReport { status: status.map_err(|failure| failure.of(&endpoint)), endpoint }
    }

    /// The key hierarchy of one member, without key material. Not retried.
    ///
    /// # Errors
    /// [`Error::Sealed`] if the member is sealed.
    pub async fn keys(&self, endpoint: &str) -> Result<KeysResponse> {
        self.ask(endpoint, KeysRequest {}, |mut client, request| async move { client.keys(request).await })
            .await
    }

    /// The background jobs of one member, with the last success and the last error of each. Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if the member does not answer. A member of a release before 0.5.0 refuses the call.
    pub async fn jobs(&self, endpoint: &str) -> Result<ListJobsResponse> {
        let request = ListJobsRequest::default();
        self.ask(endpoint, request, |mut client, request| async move { client.list_jobs(request).await })
            .await
    }

    /// Hashes a collection (all of the database's if the name is empty) on one member, once it has applied the log
    /// through `at_least_index`. Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer in time.
    pub async fn state_hash(
        &self,
        endpoint: &str,
        database: &str,
        collection: &str,
        at_least_index: u64,
    ) -> Result<StateHashResponse> {
        let request = StateHashRequest {
            database: database.to_owned(),
            collection: collection.to_owned(),
            at_least_index,
        };
        self.ask(endpoint, request, |mut client, request| async move { client.state_hash(request).await })
            .await
    }

    /// Transfers leadership to member `to`, or to the voter that can serve the most. Returns the id of the new leader.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn transfer_leader(&self, to: Option<u64>) -> Result<u64> {
        let request = TransferLeaderRequest { to: to.unwrap_or_default() };
        let answer = self
            .lead(request, |mut client, request| async move { client.transfer_leader(request).await })
            .await?;
        Ok(answer.leader_id)
    }

    /// Confirms that the members' clocks are right after they have jumped, so that documents and backups expire again and erasures begin.
    /// `now_ms` is the time by a clock that the caller trusts, in milliseconds since 1970.
    ///
    /// # Errors
    /// [`Error::Refused`] if the members' clocks disagree with each other or with `now_ms`.
    pub async fn confirm_time(&self, now_ms: i64) -> Result<ConfirmTimeResponse> {
        let request = coffer_proto::message!(ConfirmTimeRequest { time_ms: now_ms });
        self.lead(request, |mut client, request| async move { client.confirm_time(request).await }).await
    }

    /// Adds a member as a non-voting learner. Returns all members.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn add_member(&self, id: u64, address: &str) -> Result<Vec<Member>> {
        let request = AddMemberRequest { id, address: normalize(address)? };
        let answer =
            self.lead(request, |mut client, request| async move { client.add_member(request).await }).await?;
        Ok(answer.members)
    }

    /// Promotes a learner that has caught up to a voter. Returns all members.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn promote_member(&self, id: u64) -> Result<Vec<Member>> {
        let request = PromoteMemberRequest { id };
        let answer = self
            .lead(request, |mut client, request| async move { client.promote_member(request).await })
            .await?;
        Ok(answer.members)
    }

    /// Removes a member permanently. Returns the remaining members.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn remove_member(&self, id: u64) -> Result<Vec<Member>> {
        let request = RemoveMemberRequest { id };
        let answer = self
            .lead(request, |mut client, request| async move { client.remove_member(request).await })
            .await?;
        Ok(answer.members)
    }

    /// Changes the addresses of members, given as pairs of an id and `host:port`. Each member must already answer at its
    /// new address. If the leader's own address has changed, the new one must be among the client's endpoints. Returns
    /// all members.
    ///
    /// # Errors
    /// [`Error::Invalid`] if an address is invalid or an id is repeated. [`Error::Refused`] says why the change is not
    /// possible.
    pub async fn set_member_addresses(&self, addresses: &[(u64, String)]) -> Result<Vec<Member>> {
        let mut request = SetMemberAddressesRequest::default();
        for (id, address) in addresses {
            if request.addresses.insert(*id, normalize(address)?).is_some() {
                return Err(Error::Invalid(format!(
                    "member {id} is given twice: give each member one address"
                )));
            }
        }
        let answer = self
            .lead(request, |mut client, request| async move { client.set_member_addresses(request).await })
            .await?;
        Ok(answer.members)
    }

    /// Replaces the tags of the member `id`, given as pairs of a name and a value. Returns all members.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a name is repeated. [`Error::Refused`] says why the change is not possible.
    pub async fn set_member_tags(&self, id: u64, tags: &[(String, String)]) -> Result<Vec<MemberDetails>> {
        let request =
            coffer_proto::message!(SetMemberTagsRequest { id, tags: tags.iter().cloned().collect() });
        if request.tags.len() < tags.len() {
            return Err(Error::Invalid("a tag is given twice: give each tag one value".to_owned()));
        }
        Ok(self
            .lead(request, |mut client, request| async move { client.set_member_tags(request).await })
            .await?
            .members)
    }

    /// All members with their tags, and with how far each is behind the leader.
    ///
    /// # Errors
    /// No leader answers. A leader of a release before 0.5.0 refuses the call.
    pub async fn describe_members(&self) -> Result<Vec<MemberDetails>> {
        let request = DescribeMembersRequest::default();
        Ok(self
            .lead(request, |mut client, request| async move { client.describe_members(request).await })
            .await?
            .members)
    }

    /// Makes the standbys whose tag `region` has this value the voters, and the present voters standbys. Loses no write. Repeating the
    /// call completes an interrupted switchover. Returns all members.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn switch_over(&self, region: &str) -> Result<Vec<MemberDetails>> {
        let request = coffer_proto::message!(SwitchOverRequest { region: region.to_owned() });
        Ok(self
            .lead(request, |mut client, request| async move { client.switch_over(request).await })
            .await?
            .members)
    }

    /// Has the standby at `endpoint` check whether it could take over. Changes nothing. Not retried.
    ///
    /// # Errors
    /// [`Error::Refused`] if the member is no standby; [`Error::Unreachable`] if it does not answer in time.
    pub async fn rehearse_takeover(&self, endpoint: &str) -> Result<RehearseTakeoverResponse> {
        let request = RehearseTakeoverRequest::default();
        self.ask(
            endpoint,
            request,
            |mut client, request| async move { client.rehearse_takeover(request).await },
        )
        .await
    }

    /// Puts the leader's release in force, although members hold an older one with the option `cluster.hold_release`.
    /// Afterwards, no member can go back to the older release.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn finish_upgrade(&self) -> Result<FinishUpgradeResponse> {
        let request = FinishUpgradeRequest::default();
        self.lead(request, |mut client, request| async move { client.finish_upgrade(request).await }).await
    }

    /// Calls the leader, without retries.
    async fn lead<Q, T, F, Fut>(&self, message: Q, send: F) -> Result<T>
    where
        Q: Clone,
        F: Fn(AdminClient<Channel>, tonic::Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        self.caller.ask_leader(Plan::ADMIN, message, |channel, request| send(admin(channel), request)).await
    }

    /// Calls one member, without retries.
    async fn ask<Q, T, F, Fut>(&self, endpoint: &str, message: Q, send: F) -> Result<T>
    where
        F: FnOnce(AdminClient<Channel>, tonic::Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let limit = self.caller.options.deadline;
        self.caller
            .ask_member(endpoint, limit, message, |channel, request| send(admin(channel), request))
            .await
    }
}

fn admin(channel: Channel) -> AdminClient<Channel> {
    AdminClient::new(channel)
        .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
}
