//! Tests of each login method, and of tokens that expire or are rejected.

use std::collections::BTreeMap;

use coffer_keyring::kms::{KeyName, setup};
use serde_json::Value;

use crate::key_server::KeyServer;
use crate::{assert_verdict, planned, services, stored, verdict};

const FINE: &str = "Accessible None";

#[tokio::test]
async fn a_failing_login_hides_no_denial_and_a_rejected_token_is_replaced() {
    for service in ["vault", "google", "azure"] {
        let server = KeyServer::start(service);
        server.ask("issue_long_tokens", "");
        let kms = services(&server.options);
        let wrap = stored(&kms, &server.key).await;
        server.ask("forget_tokens", "");
        stored(&kms, &server.key).await;

        server.ask("expire_login", "");
        assert_verdict(&verdict(&kms, &wrap).await, FINE, service);
        server.ask("revoke", &server.key);
        for _ in 0..3 {
            assert_verdict(&verdict(&kms, &wrap).await, "Denied PermissionDenied", service);
        }
        server.ask("forget_tokens", "");
        assert_verdict(&verdict(&kms, &wrap).await, "Unreachable LoginFailed", service);
    }
}

#[tokio::test]
async fn a_slow_login_hides_no_denial() {
    for (seconds, action, expected) in
        [("2.3", "delete_role", "Denied LoginRefused"), ("60", "delete", "Denied KeyNotFound")]
    {
        let server = KeyServer::start("vault");
        server.ask("issue_long_tokens", "");
        let kms = services(&server.options);
        let wrap = stored(&kms, &server.key).await;
        server.ask("delay_logins", seconds);
        server.ask(action, &server.key);
        assert_verdict(&verdict(&kms, &wrap).await, expected, action);
    }
}

/// Vault refuses a Kubernetes login with the same message whether Kubernetes is down, or the auth method or the member's entity was
/// disabled, so the message alone can't prove a revocation.
#[tokio::test]
async fn a_refused_kubernetes_login_is_a_denial_only_if_the_method_is_gone_or_the_last_token_is_blocked() {
    let server = KeyServer::start("vault");
    server.ask("issue_long_tokens", "");
    let mut options = server.options.clone();
    options["vault"]["login"] = "kubernetes".into();
    options["vault"]["login_mount"] = "jwt".into();
    let kms = services(&options);
    let wrap = stored(&kms, &server.key).await;
    for (action, expected) in [
        ("stop_kubernetes", "Misconfigured UnexplainedRefusal"),
        ("mend", FINE),
        ("disable_login", "Denied LoginRefused"),
        ("mend", FINE),
        ("disable_entity", "Denied LoginRefused"),
        ("forget_tokens", "Misconfigured UnexplainedRefusal"),
    ] {
        server.ask(action, "");
        for _ in 0..3 {
            assert_verdict(&verdict(&kms, &wrap).await, expected, action);
        }
    }
}

#[tokio::test]
async fn a_login_goes_only_to_configured_servers() {
    for (service, key) in [("vault", "vault://127.0.0.1:1/transit/k"), ("kmip", "kmip://127.0.0.1:1/1")] {
        let found = verdict(&services(&serde_json::json!({})), &planned(key)).await;
        assert_verdict(
            &found,
            &format!("Misconfigured LoginMisconfigured … encryption.{service}.servers"),
            key,
        );
    }
}

#[tokio::test]
async fn an_agents_token_and_a_namespace() {
    let server = KeyServer::start("vault");
    agent(&server).await;
    server.ask("mend", "");
    server.ask("require_namespace", "admin/db");
    let kms = services(&server.options);
    assert_verdict(
        &verdict(&kms, &planned(&format!("{}?namespace=admin/db", server.key))).await,
        FINE,
        "with",
    );
    assert_verdict(&verdict(&kms, &planned(&server.key)).await, "Denied LoginRefused", "without");
}

/// Checks the verdicts of a member that gets its token from a Vault agent. Leaves the member's access revoked.
async fn agent(server: &KeyServer) {
    let kms = services(&server.ask("options", "agent"));
    let wrap = planned(&server.key);
    assert_verdict(&verdict(&kms, &wrap).await, FINE, "agent");
    server.ask("revoke", &server.key);
    assert_verdict(&verdict(&kms, &wrap).await, "Denied PermissionDenied", "agent without policy");
    server.ask("forget_tokens", "");
    assert_verdict(
        &verdict(&kms, &wrap).await,
        "Unreachable LoginFailed … check the agent",
        "agent has stopped",
    );
}

#[tokio::test]
#[ignore = "needs `vault` on PATH"]
async fn real_vault_takes_agents_certificates_and_the_printed_commands() {
    let server = KeyServer::start("real-vault");
    agent(&server).await;
    server.ask("mend", "");
    let kms = services(&server.ask("options", "cert"));
    let wrap = planned(&server.key);
    assert_verdict(&verdict(&kms, &wrap).await, FINE, "cert");
    server.ask("delete_role", "");
    assert_verdict(&verdict(&kms, &wrap).await, "Denied LoginRefused", "cert without role");

    let key = server.key.replace("/transit/", "/team/keyring/");
    let options = server.ask("options", "kubernetes");
    let paste = |key: &str| {
        setup::steps(&KeyName::parse(key).unwrap())[..3]
            .iter()
            .for_each(|step| _ = server.ask("shell", &step.text));
    };
    paste(&key);
    let kms = services(&options);
    let wrap = stored(&kms, &key).await;
    for next in [key.replace("/team/keyring/", "/team-keyring/"), format!("{key}-next"), key.clone()] {
        paste(&next);
        assert_verdict(&verdict(&services(&options), &planned(&next)).await, FINE, &next);
        assert_verdict(&verdict(&services(&options), &wrap).await, FINE, "the first key");
    }
    server.ask("disable_entity", "");
    assert_verdict(&verdict(&kms, &wrap).await, "Denied LoginRefused", "the entity is disabled");
    server.ask("mend", "");
    server.ask("stop_kubernetes", "");
    assert_verdict(&verdict(&kms, &wrap).await, "Misconfigured UnexplainedRefusal", "Kubernetes is down");
    server.ask("shell", "vault write auth/kubernetes/role/coffer bound_service_account_names=other");
    assert_verdict(&verdict(&services(&options), &wrap).await, "Denied LoginRefused", "another account");
    server.ask("shell", "vault auth disable kubernetes");
    assert_verdict(&verdict(&kms, &wrap).await, "Denied LoginRefused", "the method is disabled");
}

/// Compares our requests with the requests that the vendors' SDKs send for the same calls, as recorded by `sdks.py`.
#[tokio::test]
async fn the_requests_are_those_of_the_vendors_sdks() {
    let recorded: BTreeMap<String, Value> =
        serde_json::from_str(include_str!("../servers/sdk_requests.json")).unwrap();
    assert_eq!(recorded.len(), 2);
    for (service, expected) in recorded {
        let server = KeyServer::start(&service);
        for options in [server.ask("options", "machine"), server.options.clone()] {
            let kms = services(&options);
            assert_verdict(&verdict(&kms, &stored(&kms, &server.key).await).await, FINE, &service);
        }
        server.ask("disable", &server.key);
        verdict(&services(&server.options), &planned(&server.key)).await;
        assert_eq!(server.ask("requests", ""), expected, "{service}");
    }
}
