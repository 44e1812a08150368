//! Answers the other members, apart from Raft.

use std::sync::Arc;
use std::time::Duration;

use coffer_commands::Context;
use coffer_keys::rotation::Rotator;
use coffer_keys::settings::check_kms;
use coffer_keys::{cmk, rotation, takeover, tenants};
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::members_server::Members;
use coffer_proto::v1::StateHashResponse;
use coffer_replica::state_hash::hash_database;
use coffer_replica::transport::admit;
use coffer_replica::{Deadline, Member, NotServing, linearize, wait_applied};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::guard::caller;
use super::status::to_status;
use crate::mongo::answer_forwarded;

/// The service `coffer.internal.v1.Members` of a member. Each call delegates to a function in the responsible module.
pub struct MembersService {
    member: Arc<Member>,
    rotator: Arc<Rotator>,
    context: Context,
    checks: Semaphore,
}

/// The most checks of KMS settings that run at once. A leader checks changes in sequence, so a second check is another leader's.
const MAX_CHECKS: usize = 2;

impl MembersService {
    /// The service of a member.
    pub fn new(rotator: Arc<Rotator>, context: Context) -> Self {
        Self { member: rotator.member.clone(), rotator, context, checks: Semaphore::new(MAX_CHECKS) }
    }
}

fn not_serving(refusal: NotServing) -> Status {
    Status::unavailable(refusal.to_string())
}

impl Members for MembersService {
    async fn tell_denied(
        &self,
        request: Request<pb::DeniedFact>,
    ) -> Result<Response<pb::DeniedFactResponse>, Status> {
        let from = admit(&self.member, &request)?;
        cmk::tell_denied(&self.rotator.keys, from, request.get_ref()).map(Response::new)
    }

    async fn name_key(
        &self,
        request: Request<pb::NameKeyRequest>,
    ) -> Result<Response<pb::NameKeyResponse>, Status> {
        admit(&self.member, &request)?;
        Ok(Response::new(cmk::name_key(&self.rotator.keys)))
    }

    async fn check_kms(
        &self,
        request: Request<pb::CheckKmsRequest>,
    ) -> Result<Response<pb::CheckKmsResponse>, Status> {
        let _from = admit(&self.member, &request)?;
        let busy = |_| Status::resource_exhausted("this member is already testing other settings");
        let _place = self.checks.try_acquire().map_err(busy)?;
        let found = check_kms(&self.rotator.keys, request.get_ref()).await;
        let problems = found.into_iter().map(pb::KmsProblem::from).collect();
        Ok(Response::new(pb::CheckKmsResponse { problems }))
    }

    async fn report_keys(
        &self,
        request: Request<pb::ReportKeysRequest>,
    ) -> Result<Response<pb::ReportKeysResponse>, Status> {
        let _from = admit(&self.member, &request)?;
        let keys = rotation::report_keys(&self.rotator, request.get_ref()).await.map_err(not_serving)?;
        Ok(Response::new(pb::ReportKeysResponse { keys: Some(keys) }))
    }

    async fn do_key_work(
        &self,
        request: Request<pb::KeyWorkOrder>,
    ) -> Result<Response<pb::KeyWorkResult>, Status> {
        let _from = admit(&self.member, &request)?;
        let serving = self.member.serving().map_err(not_serving)?;
        Ok(Response::new(rotation::do_key_work(&self.rotator, &serving, request.into_inner()).await))
    }

    async fn report_tenants(
        &self,
        request: Request<pb::ReportTenantsRequest>,
    ) -> Result<Response<pb::ReportTenantsResponse>, Status> {
        admit(&self.member, &request)?;
        let serving = self.member.serving().map_err(not_serving)?;
        Ok(Response::new(tenants::report(&self.rotator.keys, &serving, request.into_inner())))
    }

