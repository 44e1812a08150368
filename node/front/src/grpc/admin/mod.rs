//! The service `coffer.v1.Admin`.

mod jobs;
mod keys;
mod status;

use std::future::Future;
use std::sync::Arc;

use coffer_access::{Access, Resource, Right};
use coffer_backup::ledger;
use coffer_commands::Context;
use coffer_commands::monitor::Monitor;
use coffer_keys::rotation::Rotator;
use coffer_keys::takeover;
use coffer_keys::tenants::await_serving;
use coffer_proto::v1;
use coffer_proto::v1::admin_server::Admin;
use coffer_replica::addresses::set_addresses;
use coffer_replica::switchover::switch_over;
use coffer_replica::tags::{describe_members, set_tags};
use coffer_replica::{
    Deadline, Gate, Member, Permit, ServiceError, Serving, detached, finish_upgrade, membership, state_hash,
    transfer,
};
use coffer_storage::Features;
use tokio::time::timeout_at;
use tonic::{Request, Response, Status};

use super::call::{deadline, observed};
use super::guard::{LoginFailure, caller};

/// The most state hashes that run at once. Each hash reads a whole collection.
const MAX_STATE_HASHES: usize = 2;

/// Answers operators.
pub struct AdminService {
    member: Arc<Member>,
    rotator: Arc<Rotator>,
    access: Arc<Access>,
    monitor: Arc<Monitor>,
    /// Serializes changes of the membership and transfers of leadership.
    changes: Arc<tokio::sync::Mutex<()>>,
    hashes: Gate,
}

impl AdminService {
    /// The service of a member.
    pub fn new(rotator: Arc<Rotator>, context: &Context) -> Self {
        Self {
            member: rotator.member.clone(),
            rotator,
            access: context.access.clone(),
            monitor: context.monitor.clone(),
            changes: Arc::default(),
            hashes: Gate::new("state_hashes", MAX_STATE_HASHES, MAX_STATE_HASHES),
        }
    }

    fn deadline<T>(&self, request: &Request<T>) -> Result<Deadline, ServiceError> {
        Ok(deadline(request.metadata(), self.member.limits())?)
    }

    /// Runs a change exclusively and to completion. A change that stopped half-way because the client went away would leave the set
    /// between two memberships.
    async fn change<T, F>(
        &self,
        deadline: &Deadline,
        change: impl FnOnce(Arc<Serving>) -> F,
    ) -> Result<T, ServiceError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ServiceError>> + Send + 'static,
    {
        let serving = self.member.serving()?;
        let turn = timeout_at(deadline.at(), self.changes.clone().lock_owned()).await.map_err(|_| {
            ServiceError::Membership(
                "another change of the replica set is in progress; retry later".to_owned(),
            )
        })?;
        let change = change(serving);
        detached(async move {
            let _turn = turn;
            change.await
        })
        .await
    }

    async fn hand_over(&self, request: Request<v1::TransferLeaderRequest>) -> Result<u64, ServiceError> {
        let deadline = self.deadline(&request)?;
        let to = request.get_ref().to;
        let member = self.member.clone();
        let run = move |serving: Arc<Serving>| async move { transfer(&member, &serving, to, deadline).await };
        self.change(&deadline, run).await
    }

