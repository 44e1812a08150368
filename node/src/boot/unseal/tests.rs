//! Tests of unsealing against the local KMS: outages, denials, an operator's choice of Region, and the confirmation of
//! keys.

use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use coffer_keyring::doubles::{KmsCall, KmsDouble, ScriptedAnswer, TestCmk};
use coffer_keyring::kms::local::LocalKmsAdmin;
use coffer_keyring::kms::{KeyName, Kms};
use coffer_keys::cmk::{EncryptionSection, KeyAccess, kms_override};
use coffer_proto::v1::KmsOverrideRequest;
use coffer_replica::{Limits, Member, MemberIdentity};
use tokio::time::timeout;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Counts the Encrypt and Decrypt calls to the home Region, and to all other Regions (`away`).
#[derive(Default)]
struct Calls {
    home: AtomicU32,
    away: AtomicU32,
}

/// The fixture: a member whose keystore is encrypted under a multi-Region key in `home`, with a replica in `away`.
struct Scene {
    dir: tempfile::TempDir,
    admin: LocalKmsAdmin,
    kms: Arc<dyn Kms>,
    calls: Arc<Calls>,
    cmk: KeyName,
    home: Region,
    away: Region,
    unseal: Arc<Unseal>,
}

/// Creates the `Unseal` of member 1 of a fixed replica set, with its keystore in `dir` and short pauses between
/// retries.
fn unseal(dir: &Path, kms: &Arc<dyn Kms>, cmk: &KeyName, regions: &[&Region]) -> Arc<Unseal> {
    let encryption = EncryptionSection {
        cmk_arn: cmk.to_string(),
        regions: regions.iter().map(ToString::to_string).collect(),
        ..EncryptionSection::default()
    };
    let key = KeyAccess::with(&encryption, MemberId(1), kms.clone());
    key.open_files(dir, KeyStoreRule::Refuse);
    let identity = MemberIdentity {
        cluster_id: ClusterId::parse("6b1f0c7e-5d3a-4c7e-9a55-0d5f3b7a2c11").unwrap(),
        member_id: MemberId(1),
        address: "127.0.0.1:27101".to_owned(),
    };
    let pause = Duration::from_millis(5);
    Arc::new(Unseal {
        keys: Keys::new(Member::new(identity, Limits::default()), key),
        policy: Policy { retry_min: pause, retry_max: pause, ..Policy::default() },
        keystore: dir.join("keystore.json"),
    })
}

