//! Sends changes of the replica set's settings and reports their result.

use coffer_client::keys::{
    Change, ChangeAccessRequest, KmsAccessSettings, KmsChangeRequest, KmsChangeResponse, SetStandby,
};
use serde_json::json;

use super::super::Context;
use super::findings::{self, findings_json};
use super::settings::{describe, leader_endpoint, settings_json};
use crate::args::Change as How;
use crate::failure::Failure;
use crate::table::listed;

/// The kind of change, as far as messages differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    /// Nothing: the current settings are tested.
    Current,
    /// The key.
    Cmk,
    /// Anything else.
    Other,
}

/// Builds the request. `seen` is the version that the change is based on, unless the user gave one.
pub fn request(what: Change, how: &How, seen: Option<u64>) -> KmsChangeRequest {
    KmsChangeRequest {
        expected_version: how.expect_version.or(seen).unwrap_or_default(),
        allow_absent: how.allow_absent.clone(),
        validate_only: how.dry_run,
        change: Some(what),
    }
}

/// Tests a change on the members, and applies it unless it is a dry run.
pub async fn change(cx: &mut Context, request: KmsChangeRequest, changed: Changed) -> Result<(), Failure> {
    let only = request.validate_only;
    let answer = cx.client.key_admin().kms_change(request).await?;
    report(cx, answer, changed, only)
}

/// Sets the standby key; an empty name removes it.
pub async fn standby(cx: &mut Context, key: String, how: &How) -> Result<(), Failure> {
    change(cx, request(Change::SetStandby(SetStandby { key }), how, None), Changed::Other).await
}

/// Changes only whether a private network is required.
pub async fn private_network(cx: &mut Context, required: bool, how: How) -> Result<(), Failure> {
    let keys = cx.client.key_admin();
    let shown = keys.show_access(&leader_endpoint(cx).await?).await?;
    let request = ChangeAccessRequest {
        expected_version: how.expect_version.unwrap_or(shown.version),
        access: shown.access.map(|access| KmsAccessSettings { require_private_network: required, ..access }),
        allow_absent: how.allow_absent,
        validate_only: how.dry_run,
    };
    report(cx, keys.change_access(request).await?, Changed::Other, how.dry_run)
}

fn report(cx: &mut Context, answer: KmsChangeResponse, changed: Changed, only: bool) -> Result<(), Failure> {
    let settings = answer.settings.clone().unwrap_or_default();
    let mut text = findings::table(&answer);
    if answer.accepted {
        match (changed, only) {
            (Changed::Current, _) => {
                text.push_str("the current settings work on all members that answered\n")
            }
            (_, true) => text.push_str("the change would be accepted; nothing was changed\n"),
            (_, false) => text.push_str(&describe(&settings)),
        }
        if changed == Changed::Cmk && !only {
            text.push_str(
                "! keep the old key enabled: each member creates a new master key in turn, and `coffer \
                 status` lists the members that still depend on the old one\n",
            );
        }
    }
    let json = json!({
        "accepted": answer.accepted,
        "changed": answer.accepted && !only,
        "settings": settings_json(&settings),
        "findings": findings_json(&answer.findings),
        "members": answer.members.iter().map(|member| json!({
            "member_id": member.member_id,
            "absent": member.absent,
            "findings": findings_json(&member.findings),
        })).collect::<Vec<_>>(),
    });
    cx.output.print(text, &json)?;
    if answer.accepted { Ok(()) } else { Err(refused(&answer, changed)) }
}

fn refused(answer: &KmsChangeResponse, changed: Changed) -> Failure {
    let problems = findings::problems(answer);
    let absent: Vec<String> = answer
        .members
        .iter()
        .filter(|member| member.absent)
        .map(|member| member.member_id.to_string())
        .collect();
    let what = match changed {
        Changed::Current => "the current settings do not work".to_owned(),
        _ => "refused; nothing was changed".to_owned(),
    };
    let mut text = match problems {
        0 => what,
        1 => format!("{what}: 1 problem"),
        many => format!("{what}: {many} problems"),
    };
    if !absent.is_empty() {
        let (word, verb) = if absent.len() == 1 { ("member", "does") } else { ("members", "do") };
        text.push_str(&format!(
            "\n{word} {} {verb} not answer; use --allow-absent {} to continue without",
            listed(&absent),
            absent.join(",")
        ));
    }
    Failure::Refused(text)
}
