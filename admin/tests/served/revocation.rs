//! The notifications that an owner gets after a revocation.

use anyhow::Result;
use coffer_cluster_tests::kms::ServiceFault;
use serde_json::Value;

use crate::support::double::Double;
use crate::support::receivers::Receiver;
use crate::support::*;

/// The ARN and the state of each replica, and whether it opens anything.
fn replicas(inventory: &Value) -> Vec<(String, String, bool)> {
    let keys = inventory["keys"].as_array().into_iter().flatten();
    let all = keys.flat_map(|key| key["replicas"].as_array().into_iter().flatten());
    let state = |replica: &Value| replica["state"].as_str().unwrap_or_default().to_owned();
    let mut all: Vec<_> = all.map(|one| (text(&one["keyArn"]), state(one), one["canOpen"] == true)).collect();
    all.sort();
    all
}

#[tokio::test]
async fn after_a_failover_it_has_its_reason_and_names_the_replica_that_still_opens_the_data() -> Result<()> {
    let mut cluster = on_aws(lone_member("admin-revocation"))
        .settings(|settings| _ = settings.text("health.failback_after", "1h"))
        .start()
        .await?;
    let mail = Receiver::smtp().await?;
    let mut admin = Admin::start_with(&cluster, |config| config + &mail.as_smtp()).await?;
    let group = admin.project("Shop").await?;
    let id = text(&admin.adopt(&group, "orders", &cluster.endpoints()).await?["id"]);
    let home = cluster.aws().cmk_in(HOME);
    let replica = cluster.aws().cmk_in(FALLBACK);

    cluster.aws().region(HOME).set(ServiceFault::Refused).await?;
    cluster.wait_keys("a failover", TIMEOUT, |key| key.failed_over).await?;
    cluster.aws().region(HOME).set(ServiceFault::None).await?;
    cluster.wait_keys("home", TIMEOUT, |key| key.regions[0].verdict == "accessible").await?;
    cluster.aws().owner().disable_key(&home);
    let is_denial = |body: &str| body.starts_with("The key is denied");
    let letters =
        mail.until("the notice", |inbox| inbox.letters.iter().any(|one| is_denial(&one.body))).await?;
    let notice = &letters.iter().find(|one| is_denial(&one.body)).unwrap().body;
    for part in [&format!("access to {home} (DisabledException)"), "/help/CK0001", "Enable the key", &replica]
    {
        assert!(notice.contains(part), "no {part} in {notice}");
    }
    assert!(notice.contains("in us-east-1: Disabled at"), "{notice}");

    // No member runs, the records are gone with them, and coffer-admin has only its own disk.
    cluster.all_exited(TIMEOUT).await?;
    mail.until("the stop", |inbox| inbox.letters.iter().any(|one| one.body.starts_with("Member 1 is down")))
        .await?;
    admin.restart().await?;
    let path = format!("/api/coffer/v1{group}/clusters/orders/keyInventory");
    let inventory = admin.owner.get(&path).await?.json();
    let expected = [(replica.clone(), "Enabled".to_owned(), true), (home, "Disabled".to_owned(), false)];
    assert_eq!(replicas(&inventory), expected, "{inventory}");
    assert_eq!(inventory["keys"][0]["opens"][0]["kind"], "MEMBERS");
    let alerts = admin.owner.get(&format!("{group}/alerts?status=OPEN")).await?.json();
    let denial = alerts["results"].as_array().unwrap().iter().find(|alert| alert["kind"] == "denial_pending");
    assert_eq!(replicas(&denial.unwrap()["keyInventory"]), expected);

    let person = admin.anonymous.as_person(OWNER).await?;
    for page in ["advanced".to_owned(), format!("clusters/{id}")] {
        let shown = person.get(&format!("{}/{page}", page_of(&group))).await?.text;
        let parts =
            ["the key was revoked", "Member 1 has stopped", "To undo it", &replica, "Nothing can be changed"];
        let places = parts.map(|part| shown.find(part));
        assert!(places[0].is_some() && places.is_sorted(), "{places:?} in {shown}");
        assert!(shown.matches("records").count() <= 1 && !shown.contains("state good"), "{shown}");
    }
    admin.stop().await?;
    cluster.finish_expecting(&["denied", "denial", "revoked", "unreachable"])
}

#[tokio::test]
async fn a_critical_alert_is_the_worst_state_and_keys_that_nobody_reported_are_unknown() -> Result<()> {
    let cluster = lone_member("admin-worst").start().await?;
    let double = Double::start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    let id = text(&admin.adopt(&group, "orders", &double.endpoints).await?["id"]);
    let person = admin.anonymous.as_person(OWNER).await?;
    let pages = ["/".to_owned(), page_of(&group), format!("{}/clusters/{id}", page_of(&group))];
    for (alerts, state) in [
        (vec![("backup_delayed", "CK0080")], r#"bad">Backups at risk"#),
        (vec![("cmk_age", "CK0042")], r#"good">Key accessible"#),
    ] {
        double.with(|script| script.alerts = alerts);
        for page in &pages {
            person.until(page, |reply| reply.text.contains(state)).await?;
        }
    }
    let unknown = admin.owner.get(&format!("/api/coffer/v1{group}/clusters/orders/keyInventory")).await?;
    assert_eq!(unknown.outcome(), "409 KEY_INVENTORY_UNKNOWN");
    admin.stop().await?;
    cluster.finish()
}