    async fn add(&self, request: Request<v1::AddMemberRequest>) -> Result<Vec<v1::Member>, ServiceError> {
        let deadline = self.deadline(&request)?;
        let v1::AddMemberRequest { id, address } = request.into_inner();
        let member = self.member.clone();
        let access = self.access.clone();
        let run = move |serving: Arc<Serving>| async move {
            ledger::try_noting_departures(&member, &serving).await;
            let verified = async {
                access.verify_new_member(id, &address).await?;
                coffer_keys::tenants::check_new_member(&member, id, &address).await
            };
            membership::add(&member, serving, id, address.clone(), verified, deadline).await
        };
        self.change(&deadline, run).await
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Vec<v1::Member>, ServiceError> {
        let deadline = self.deadline(&request)?;
        let id = request.get_ref().id;
        let keys = self.rotator.keys.clone();
        let run = move |serving: Arc<Serving>| async move {
            let serves_tenants = await_serving(&keys, &serving, id, &deadline);
            membership::promote(serving.clone(), id, serves_tenants, deadline).await
        };
        self.change(&deadline, run).await
    }

    async fn remove(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Vec<v1::Member>, ServiceError> {
        let deadline = self.deadline(&request)?;
        let id = request.get_ref().id;
        let member = self.member.clone();
        let run = move |serving: Arc<Serving>| async move {
            ledger::note_leaving_member(&member, &serving, id, &deadline).await?;
            let members = membership::remove(&member, serving.clone(), id, deadline).await?;
            ledger::try_noting_departures(&member, &serving).await;
            Ok(members)
        };
        self.change(&deadline, run).await
    }

    async fn hash(
        &self,
        request: Request<v1::StateHashRequest>,
    ) -> Result<v1::StateHashResponse, ServiceError> {
        let deadline = self.deadline(&request)?;
        let serving = self.member.serving()?;
        let place: Permit = self.hashes.enter(0, &deadline).await?;
        state_hash::state_hash(serving, request.into_inner(), place, &deadline).await
    }
}

impl Admin for AdminService {
    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let mut response = observed("Status", async {
            let mut status = status::status(&self.rotator, self.monitor.usage());
            status.warnings.extend(self.access.stragglers());
            if !self.access.permits(caller(request.extensions())?, Right::Status, Resource::SET) {
                status = status::public_part(status);
            }
            let failure = request.extensions().get::<LoginFailure>();
            status.warnings.extend(failure.map(|failure| format!("can't log in: {}", failure.0)));
            Ok(status)
        })
        .await?;
        self.member.founding().iter().for_each(|founding| founding.add_to(response.metadata_mut()));
        Ok(response)
    }

    async fn keys(&self, _request: Request<v1::KeysRequest>) -> Result<Response<v1::KeysResponse>, Status> {
        observed("Keys", async { Ok(keys::keys(&*self.member.serving()?)) }).await
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        observed("TransferLeader", async {
            let leader_id = self.hand_over(request).await?;
            Ok(v1::TransferLeaderResponse { leader_id })
        })
        .await
    }

    async fn confirm_time(
        &self,
        request: Request<v1::ConfirmTimeRequest>,
    ) -> Result<Response<v1::ConfirmTimeResponse>, Status> {
        observed("ConfirmTime", async {
            let deadline = self.deadline(&request)?;
            let keys = self.rotator.keys.clone();
            let operator_ms = request.get_ref().time_ms;
            let confirm = |serving: Arc<Serving>| async move {
                coffer_tenancy::confirm_time(&keys, &serving, operator_ms, &deadline).await
            };
            let (time_ms, was_in_doubt) = self.change(&deadline, confirm).await?;
            Ok(coffer_proto::message!(v1::ConfirmTimeResponse { time_ms, was_in_doubt }))
        })
        .await
    }

    async fn set_member_addresses(
        &self,
        request: Request<v1::SetMemberAddressesRequest>,
    ) -> Result<Response<v1::SetMemberAddressesResponse>, Status> {
        observed("SetMemberAddresses", async {
            let deadline = self.deadline(&request)?;
            let member = self.member.clone();
            let addresses = request.into_inner().addresses.into_iter().collect();
            let set = |serving: Arc<Serving>| async move {
                set_addresses(&member, &serving, addresses, deadline).await
            };
            let members = self.change(&deadline, set).await?;
            Ok(coffer_proto::message!(v1::SetMemberAddressesResponse { members }))
        })
        .await
    }

    async fn set_member_tags(
        &self,
        request: Request<v1::SetMemberTagsRequest>,
    ) -> Result<Response<v1::SetMemberTagsResponse>, Status> {
        observed("SetMemberTags", async {
            let deadline = self.deadline(&request)?;
            let request = request.into_inner();
            let set = |serving: Arc<Serving>| async move {
                set_tags(&serving, request.id, request.tags.into_iter().collect(), &deadline).await?;
                describe_members(&serving, &deadline).await
            };
            let members = self.change(&deadline, set).await?;
            Ok(coffer_proto::message!(v1::SetMemberTagsResponse { members }))
        })
        .await
    }

    async fn describe_members(
        &self,
        request: Request<v1::DescribeMembersRequest>,
    ) -> Result<Response<v1::DescribeMembersResponse>, Status> {
        observed("DescribeMembers", async {
            let members = describe_members(&*self.member.serving()?, &self.deadline(&request)?).await?;
            Ok(coffer_proto::message!(v1::DescribeMembersResponse { members }))
        })
        .await
    }

    async fn switch_over(
        &self,
        request: Request<v1::SwitchOverRequest>,
    ) -> Result<Response<v1::SwitchOverResponse>, Status> {
        observed("SwitchOver", async {
            let deadline = self.deadline(&request)?;
            let region = request.into_inner().region;
            let member = self.member.clone();
            let run = |serving: Arc<Serving>| async move {
                switch_over(&member, serving.clone(), &region, deadline).await?;
                describe_members(&serving, &deadline).await
            };
            let members = self.change(&deadline, run).await?;
            Ok(coffer_proto::message!(v1::SwitchOverResponse { members }))
        })
        .await
    }

    async fn rehearse_takeover(
        &self,
        request: Request<v1::RehearseTakeoverRequest>,
    ) -> Result<Response<v1::RehearseTakeoverResponse>, Status> {
        observed("RehearseTakeover", async {
            let deadline = self.deadline(&request)?;
            let checks = takeover::rehearse(&self.rotator.keys, &self.member.serving()?, &deadline).await?;
            let member_id = self.member.identity().member_id.0;
            Ok(coffer_proto::message!(v1::RehearseTakeoverResponse { member_id, checks }))
        })
        .await
    }

    async fn list_jobs(
        &self,
        _: Request<v1::ListJobsRequest>,
    ) -> Result<Response<v1::ListJobsResponse>, Status> {
        observed("ListJobs", async { Ok(jobs::list(&self.member)) }).await
    }

    async fn finish_upgrade(
        &self,
        request: Request<v1::FinishUpgradeRequest>,
    ) -> Result<Response<v1::FinishUpgradeResponse>, Status> {
        observed("FinishUpgrade", async {
            let deadline = self.deadline(&request)?;
            let member = self.member.clone();
            let finish =
                |serving: Arc<Serving>| async move { finish_upgrade(&member, &serving, &deadline).await };
            let was_held = self.change(&deadline, finish).await?;
            let release_in_force = Features::OWN.release().to_owned();
            Ok(coffer_proto::message!(v1::FinishUpgradeResponse { release_in_force, was_held }))
        })
        .await
    }

    async fn add_member(
        &self,
        request: Request<v1::AddMemberRequest>,
    ) -> Result<Response<v1::AddMemberResponse>, Status> {
        observed("AddMember", async { Ok(v1::AddMemberResponse { members: self.add(request).await? }) }).await
    }

    async fn promote_member(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::PromoteMemberResponse>, Status> {
        observed("PromoteMember", async {
            Ok(v1::PromoteMemberResponse { members: self.promote(request).await? })
        })
        .await
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        observed("RemoveMember", async {
            Ok(v1::RemoveMemberResponse { members: self.remove(request).await? })
        })
        .await
    }

    async fn state_hash(
        &self,
        request: Request<v1::StateHashRequest>,
    ) -> Result<Response<v1::StateHashResponse>, Status> {
        observed("StateHash", self.hash(request)).await
    }
}
