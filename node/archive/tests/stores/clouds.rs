//! What is peculiar to Google Cloud Storage and Azure Blob Storage.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use coffer_archive::ArchiveError;
use coffer_aws::AwsKmsConfig;
use coffer_keyring::Timestamp;
use coffer_proto::v1::{BackupStore, ObjectLock};
use serde_json::{Value, json};

use crate::fixture::{Fixture, archived, put};

const WEEK: Duration = Duration::from_secs(7 * 24 * 60 * 60);

store_test!(google_reports_soft_delete_or_the_missing_permission, "google", |fixture| {
    reports_soft_delete(fixture, "storage.buckets.get");
});

store_test!(azure_reports_soft_delete_or_the_missing_permission, "azure", |fixture| {
    reports_soft_delete(fixture, "blobServices/read");
});

store_test!(googles_emulator_has_googles_default_of_soft_delete, "gcp-storage-emulator", |fixture| {
    assert_eq!(fixture.open().deletion_settings().unwrap().soft_delete, WEEK);
});

fn reports_soft_delete(fixture: &Fixture, permission: &str) {
    let store = fixture.open();
    assert_eq!(store.deletion_settings().unwrap().soft_delete, Duration::ZERO);
    fixture.configure(json!({ "soft_delete_days": 7 }));
    assert_eq!(store.deletion_settings().unwrap().soft_delete, WEEK);
    fixture.configure(json!({ "may_read_settings": false }));
    let unreadable = store.deletion_settings().unwrap().unreadable;
    assert!(unreadable.len() == 1 && unreadable[0].contains(permission), "{unreadable:?}");
    fixture.configure(json!({ "fault": "down" }));
    assert!(store.deletion_settings().is_err(), "an outage is no missing permission");
}

store_test!(azure_reports_the_replication_of_blobs_also_after_their_deletion, "azure", |fixture| {
    fixture.configure(json!({ "is_replicated": true }));
    let deleter = fixture.open();
    put(&deleter, "key");
    let before = fixture.open().deletion_settings().unwrap().replicas;
    assert!(before.len() == 1 && before[0].ends_with(" 33333333-3333-3333-3333-333333333333"), "{before:?}");
    deleter.delete("key").unwrap();
    assert_eq!(deleter.deletion_settings().unwrap().replicas, before);
});

store_test!(azure_locks_a_policy_that_the_upload_has_left_unlocked, "azure", |fixture| {
    let until_ms = (Timestamp::now().unix() + 3600) * 1000;
    let put_locked = |lock, name, until_ms| {
        fixture.open_locking(lock).put(name, Bytes::from_static(b"kept"), Some(until_ms))
    };
    let mode = |name: &str| fixture.server.ask("first_versions", name)[0]["lock_mode"].clone();
    fixture.configure(json!({ "locking_requests": [] }));
    let refusal = put_locked(ObjectLock::Compliance, "retried", until_ms).unwrap_err().to_string();
    assert!(refusal.contains("policy unlocked"), "{refusal}");

    fixture.configure(json!({ "locking_requests": ["immutabilityPolicies"] }));
    put_locked(ObjectLock::Governance, "earlier", until_ms + 5000).unwrap();
    for name in ["new", "retried", "earlier"] {
        put_locked(ObjectLock::Compliance, name, until_ms).unwrap();
    }
    assert_eq!(["new", "retried", "earlier"].map(mode), ["Locked", "Locked", "Unlocked"]);
});

store_test!(azure_deletes_the_empty_folders_of_a_hierarchical_namespace, "azure", |fixture| {
    fixture.configure(json!({ "has_hierarchy": true, "has_versioning": false }));
    let store = fixture.open();
    for name in ["set/1/head", "set/1/log/a", "set/2/log/a"] {
        put(&store, name);
    }
    let names = |folder| Vec::from_iter(store.list(folder).unwrap().into_iter().map(|listed| listed.name));
    store.delete("set/1/log/a").unwrap();
    assert_eq!(names("set/1/"), ["head"]);
    assert_eq!(store.delete_all("set/2/").unwrap(), 1);
    assert_eq!(names("set/"), ["1"]);
});

store_test!(googles_class_archive_is_readable, "google", |fixture| {
    let store = fixture.open();
    put(&store, "packs/1");
    fixture.server.ask("set_tier", json!(["packs/1", "ARCHIVE"]));
    assert_eq!(archived(&store, "packs/"), [""; 0]);
    assert_eq!(store.require("packs/1").unwrap(), "packs/1");
});

store_test!(azures_tier_archive_is_not_readable, "azure", only_the_tier_archive_is_unreadable);
store_test!(azurites_tier_archive_is_not_readable, "azurite", only_the_tier_archive_is_unreadable);

fn only_the_tier_archive_is_unreadable(fixture: &Fixture) {
    let store = fixture.open();
    for tier in ["Archive", "Cool"] {
        let name = format!("packs/{tier}");
        put(&store, &name);
        fixture.server.ask("set_tier", json!([name, tier]));
    }
    assert_eq!(archived(&store, "packs/"), ["Archive"]);
    assert_matches!(store.get("packs/Archive"), Err(ArchiveError::Archived(_)));
    assert_eq!(store.require("packs/Cool").unwrap(), "packs/Cool");
    assert_eq!(store.delete_all("packs/").unwrap(), 2);
}

store_test!(google_gets_a_new_token_and_names_a_missing_bucket, "google", renews_and_names_missing_bucket);
store_test!(azure_gets_a_new_token_and_names_a_missing_container, "azure", renews_and_names_missing_bucket);

fn renews_and_names_missing_bucket(fixture: &Fixture) {
    let store = fixture.open();
    put(&store, "before");
    fixture.server.ask("forget_tokens", Value::Null);
    put(&store, "after");

    let url = fixture.location().url.replace("/backups/", "/mistyped/");
    let missing = fixture.open_with(&BackupStore { url, ..BackupStore::default() }, AwsKmsConfig::default());
    let error = missing.size("before").unwrap_err().to_string();
    assert!(error.contains("bucket does not exist") || error.contains("ContainerNotFound"), "{error}");
}
