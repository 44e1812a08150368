//! What Atlas has no calls for: the store, tests, and the keys that backups need.

use coffer_client::backups::{BackupPolicy, BackupStore, DeletionTarget, ObjectLock};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{id_text, reader};
use crate::actions::backups;
use crate::api::call::Call;
use crate::api::operation::{Operation, operation};
use crate::api::version::Prefix;
use crate::fleet::checks::{backups_check, reported};
use crate::model::{CheckView, Moment};
use crate::problem::Result;

pub fn operations() -> Vec<Operation> {
    let own = [
        operation("GET C/backup", "Get the store and the state of the backups", get),
        operation("PATCH C/backup", "Set up, move, pause or resume the backups", change),
        operation("POST C/backup/tests", "Have a member restore the newest backup and check it", test)
            .status(202),
        operation("DELETE C/backup/unencrypted", "Delete all backups that need no key", delete_unencrypted),
        operation("GET C/backup/keys", "List the customer keys that backups need", keys),
        operation(
            "POST C/backup/rewraps",
            "Move backups from an old customer key to the current one",
            rewrap,
        ),
    ];
    own.map(|operation| operation.under(&[Prefix::Coffer])).into()
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Store {
    /// `s3://BUCKET/PATH`, `gs://BUCKET/PATH`, `https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH`, or a directory that
    /// all members share. `endpoint`, `region`, `profile` and `roleArn` are only for S3.
    url: String,
    endpoint: String,
    region: String,
    profile: String,
    role_arn: String,
    /// If a change leaves the lock out, the present lock stays.
    lock: Option<Lock>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum Lock {
    None,
    Governance,
    Compliance,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BackupChange {
    store: Option<Store>,
    paused: Option<bool>,
    /// Whether the members delete expired backups.
    expire: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct BackupState {
    /// Whether backups are taken, and the store and all their keys give them back.
    check: CheckView,
    store: Option<Store>,
    paused: bool,
    expire: bool,
    /// All writes before this time are in the store.
    shipped_until: Option<Moment>,
    tested_at: Option<Moment>,
    /// Empty if the last test passed, or if there was none.
    test_failure: String,
    /// What fails now, and warnings.
    problems: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct BackupKeys {
    /// No backup needs a key that is not listed.
    keys: Vec<BackupKey>,
    problems: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct BackupKey {
    /// Empty for backups that are not encrypted.
    key_arn: String,
    current: bool,
    snapshot_ids: Vec<String>,
    needed_until: Moment,
    /// Whether it decrypts them.
    check: CheckView,
    /// Why it can't open them now; empty if it can.
    problem: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Rewrap {
    key_arn: String,
}

impl From<BackupStore> for Store {
    fn from(store: BackupStore) -> Self {
        let lock = match store.lock() {
            ObjectLock::None => Lock::None,
            ObjectLock::Governance => Lock::Governance,
            ObjectLock::Compliance => Lock::Compliance,
        };
        let BackupStore { url, endpoint, region, profile, role_arn, .. } = store;
        Self { url, endpoint, region, profile, role_arn, lock: Some(lock) }
    }
}

impl Store {
    /// The store that a change asks for, where `present` is the lock of the cluster's present store.
    fn wanted(self, present: ObjectLock) -> BackupStore {
        let Self { url, endpoint, region, profile, role_arn, lock } = self;
        let lock = match lock {
            None => present,
            Some(Lock::None) => ObjectLock::None,
            Some(Lock::Governance) => ObjectLock::Governance,
            Some(Lock::Compliance) => ObjectLock::Compliance,
        };
        BackupStore { url, endpoint, region, profile, role_arn, lock: lock.into() }
    }
}

async fn get(call: Call, (): ()) -> Result<BackupState> {
    let status = reader(&call).await?.show().await?;
    let policy = status.policy.unwrap_or_default();
    Ok(BackupState {
        check: backups_check(&status, Moment::now()).into(),
        store: status.store.map(Store::from),
        paused: policy.paused(),
        expire: policy.expire(),
        shipped_until: Moment::if_set(status.shipped_ms),
        tested_at: Moment::if_set(status.tested_ms),
        test_failure: status.test_failure,
        problems: [status.problems, status.warnings].concat(),
    })
}

async fn change(mut call: Call, BackupChange { store, paused, expire }: BackupChange) -> Result<BackupState> {
    let policy = BackupPolicy { paused, expire, ..BackupPolicy::default() };
    let store = match store {
        Some(store) => {
            Some(store.wanted(reader(&call).await?.show().await?.store.unwrap_or_default().lock()))
        }
        None => None,
    };
    let warnings = backups::set(&mut call.scope, call.path.get("clusterName"), store, policy).await?;
    let mut state = get(call, ()).await?;
    state.problems.extend(warnings);
    Ok(state)
}

async fn test(mut call: Call, (): ()) -> Result<()> {
    backups::test(&mut call.scope, call.path.get("clusterName")).await
}

async fn delete_unencrypted(mut call: Call, (): ()) -> Result<()> {
    backups::delete(&mut call.scope, call.path.get("clusterName"), DeletionTarget::Unencrypted(true))
        .await
        .map(drop)
}

async fn keys(call: Call, (): ()) -> Result<BackupKeys> {
    let listed = reader(&call).await?.keys().await?;
    let keys = listed.keys.into_iter().map(|key| BackupKey {
        check: reported(key.check.as_ref()).into(),
        key_arn: key.cmk_arn,
        current: key.current,
        snapshot_ids: key.backups.into_iter().map(id_text).collect(),
        needed_until: Moment::of_millis(key.kept_until_ms),
        problem: key.problem,
    });
    Ok(BackupKeys { keys: keys.collect(), problems: listed.problems })
}

async fn rewrap(mut call: Call, old: Rewrap) -> Result<BackupKeys> {
    let warnings = backups::rewrap(&mut call.scope, call.path.get("clusterName"), &old.key_arn).await?;
    let mut keys = keys(call, ()).await?;
    keys.problems.extend(warnings);
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lock_stays_unless_a_change_names_another() {
        let lock =
            |body| serde_json::from_value::<Store>(body).unwrap().wanted(ObjectLock::Compliance).lock();
        assert_eq!(lock(json!({ "url": "s3://backups/set" })), ObjectLock::Compliance);
        assert_eq!(lock(json!({ "url": "s3://backups/set", "lock": "NONE" })), ObjectLock::None);
    }
}