    async fn try_tenant_key(
        &self,
        request: Request<pb::TryTenantKeyRequest>,
    ) -> Result<Response<pb::TryTenantKeyResponse>, Status> {
        admit(&self.member, &request)?;
        let problem = tenants::try_key(&self.rotator.keys, &request.get_ref().record).await;
        Ok(Response::new(pb::TryTenantKeyResponse { problem }))
    }

    async fn check_successor(
        &self,
        request: Request<pb::CheckSuccessorRequest>,
    ) -> Result<Response<pb::CheckSuccessorResponse>, Status> {
        admit(&self.member, &request)?;
        let serving = self.member.serving().map_err(not_serving)?;
        let pb::CheckSuccessorRequest { region, limit_ms } = request.into_inner();
        let deadline = Deadline::after(Duration::from_millis(limit_ms));
        let checked = takeover::check_as_successor(&self.rotator.keys, &serving, &region, &deadline).await;
        Ok(Response::new(pb::CheckSuccessorResponse { problem: checked.err().unwrap_or_default() }))
    }

    async fn hash_database(
        &self,
        request: Request<pb::HashDatabaseRequest>,
    ) -> Result<Response<StateHashResponse>, Status> {
        admit(&self.member, &request)?;
        let serving = self.member.serving().map_err(not_serving)?;
        let hash =
            self.member.draining().run_until_cancelled(hash_database(&serving, request.into_inner())).await;
        hash.flatten()
            .map(Response::new)
            .ok_or_else(|| Status::unavailable("this member can't read the database now"))
    }

    async fn introduce(
        &self,
        request: Request<pb::Introduction>,
    ) -> Result<Response<pb::Introduction>, Status> {
        let from = admit(&self.member, &request)?;
        self.context.access.answer_introduction(from, request.get_ref()).await.map(Response::new)
    }

    async fn await_applied(
        &self,
        request: Request<pb::AwaitAppliedRequest>,
    ) -> Result<Response<pb::AwaitAppliedResponse>, Status> {
        admit(&self.member, &request)?;
        let serving = self.member.serving().map_err(not_serving)?;
        let deadline = Deadline::after(self.member.limits().default_deadline);
        let pb::AwaitAppliedRequest { index, confirm_leader } = request.into_inner();
        let applied = async {
            if confirm_leader {
                linearize(&serving.raft, &deadline).await?;
            }
            wait_applied(&serving.engine, index, &deadline).await
        };
        match self.member.draining().run_until_cancelled(applied).await {
            Some(Ok(())) => Ok(Response::new(pb::AwaitAppliedResponse {})),
            Some(Err(error)) if confirm_leader => Err(Status::unavailable(error.to_string())),
            Some(Err(_)) | None => Err(Status::unavailable("this member has not applied the entry")),
        }
    }

    async fn forward(
        &self,
        request: Request<pb::ForwardRequest>,
    ) -> Result<Response<pb::ForwardResponse>, Status> {
        admit(&self.member, &request)?;
        let peer = caller(request.extensions()).map_err(to_status)?.clone();
        Ok(Response::new(answer_forwarded(&self.context, &peer, request.into_inner()).await))
    }

    async fn report_vitals(
        &self,
        request: Request<pb::VitalsRequest>,
    ) -> Result<Response<pb::Vitals>, Status> {
        admit(&self.member, &request)?;
        let serving = self.member.serving().map_err(not_serving)?;
        Ok(Response::new(super::vitals::answer(&self.rotator.keys, &serving, request.into_inner()).await?))
    }

    async fn tell_stopping(
        &self,
        request: Request<pb::StoppingRequest>,
    ) -> Result<Response<pb::StoppingResponse>, Status> {
        let from = admit(&self.member, &request)?;
        if let Some(log) = self.member.log() {
            log.peer_memory().note_stopping(from, request.get_ref().incarnation);
        }
        let stopping = self.member.is_stopping();
        let incarnation = self.member.incarnation();
        Ok(Response::new(pb::StoppingResponse { stopping, incarnation }))
    }
}
