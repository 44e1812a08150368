//! Key management calls.
//!
//! Invariants:
//! - Changes of the replica set are sent to its leader and never retried: if the outcome is unknown, the call says so.
//! - Calls that sealed members can answer go to the given member, whoever leads.

use std::sync::Arc;

use coffer_proto::v1::key_admin_client::KeyAdminClient;
use coffer_proto::v1::kms_access_client::KmsAccessClient;
use coffer_proto::v1::{
    AcknowledgeAlertRequest, Alert, AlertsRequest, AlertsResponse, AwsIdentityRequest, AwsIdentityResponse,
    ChangeAccessRequest, DeferRotationRequest, KeyWorkRequest, KeyWorkResponse, KmsChangeRequest,
    KmsChangeResponse, KmsFinding, KmsOverrideRequest, KmsOverrideResponse, KmsShowRequest, KmsShowResponse,
    RotateDatabaseKeyRequest, RotateMasterKeyRequest, SetEncryptionRequest, ShowAccessRequest,
    ShowAccessResponse, TestRoleRequest, VerifyAuditRequest, VerifyAuditResponse,
};
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;

use crate::call::Caller;
use crate::credentials::Channel;
use crate::operation::Plan;
use crate::{Error, Result};

/// Calls for the customer key, rotations, encryption, alerts and the audit log. All of them fail as [`Error`]
/// describes; a refusal has an [`Error::help_code`] if there is a help page.
#[derive(Clone, Debug)]
pub struct KeyAdmin {
    caller: Arc<Caller>,
}

impl KeyAdmin {
    pub(crate) fn new(caller: Arc<Caller>) -> Self {
        Self { caller }
    }

    /// The customer key settings that one member knows, and the values that it uses. Sealed members answer too. Not
    /// retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer.
    pub async fn kms_show(&self, endpoint: &str) -> Result<KmsShowResponse> {
        let limit = self.caller.options.deadline;
        let send = |channel, request| async move { client(channel).kms_show(request).await };
        self.caller.ask_member(endpoint, limit, KmsShowRequest {}, send).await
    }

    /// Changes the customer key settings, or with `validate_only` tests them. Every member tests them against KMS,
    /// which takes time. A reply with `accepted` false changed nothing and lists the problems.
    ///
    /// # Errors
    /// [`Error::Refused`] if the change was not tested.
    pub async fn kms_change(&self, change: KmsChangeRequest) -> Result<KmsChangeResponse> {
        let plan = if change.validate_only { Plan::TRIAL } else { Plan::ADMIN };
        let send = |channel, request| async move { client(channel).kms_change(request).await };
        self.caller.ask_leader(plan, change, send).await
    }

    /// Key, Regions, role and network, as one member knows them. Sealed members answer too. Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer.
    pub async fn show_access(&self, endpoint: &str) -> Result<ShowAccessResponse> {
        let send = |channel, request| async move { KmsAccessClient::new(channel).show_access(request).await };
        self.caller.ask_member(endpoint, self.caller.options.deadline, ShowAccessRequest {}, send).await
    }

    /// As [`KeyAdmin::kms_change`], for key, Regions, role and network in one step.
    ///
    /// # Errors
    /// [`Error::Refused`] if the change was not tested.
    pub async fn change_access(&self, change: ChangeAccessRequest) -> Result<KmsChangeResponse> {
        let plan = if change.validate_only { Plan::TRIAL } else { Plan::ADMIN };
        let send =
            |channel, request| async move { KmsAccessClient::new(channel).change_access(request).await };
        self.caller.ask_leader(plan, change, send).await
    }

    /// Has one member assume a role once, and returns the problems. Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer.
    pub async fn test_role(
        &self,
        endpoint: &str,
        role_arn: &str,
        external_id: &str,
    ) -> Result<Vec<KmsFinding>> {
        let request = TestRoleRequest { role_arn: role_arn.to_owned(), external_id: external_id.to_owned() };
        let send = |channel, request| async move { KmsAccessClient::new(channel).test_role(request).await };
        Ok(self.caller.ask_member(endpoint, self.caller.options.deadline, request, send).await?.findings)
    }

    /// Who one member is in AWS before it assumes a role. Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer.
    pub async fn aws_identity(&self, endpoint: &str) -> Result<AwsIdentityResponse> {
        let send =
            |channel, request| async move { KmsAccessClient::new(channel).aws_identity(request).await };
        self.caller.ask_member(endpoint, self.caller.options.deadline, AwsIdentityRequest {}, send).await
    }

