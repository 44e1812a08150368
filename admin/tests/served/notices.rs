//! Email and webhooks.

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::hmac;
use serde_json::{Value, json};

use crate::support::double::Double;
use crate::support::receivers::{Letter, Receiver};
use crate::support::*;

const NAME: &str = r#"=1+1 <script>"&'"#;

/// Kinds and help codes, and how a mail's subject has them.
const ALERTS: [(&str, &str, &str); 5] = [
    ("kms_unreachable", "CK0010", "KMS is unreachable"),
    ("denial_pending", "CK0001", "The key is denied, and members will stop"),
    ("revoked", "CK0031", "The key was revoked, and members have stopped"),
    ("cmk_age", "CK0042", "The key is due for rotation"),
    ("rotation_overdue", "CK0040", "The master key is older than the policy allows"),
];

const TYPES: [&str; 5] = [
    "ENCRYPTION_AT_REST_KMS_NETWORK_ACCESS_DENIED",
    "AWS_ENCRYPTION_KEY_INVALID",
    "AWS_ENCRYPTION_KEY_NEEDS_ROTATION",
    "ENCRYPTION_AT_REST_CONFIG_UPDATE_STALLED",
    "HOST_DOWN",
];

fn check_signatures(letter: &Letter) {
    let verify = |algorithm, signed: &str, signature: &str| {
        hmac::verify(
            &hmac::Key::new(algorithm, b"shared"),
            signed.as_bytes(),
            &BASE64_STANDARD.decode(signature).unwrap(),
        )
        .unwrap();
    };
    let signed =
        format!("{}.{}.{}", letter.header("webhook-id"), letter.header("webhook-timestamp"), letter.body);
    verify(hmac::HMAC_SHA256, &signed, &letter.header("webhook-signature")[3..]);
    verify(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &letter.body, letter.header("x-mms-signature"));
}

#[tokio::test]
async fn each_notice_arrives_once_and_in_order_over_an_outage_and_restarts() -> Result<()> {
    let cluster = lone_member("admin-notices").start().await?;
    let double = Double::start().await?;
    let mail = Receiver::smtp().await?;
    let hooks = Receiver::webhooks().await?;
    let configure = |config: String| {
        config.replace("\"2s\"", "\"8s\"").replace("networks = []", "networks = ['127.0.0.1/32']")
            + &mail.as_smtp()
    };
    let mut admin = Admin::start_with(&cluster, configure).await?;
    let group = admin.project("Shop").await?;
    let owner = admin.owner.clone();
    admin.adopt(&group, NAME, &double.endpoints).await?;
    let webhook = json!({ "typeName": "WEBHOOK", "webhookUrl": format!("http://127.0.0.1:{}/hook", hooks.port), "webhookSecret": "shared" });
    for kind in TYPES.iter().chain(&TYPES[..1]) {
        let made = owner
            .ok(
                "POST",
                &format!("{group}/alertConfigs"),
                json!({ "eventTypeName": kind, "notifications": [webhook] }),
            )
            .await?;
        let path = format!("{group}/alertConfigs/{}", text(&made["id"]));
        let masked = owner.ok("PUT", &path, owner.get(&path).await?.json()).await?.to_string();
        assert!(!masked.contains("shared") && !masked.contains("/hook"), "{masked}");
    }
    let open = async |count: usize| {
        owner.until(&format!("{group}/alerts?status=OPEN"), |reply| reply.json()["totalCount"] == count).await
    };
    let arrived = async |count| {
        anyhow::Ok((
            mail.until("mail", |inbox| inbox.letters.len() >= count).await?,
            hooks.until("webhooks", |inbox| inbox.letters.len() >= count).await?,
        ))
    };
    let set_away = |is_away| [&mail, &hooks].map(|receiver| receiver.inbox.lock().is_away = is_away);

    double.with(|script| script.alerts.push((ALERTS[0].0, ALERTS[0].1)));
    arrived(1).await?;
    set_away(true);
    for ((kind, help_code, _), count) in ALERTS.into_iter().zip(1..).skip(1) {
        double.with(|script| script.alerts.push((kind, help_code)));
        open(count).await?;
    }
    double.with(|script| script.alerts.remove(0));
    open(4).await?;
    admin
        .anonymous
        .as_person(OWNER)
        .await?
        .until(&format!("{}/alerts", page_of(&group)), |page| page.text.matches("(5 waiting)").count() == 2)
        .await?;
    admin.restart().await?;
    // Two more refusals: one connection is closed, and one gets an error.
    for receiver in [&mail, &hooks] {
        let refusals = receiver.inbox.lock().refusals;
        receiver.until("attempts after the restart", |inbox| inbox.refusals >= refusals + 2).await?;
    }
    set_away(false);
    arrived(6).await?;
    admin.stop().await?;
    admin.restart().await?;
    // A copy of an earlier notice would arrive before this one.
    double.with(|script| script.silent_member = 3);
    let (mails, requests) = arrived(7).await?;

    let opened = ALERTS.iter().map(|(kind, _, title)| ("Warning", "open", *kind, *title));
    let expected = opened.chain([
        ("Closed", "close", ALERTS[0].0, ALERTS[0].2),
        ("Critical", "open", "member_down", "Member 3 is down"),
    ]);
    for ((state, event, kind, title), (mail, request)) in expected.zip(mails.iter().zip(&requests)) {
        assert_eq!(mail.header("Subject"), format!("[Coffer] {state}: {title} (Shop, {NAME})"));
        assert_eq!((mail.header("To"), mail.header("Content-Type")), (OWNER, "text/plain; charset=utf-8"));
        assert!(
            mail.body.contains(NAME) && mail.body.contains("What to do first") == (event == "open"),
            "{mail:?}"
        );
        let alert: Value = serde_json::from_str(&request.body)?;
        assert_eq!((&alert["kind"], &alert["clusterName"]), (&json!(kind), &json!(NAME)));
        assert_eq!(request.header("x-mms-event"), format!("alert.{event}"));
        check_signatures(request);
    }
    admin.stop().await?;
    cluster.finish()
}

#[tokio::test]
async fn mail_waits_for_a_relay_rule_and_a_quota_but_not_for_a_missing_mailbox() -> Result<()> {
    let cluster = lone_member("admin-rejections").start().await?;
    let double = Double::start().await?;
    let mail = Receiver::smtp().await?;
    let mut admin = Admin::start_with(&cluster, |config| config + &mail.as_smtp()).await?;
    admin.adopt(&admin.project("Shop").await?, "orders", &double.endpoints).await?;
    let rejections =
        [vec!["550 5.4.5 daily quota exceeded", "550 relay not permitted"], vec!["550 5.1.1 no such user"]];
    for (rejections, (kind, help_code, _)) in rejections.into_iter().zip(ALERTS) {
        mail.inbox.lock().rejections = rejections;
        double.with(|script| script.alerts.push((kind, help_code)));
        mail.until(kind, |inbox| inbox.rejections.is_empty() && inbox.letters.len() == 1).await?;
    }
    double.with(|script| script.alerts.push((ALERTS[3].0, ALERTS[3].1)));
    let letters = mail.until("the next notice", |inbox| inbox.letters.len() > 1).await?;
    assert!(
        letters[0].body.starts_with(ALERTS[0].2) && letters[1].body.starts_with(ALERTS[3].2),
        "{letters:?}"
    );
    assert_eq!(mail.inbox.lock().greeting, "EHLO localhost\r\n");
    admin.stop().await?;
    cluster.finish()
}
