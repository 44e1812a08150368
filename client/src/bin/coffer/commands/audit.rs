//! `coffer audit`.

use std::fmt::Write;

use coffer_client::keys::VerifyAuditResponse;
use coffer_proto::check::{Check, Outcome};
use serde_json::{Value, json};

use super::Context;
use super::reach::{Otherwise, ask, chosen, now_ms};
use crate::args::Members;
use crate::failure::Failure;
use crate::help::pointer;
use crate::table::{grouped, listed};

/// `coffer audit verify`: exits with status 1 if a log is invalid, and with 3 if one could not be checked.
pub async fn verify(cx: &mut Context, members: Members) -> Result<(), Failure> {
    let endpoints = chosen(cx, members, Otherwise::First).await?;
    let keys = cx.client.key_admin();
    let asked_ms = now_ms();
    let mut asked = ask(&endpoints, async |endpoint| keys.verify_audit(&endpoint).await).await;
    asked.answers.sort_by_key(|(_, answer)| answer.member_id);
    let text: String =
        asked.answers.iter().map(|(endpoint, answer)| text(endpoint, answer, asked_ms)).collect();
    let json: Vec<Value> =
        asked.answers.iter().map(|(endpoint, answer)| to_json(endpoint, answer, asked_ms)).collect();
    let checks = asked.answers.iter().map(|(_, answer)| answer.check(asked_ms));
    let check = Check::all(checks.chain(asked.failures.iter().map(|_| Check::UNKNOWN)));
    cx.output.print(text, &json!({ "members": json, "failed": asked.failed(), "check": check }))?;
    asked.settle("did not verify its audit log")?;
    let invalid: Vec<String> = asked
        .answers
        .iter()
        .filter(|(_, answer)| !answer.valid)
        .map(|(_, answer)| answer.member_id.to_string())
        .collect();
    if !invalid.is_empty() {
        let logs = match invalid.as_slice() {
            [one] => format!("the audit log of member {one} is invalid"),
            several => format!("the audit logs of members {} are invalid", listed(several)),
        };
        return Err(Failure::Refused(format!("{logs} {}", pointer("CK0053"))));
    }
    if check.is_good() {
        return Ok(());
    }
    Err(Failure::Unreachable("some audit logs were not verified".into()))
}

fn text(endpoint: &str, answer: &VerifyAuditResponse, asked_ms: i64) -> String {
    let verdict = match answer.check(asked_ms).outcome() {
        Outcome::Good => "valid",
        Outcome::Unknown => "NOT VERIFIED",
        Outcome::Bad => "INVALID",
    };
    let mut text = format!("member {} ({endpoint}): audit log {verdict}: ", answer.member_id);
    let _ = write!(text, "{} lines", grouped(answer.lines));
    if !answer.first.is_empty() {
        let _ = write!(text, " from {} to {}", answer.first, answer.last);
    }
    match answer.replicated_line {
        _ if !answer.valid => text.push('\n'),
        0 => text.push_str(
            "; the chain is intact, but may have been cut or replaced: the member doesn't serve, or the replica set has \
             recorded no head of it, as before it has a key\n",
        ),
        line => {
            let _ = writeln!(text, "; matches the replica set's record through line {}", grouped(line));
        }
    }
    for problem in &answer.problems {
        let _ = writeln!(text, "  ! {problem}");
    }
    text
}

fn to_json(endpoint: &str, answer: &VerifyAuditResponse, asked_ms: i64) -> Value {
    json!({
        "endpoint": endpoint,
        "member_id": answer.member_id,
        "valid": answer.valid,
        "check": answer.check(asked_ms),
        "lines": answer.lines,
        "first": answer.first,
        "last": answer.last,
        "problems": answer.problems,
        "replicated_line": answer.replicated_line,
    })
}