impl Scene {
    /// Creates the customer key, and runs the member's first start, which creates the keystore.
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let TestCmk { admin, kms, arn: cmk, home, away } = TestCmk::in_dir(&dir.path().join("kms"));
        let calls = Arc::new(Calls::default());
        let counted = Arc::clone(&calls);
        let at_home = home.clone();
        let kms: Arc<dyn Kms> = Arc::new(KmsDouble::new(&kms, move |call, region: &Region| {
            if matches!(call, KmsCall::Encrypt | KmsCall::Decrypt) {
                let calls = if *region == at_home { &counted.home } else { &counted.away };
                calls.fetch_add(1, Ordering::SeqCst);
            }
            ScriptedAnswer::Answer
        }));
        let unseal = unseal(dir.path(), &kms, &cmk, &[&home, &away]);
        timeout(TIMEOUT, unseal.until_unsealed(false)).await.unwrap().unwrap();
        Self { dir, admin, kms, calls, cmk, home, away, unseal }
    }

    /// Simulates a restart with an unchanged configuration: only the member's files are kept.
    fn restarted(&self) -> Arc<Unseal> {
        self.with_regions(&[&self.home, &self.away])
    }

    /// Simulates a restart with `regions` as the configured Regions.
    fn with_regions(&self, regions: &[&Region]) -> Arc<Unseal> {
        self.with(&self.cmk, regions)
    }

    /// Simulates a restart with `cmk` as the configured key and `regions` as the configured Regions.
    fn with(&self, cmk: &KeyName, regions: &[&Region]) -> Arc<Unseal> {
        unseal(self.dir.path(), &self.kms, cmk, regions)
    }

    fn home(&self) -> &Region {
        &self.home
    }

    /// Waits for `n` more Encrypt or Decrypt calls to the home Region.
    async fn home_asked(&self, n: u32) {
        let before = self.calls.home.load(Ordering::SeqCst);
        self.reached("home is asked", || self.calls.home.load(Ordering::SeqCst) >= before + n).await;
    }

    /// Waits until `condition` holds. Panics with `what` after `TIMEOUT`.
    async fn reached(&self, what: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !condition() {
            assert!(Instant::now() < deadline, "timed out waiting until {what}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

#[tokio::test]
async fn an_outage_at_home_sends_to_another_region() {
    let scene = Scene::new().await;
    scene.admin.outage(scene.home()).unwrap();
    let unsealed = timeout(TIMEOUT, scene.unseal.until_unsealed(true)).await.unwrap().unwrap();
    assert_eq!(unsealed.unsealing.region, scene.away);
}

#[tokio::test]
async fn an_outage_after_a_denial_at_home_does_not() {
    let scene = Scene::new().await;
    scene.admin.disable(&scene.cmk).unwrap();
    let asking = {
        let unseal = scene.unseal.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    let keys = &scene.unseal.keys;
    scene.reached("the denial is known", || keys.kms_status().denied_in_a_row > 0).await;
    scene.admin.outage(scene.home()).unwrap();
    scene
        .reached("the outage is known", || keys.kms_status().verdict == verdict_name(Verdict::Unreachable))
        .await;
    scene.home_asked(5).await;
    assert!(!asking.is_finished(), "the member stays sealed");
    assert_eq!(scene.calls.away.load(Ordering::SeqCst), 0, "no other Region was asked");
    assert!(
        keys.member.condition().reason.contains("was denied in eu-central-1"),
        "{:?}",
        keys.member.condition()
    );
    assert!(keys.kms_status().denied_in_a_row > 0, "the denial is not forgotten");
    // Only access in the home Region clears the denial. The end of the outage doesn't.
    scene.admin.restore(scene.home()).unwrap();
    scene.home_asked(3).await;
    assert!(!asking.is_finished(), "the key is still denied");
    scene.admin.enable(&scene.cmk).unwrap();
    let unsealed = timeout(TIMEOUT, asking).await.unwrap().unwrap().unwrap();
    assert_eq!(&unsealed.unsealing.region, scene.home());
    assert_eq!(scene.calls.away.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_restart_does_not_forget_that_home_had_denied() {
    let scene = Scene::new().await;
    scene.admin.disable(&scene.cmk).unwrap();
    let asking = {
        let unseal = scene.unseal.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    let marker = scene.dir.path().join("denied.json");
    scene.reached("the denial is written down", || marker.exists()).await;
    asking.abort();
    scene.admin.outage(scene.home()).unwrap();
    let restarted = scene.restarted();
    let asking = {
        let unseal = restarted.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    scene.home_asked(5).await;
    assert!(!asking.is_finished());
    assert_eq!(scene.calls.away.load(Ordering::SeqCst), 0, "no other Region was asked");
    assert!(restarted.keys.access.denial_pending());
    // Even an operator can't switch to another Region while the denial is pending.
    let away = Some(&scene.away);
    assert_eq!(restarted.keys.access.may_change(away).unwrap_err().help(), "CK0034");
    scene.admin.restore(scene.home()).unwrap();
    scene.admin.enable(&scene.cmk).unwrap();
    timeout(TIMEOUT, asking).await.unwrap().unwrap().unwrap();
    assert!(!marker.exists());
}

#[tokio::test]
async fn a_remembered_denial_is_in_force_before_anybody_is_asked() {
    let scene = Scene::new().await;
    scene.admin.disable(&scene.cmk).unwrap();
    let asking = {
        let unseal = scene.unseal.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    let marker = scene.dir.path().join("denied.json");
    scene.reached("the denial is written down", || marker.exists()).await;
    asking.abort();
    // A member that waits for a confirmation of its keystore sends no requests to KMS.
    let other = scene.admin.create(scene.home(), true).unwrap();
    let restarted = scene.with(&other, &[scene.home()]);
    let asking = {
        let unseal = restarted.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    let keys = &restarted.keys;
    scene
        .reached("the member waits for a confirmation", || keys.member.condition().reason.contains("CK0025"))
        .await;
    assert!(keys.access.denial_pending());
    asking.abort();
}

#[tokio::test]
async fn a_home_that_was_silent_for_too_long_is_not_gone_round_at_a_start() {
    let scene = Scene::new().await;
    scene.admin.outage(scene.home()).unwrap();
    let restarted = scene.restarted();
    let limit = Duration::from_secs(900);
    let limited = Arc::new(Unseal {
        keys: restarted.keys.clone(),
        policy: Policy { max_unreachable: Some(limit), ..restarted.policy },
        keystore: restarted.keystore.clone(),
    });
    limited.keys.access.remember_home_outage(&limited.keys.access.watched().unwrap(), Some(limit));
    limited.keys.access.save_state_files();
    let asking = {
        let unseal = limited.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    scene.home_asked(3).await;
    assert!(!asking.is_finished());
    assert_eq!(scene.calls.away.load(Ordering::SeqCst), 0, "no other Region was asked");
    scene.admin.restore(scene.home()).unwrap();
    let unsealed = timeout(TIMEOUT, asking).await.unwrap().unwrap().unwrap();
    assert_eq!(&unsealed.unsealing.region, scene.home());
}

#[tokio::test]
async fn an_operators_choice_is_tried_at_once_and_survives_a_restart() {
    let scene = Scene::new().await;
    // Only the home Region is configured, and it has an outage.
    let single = scene.with_regions(&[scene.home()]);
    scene.admin.outage(scene.home()).unwrap();
    let asking = {
        let unseal = single.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    scene.home_asked(3).await;
    let request =
        |region: &str| KmsOverrideRequest { region: region.to_owned(), ..KmsOverrideRequest::default() };
    let refused = kms_override(&single.keys, "ada", request("us-east-1")).await.unwrap();
    assert_eq!(refused.findings[0].help_code, "CK0024", "{refused:?}");
    assert!(refused.r#override.is_none());
    let accepted = kms_override(&single.keys, "ada", request("eu-west-1")).await.unwrap();
    assert_eq!(accepted.findings, []);
    let unsealed = timeout(TIMEOUT, asking).await.unwrap().unwrap().unwrap();
    assert_eq!(unsealed.unsealing.region, scene.away);
    let restarted = scene.with_regions(&[scene.home()]);
    assert_eq!(restarted.keys.access.choice().unwrap().region, scene.away);
    timeout(TIMEOUT, restarted.until_unsealed(true)).await.unwrap().unwrap();
    // The operator's choice survives new settings with the same Regions, and ends when the Regions change.
    let key = &restarted.keys.access;
    let policy = SettingsRecord { version: 1, ..SettingsRecord::clone(&key.settings()) };
    key.adopt(policy).unwrap();
    assert_eq!(key.choice().unwrap().settings_version, 1);
    let reread = scene.with_regions(&[scene.home()]);
    assert_eq!(reread.keys.access.choice(), key.choice());
    let regions = vec![scene.home().to_string(), scene.away.to_string()];
    key.adopt(SettingsRecord { version: 2, regions, ..SettingsRecord::clone(&key.settings()) }).unwrap();
    assert_eq!(key.choice(), None);
    assert!(!scene.dir.path().join("override.json").exists());
}

#[tokio::test]
async fn a_keystore_under_another_key_waits_for_somebody_to_vouch() {
    let scene = Scene::new().await;
    let other = scene.admin.create(scene.home(), true).unwrap();
    let strange = scene.with(&other, &[scene.home()]);
    let asking = {
        let unseal = strange.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    let keys = &strange.keys;
    scene
        .reached("the status asks for a confirmation", || keys.member.condition().reason.contains("CK0025"))
        .await;
    let before = scene.calls.home.load(Ordering::SeqCst);
    let wrong = KmsOverrideRequest { trust_cmk_arn: other.to_string(), ..KmsOverrideRequest::default() };
    kms_override(keys, "ada", wrong).await.unwrap();
    tokio::task::yield_now().await;
    assert!(!asking.is_finished());
    assert_eq!(scene.calls.home.load(Ordering::SeqCst), before, "nothing was unwrapped");
    let right = KmsOverrideRequest { trust_cmk_arn: scene.cmk.to_string(), ..KmsOverrideRequest::default() };
    kms_override(keys, "ada", right).await.unwrap();
    timeout(TIMEOUT, asking).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn a_standby_key_from_the_disk_is_used_only_when_it_is_confirmed() {
    let scene = Scene::new().await;
    let standby = scene.admin.create(&scene.away, false).unwrap();
    let keyring = scene.restarted().until_unsealed(true).await.unwrap().keyring;
    keyring.wrap_for_standby(scene.kms.as_ref(), &standby).await.unwrap();
    drop(keyring);
    scene.admin.outage(scene.home()).unwrap();
    let restarted = scene.with_regions(&[scene.home()]);
    let before = scene.calls.away.load(Ordering::SeqCst);
    let asking = {
        let unseal = restarted.clone();
        tokio::spawn(async move { unseal.until_unsealed(true).await })
    };
    scene.home_asked(3).await;
    assert_eq!(scene.calls.away.load(Ordering::SeqCst), before, "the standby key was not used");
    restarted.keys.access.trust(standby, "ada");
    let unsealed = timeout(TIMEOUT, asking).await.unwrap().unwrap().unwrap();
    assert!(unsealed.unsealing.region.is_standby());
}