    /// Overrides the Region on one member (empty: removes the override), or confirms its keystore's key. Sealed members
    /// answer too. Not retried.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn kms_override(
        &self,
        endpoint: &str,
        region: &str,
        trust_cmk_arn: &str,
    ) -> Result<KmsOverrideResponse> {
        self.kms_override_for("", endpoint, region, trust_cmk_arn).await
    }

    /// [`Self::kms_override`] on behalf of a `person`, whom the audit log names after the caller.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn kms_override_for(
        &self,
        person: &str,
        endpoint: &str,
        region: &str,
        trust_cmk_arn: &str,
    ) -> Result<KmsOverrideResponse> {
        let request = KmsOverrideRequest {
            region: region.to_owned(),
            trust_cmk_arn: trust_cmk_arn.to_owned(),
            on_behalf_of: person.to_owned(),
        };
        let limit = self.caller.options.deadline;
        let send = |channel, request| async move { client(channel).kms_override(request).await };
        self.caller.ask_member(endpoint, limit, request, send).await
    }

    /// Rotates the master key of one member, or of all, one after the other. Returns the round, whose progress
    /// [`KeyAdmin::key_work`] reports.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn rotate_master_key(&self, member: Option<u64>) -> Result<u64> {
        let request = RotateMasterKeyRequest { member_id: member.unwrap_or_default() };
        let send = |channel, request| async move { client(channel).rotate_master_key(request).await };
        Ok(self.caller.ask_leader(Plan::ADMIN, request, send).await?.round)
    }

    /// Rotates a database's key on every member and re-encrypts its files. Returns the round.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn rotate_database_key(&self, database: &str) -> Result<u64> {
        let request = RotateDatabaseKeyRequest { database: database.to_owned() };
        let send = |channel, request| async move { client(channel).rotate_database_key(request).await };
        Ok(self.caller.ask_leader(Plan::ADMIN, request, send).await?.round)
    }

    /// Defers the next scheduled rotation of master keys by `days` from now; 0 cancels the deferral. Returns the
    /// earliest start as RFC 3339.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn defer_rotation(&self, days: u32) -> Result<String> {
        let send = |channel, request| async move { client(channel).defer_rotation(request).await };
        Ok(self.caller.ask_leader(Plan::ADMIN, DeferRotationRequest { days }, send).await?.until)
    }

    /// Encrypts or decrypts the data of every member, one after the other. Returns the round.
    ///
    /// # Errors
    /// [`Error::Refused`] says why it is not possible.
    pub async fn set_encryption(&self, enabled: bool) -> Result<u64> {
        let send = |channel, request| async move { client(channel).set_encryption(request).await };
        Ok(self.caller.ask_leader(Plan::ADMIN, SetEncryptionRequest { enabled }, send).await?.round)
    }

    /// Progress of key operations on all members, as reported by the leader.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if there is no leader.
    pub async fn key_work(&self) -> Result<KeyWorkResponse> {
        let send = |channel, request| async move { client(channel).key_work(request).await };
        self.caller.ask_leader(Plan::READ, KeyWorkRequest {}, send).await
    }

    /// The alerts that one member knows: open ones, or with `history` also resolved ones. Sealed members answer too.
    /// Not retried.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if it does not answer.
    pub async fn alerts(&self, endpoint: &str, history: bool) -> Result<AlertsResponse> {
        let limit = self.caller.options.deadline;
        let send = |channel, request| async move { client(channel).alerts(request).await };
        self.caller.ask_member(endpoint, limit, AlertsRequest { history }, send).await
    }

    /// Acknowledges an alert at one member in the name of `by`, and returns it. Sealed members answer too. Not retried.
    ///
    /// # Errors
    /// [`Error::Refused`] if the member does not know the alert.
    pub async fn acknowledge_alert(&self, endpoint: &str, id: &str, by: &str) -> Result<Alert> {
        let request = AcknowledgeAlertRequest { id: id.to_owned(), by: by.to_owned() };
        let limit = self.caller.options.deadline;
        let send = |channel, request| async move { client(channel).acknowledge_alert(request).await };
        let answer = self.caller.ask_member(endpoint, limit, request, send).await?;
        answer.alert.ok_or_else(|| Error::BadAnswer("an acknowledgement without the alert".into()))
    }

    /// Verifies the audit log of one member. Not retried.
    ///
    /// # Errors
    /// [`Error::Sealed`] if the member has no key to verify it with.
    pub async fn verify_audit(&self, endpoint: &str) -> Result<VerifyAuditResponse> {
        let limit = self.caller.options.deadline;
        let send = |channel, request| async move { client(channel).verify_audit(request).await };
        self.caller.ask_member(endpoint, limit, VerifyAuditRequest {}, send).await
    }
}

fn client(channel: Channel) -> KeyAdminClient<Channel> {
    KeyAdminClient::new(channel)
        .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
}
