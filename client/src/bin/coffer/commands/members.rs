//! `coffer member`.

use coffer_client::status::Member as MemberInfo;
use serde_json::{Value, json};

use super::status::{is_rival, role_name, state_name};
use super::{Context, no_service, replace_member, standbys};
use crate::args::Member;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::table::table;

/// Runs it.
pub async fn run(cx: &mut Context, args: Member) -> Result<(), Failure> {
    let admin = cx.client.admin();
    match args {
        Member::List => list(cx).await,
        Member::Add { id, address } => {
            let members = admin.add_member(id, &address).await?;
            show(cx, &format!("added member {id} as a learner; promote it when it has caught up"), &members)
        }
        Member::Promote { id } => {
            let members = admin.promote_member(id).await?;
            show(cx, &format!("promoted member {id} to a voter"), &members)
        }
        Member::Remove { id, yes } => {
            confirm(&format!("remove member {id}, whose id can't be reused"), yes)?;
            let members = admin.remove_member(id).await?;
            show(cx, &format!("removed member {id}; stop its cofferd"), &members)
        }
        Member::Replace(args) => {
            let members = replace_member::run(&admin, &args).await?;
            let done = format!(
                "member {} has replaced member {}; stop the old member's cofferd if it still runs",
                args.new_id, args.old
            );
            show(cx, &done, &members)
        }
        Member::SetAddress { addresses } => {
            let members = admin.set_member_addresses(&addresses).await?;
            show(cx, "changed the addresses; update the endpoints of your clients", &members)
        }
        Member::Tags { id: None, .. } => standbys::show(cx, "", &admin.describe_members().await?),
        Member::Tags { id: Some(id), tags, .. } => {
            let members = admin.set_member_tags(id, &tags).await?;
            standbys::show(cx, &format!("changed the tags of member {id}\n"), &members)
        }
        Member::Drill => standbys::drill(cx).await,
        Member::SwitchOver { region, yes } => {
            confirm(&format!("move the votes and the leadership to {region}"), yes)?;
            let members = admin.switch_over(&region).await?;
            standbys::show(cx, &format!("the members in {region} vote, and one of them leads\n"), &members)
        }
        Member::FinishUpgrade => {
            let answer = admin.finish_upgrade().await?;
            let release = &answer.release_in_force;
            let text = match answer.was_held {
                true => format!("finished the upgrade: release {release} is in force"),
                false => format!("release {release} was already in force"),
            };
            cx.output.print(text, &json!({ "release_in_force": release, "was_held": answer.was_held }))?;
            Ok(())
        }
        Member::ConfirmTime { yes } => {
            let now = bson::DateTime::now().try_to_rfc3339_string().unwrap_or_default();
            confirm(&format!("confirm that it is {now}, and delete whatever has expired by then"), yes)?;
            let answer = admin.confirm_time(bson::DateTime::now().timestamp_millis()).await?;
            let text = match answer.was_in_doubt {
                true => "confirmed the time: expiry and erasures go on",
                false => "the replica set already trusts its clocks",
            };
            cx.output
                .print(text, &json!({ "time_ms": answer.time_ms, "was_in_doubt": answer.was_in_doubt }))?;
            Ok(())
        }
        Member::TransferLeader { id } => {
            let leader = admin.transfer_leader(id).await?;
            cx.output.print(format!("member {leader} is the leader"), &json!({ "leader_id": leader }))?;
            Ok(())
        }
    }
}

/// Shows the membership from the member with the most recent one.
async fn list(cx: &mut Context) -> Result<(), Failure> {
    let admin = cx.client.admin();
    let reports = admin.status_all().await;
    let answers: Vec<_> = reports
        .iter()
        .filter(|report| !is_rival(&admin, &report.endpoint))
        .filter_map(|report| report.status.as_ref().ok())
        .collect();
    let best = answers
        .iter()
        .filter(|status| !status.members.is_empty())
        .max_by_key(|status| (status.term, status.role() == coffer_client::status::RaftRole::Leader));
    let Some(best) = best else {
        let why = no_service::why(&reports);
        return Err(Failure::Unreachable(format!("no member knows the membership\n  {why}")));
    };
    let mut rows = table(&["MEMBER", "ADDRESS", "VOTES", "ROLE", "STATE"], &[0]);
    let mut json = Vec::new();
    for member in &best.members {
        let own = answers.iter().find(|status| status.member_id == member.id);
        let role = own.map_or("-", |status| role_name(status.role()));
        let state = own.map_or("unreachable", |status| state_name(status.state()));
        rows.add_row([
            member.id.to_string(),
            member.address.clone(),
            if member.voter { "yes" } else { "no" }.to_owned(),
            role.to_owned(),
            state.to_owned(),
        ]);
        json.push(json!({
            "id": member.id, "address": member.address, "voter": member.voter, "role": role, "state": state,
        }));
    }
    cx.output.print(rows, &json!({ "leader_id": best.leader_id, "term": best.term, "members": json }))?;
    Ok(())
}

fn show(cx: &mut Context, done: &str, members: &[MemberInfo]) -> Result<(), Failure> {
    let mut rows = table(&["MEMBER", "ADDRESS", "VOTES"], &[0]);
    for member in members {
        rows.add_row([
            member.id.to_string(),
            member.address.clone(),
            if member.voter { "yes" } else { "no" }.to_owned(),
        ]);
    }
    let json: Vec<Value> = members
        .iter()
        .map(|member| json!({ "id": member.id, "address": member.address, "voter": member.voter }))
        .collect();
    cx.output.print(format!("{done}\n{rows}"), &json!({ "members": json }))?;
    Ok(())
}
