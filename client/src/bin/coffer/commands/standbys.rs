//! `coffer member tags` and `coffer member drill`.

use std::collections::BTreeMap;

use coffer_client::status::MemberDetails;
use serde_json::json;

use super::Context;
use crate::failure::Failure;
use crate::table::table;

/// Prints `heading`, and then the `members` with their tags.
pub fn show(cx: &mut Context, heading: &str, members: &[MemberDetails]) -> Result<(), Failure> {
    let mut rows = table(&["MEMBER", "ADDRESS", "PART", "BEHIND", "TAGS"], &[0, 3]);
    let mut json = Vec::new();
    for details in members {
        let member = details.member.clone().unwrap_or_default();
        let part = match (member.voter, details.is_standby) {
            (true, _) => "voter",
            (false, true) => "standby",
            (false, false) => "learner",
        };
        let tags = BTreeMap::from_iter(&details.tags);
        rows.add_row([
            member.id.to_string(),
            member.address.clone(),
            part.to_owned(),
            details.behind_seconds.map_or_else(|| "unknown".to_owned(), |seconds| format!("{seconds} s")),
            Vec::from_iter(tags.iter().map(|(name, value)| format!("{name}={value}"))).join(" "),
        ]);
        json.push(json!({
            "id": member.id, "address": member.address, "voter": member.voter, "is_standby": details.is_standby,
            "behind_seconds": details.behind_seconds, "tags": tags,
        }));
    }
    Ok(cx.output.print(format!("{heading}{rows}"), &json!({ "members": json }))?)
}

/// Has each standby check whether it could take over, and prints the findings. Fails unless there is a standby, and all could.
pub async fn drill(cx: &mut Context) -> Result<(), Failure> {
    let admin = cx.client.admin();
    let members = admin.describe_members().await?.into_iter();
    let standbys =
        Vec::from_iter(members.filter(|details| details.is_standby).filter_map(|details| details.member));
    if standbys.is_empty() {
        let why = "there is no standby, which is a learner whose tag `region` no voter has: see `coffer member tags`";
        return Err(Failure::Refused(why.to_owned()));
    }
    let mut rows = table(&["MEMBER", "CHECK", "RESULT", "FINDING"], &[0]);
    let mut json = Vec::new();
    let mut failures = 0;
    for standby in standbys {
        let checks = match admin.rehearse_takeover(&standby.address).await {
            Ok(answer) => Vec::from_iter(
                answer.checks.into_iter().map(|check| (check.name, check.has_passed, check.finding)),
            ),
            Err(error) => vec![("answer".to_owned(), false, error.to_string())],
        };
        for (name, has_passed, finding) in checks {
            failures += usize::from(!has_passed);
            json.push(json!({ "member_id": standby.id, "name": name, "has_passed": has_passed, "finding": finding }));
            rows.add_row([
                standby.id.to_string(),
                name,
                if has_passed { "passed" } else { "FAILED" }.to_owned(),
                finding,
            ]);
        }
    }
    cx.output.print(rows, &json!({ "checks": json }))?;
    match failures {
        0 => Ok(()),
        _ => Err(Failure::Refused("the drill has failed: a takeover would not serve everything".to_owned())),
    }
}
