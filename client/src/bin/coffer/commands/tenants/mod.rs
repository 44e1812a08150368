//! `coffer tenant`.

mod data;
mod patterns;
mod places;
mod policy;
pub(super) mod receipts;
mod show;

use std::time::{SystemTime, UNIX_EPOCH};

use coffer_client::tenants::{
    ChangeTenantRequest, CreateTenantRequest, MANAGED_KEY, SetTenantKeyRequest, Tenant, TenantDetails,
    TenantLogin, Tenants, is_former,
};
use coffer_proto::message;
use serde_json::json;

use super::Context;
use crate::args::{self, TenantKey};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::table::{counted, span};

/// Runs it.
pub async fn run(cx: &mut Context, args: args::Tenant) -> Result<(), Failure> {
    let tenants = cx.client.tenants();
    let suspend = |name, is_suspended| {
        tenants.change(message!(ChangeTenantRequest { name, is_suspended: Some(is_suspended) }))
    };
    let details = match args {
        args::Tenant::Create { name, databases, key, managed, conversion } => {
            let (key, login) = if managed { (MANAGED_KEY.to_owned(), None) } else { split(key)? };
            if !patterns::approve(cx, &[], &databases, &conversion).await? {
                return Ok(());
            }
            with_details(&tenants, tenants.create(CreateTenantRequest { name, key, databases, login }).await?)
                .await
        }
        args::Tenant::Set { name, databases, quota, link_replaces_key, conversion } => {
            if !databases.is_empty() {
                let present = find(&tenants, &name).await?.tenant.unwrap_or_default().database_patterns;
                if !patterns::approve(cx, &present, &databases, &conversion).await? {
                    return Ok(());
                }
            }
            tenants
                .change(message!(ChangeTenantRequest {
                    name,
                    database_patterns: databases,
                    quota_bytes: quota,
                    link_replaces_key
                }))
                .await?
        }
        args::Tenant::Suspend { name } => suspend(name, true).await?,
        args::Tenant::Resume { name } => suspend(name, false).await?,
        args::Tenant::SetKey { name, key } => {
            let (key, login) = split(key)?;
            // The leader would take it for a rotation.
            if key.is_empty() {
                return Err(Failure::Usage("name the new key with --key".to_owned()));
            }
            with_details(
                &tenants,
                tenants.set_key(SetTenantKeyRequest { name, key, login, ..Default::default() }).await?,
            )
            .await
        }
        args::Tenant::Rotate { name } => {
            with_details(&tenants, tenants.set_key(SetTenantKeyRequest { name, ..Default::default() }).await?)
                .await
        }
        args::Tenant::Show { name, removed } => {
            let details = find(&tenants, &name).await?;
            if !removed && details.erasure.is_none() && is_former(&details, now_ms()) {
                return Err(Failure::Refused(format!(
                    "there is no such tenant any more: `coffer tenant show {name} --removed` shows what is left of it"
                )));
            }
            details
        }
        args::Tenant::Erase { name, after, yes } => {
            let when = after.map_or_else(
                || "after its waiting time".to_owned(),
                |seconds| format!("{} after the first order", span(seconds)),
            );
            confirm(
                &format!(
                    "refuse all requests of the tenant {name} now, and destroy its data and its backups {when}"
                ),
                yes,
            )?;
            tenants.erase(&name, after).await?
        }
        args::Tenant::CancelErasure { name } => tenants.cancel_erasure(&name).await?,
        args::Tenant::Release { name, yes } => {
            confirm(
                &format!(
                    "free the names of the tenant {name} and drop its users, so that it can no longer be restored"
                ),
                yes,
            )?;
            tenants.release(&name).await?
        }
        args::Tenant::List { removed } => return show::list(cx, &all(&tenants, removed).await?),
        args::Tenant::Usage => return show::usage(cx, &all(&tenants, false).await?),
        args::Tenant::Rule { rule: given, off } => return rule(cx, given, off).await,
        args::Tenant::Policy(args) => return policy::print(cx, args).await,
        args::Tenant::Test { name } => return test(cx, &name).await,
        args::Tenant::Restore(restore) => return data::restore(cx, restore).await,
        args::Tenant::Export { name, file } => return data::export(cx, &name, &file).await,
        args::Tenant::Receipt { name } => return receipts::print(cx, &name).await,
        args::Tenant::Places { name } => return places::list(cx, name.as_deref()).await,
        args::Tenant::Attest { places, by, statement, yes } => {
            return places::attest(cx, &places, &by, &statement, yes).await;
        }
        args::Tenant::ReceiptKey => return receipts::print_key(cx).await,
        args::Tenant::VerifyReceipt { file, public_key } => {
            return receipts::verify(&mut cx.output, &file, &public_key);
        }
        args::Tenant::Remove { name, drop_databases, yes } => {
            return remove(cx, &name, drop_databases, yes).await;
        }
    };
    show::one(cx, &details)
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as i64)
}

async fn all(tenants: &Tenants, with_former: bool) -> Result<Vec<TenantDetails>, Failure> {
    let mut all = tenants.describe("").await?.tenants;
    all.retain(|details| with_former || !is_former(details, now_ms()));
    Ok(all)
}

async fn find(tenants: &Tenants, name: &str) -> Result<TenantDetails, Failure> {
    let is_named =
        |details: &TenantDetails| details.tenant.as_ref().is_some_and(|tenant| tenant.name == name);
    let found = tenants.describe(name).await?.tenants.into_iter().find(is_named);
    found.ok_or_else(|| Failure::Usage("name a tenant: `coffer tenant list` shows them".to_owned()))
}

/// The result of a change, with the details that can be had. Lacking them is no failure of the change.
async fn with_details(tenants: &Tenants, tenant: Tenant) -> TenantDetails {
    let mut details = find(tenants, &tenant.name).await.unwrap_or_default();
    details.tenant = Some(tenant);
    details
}

async fn rule(cx: &mut Context, given: Option<String>, off: bool) -> Result<(), Failure> {
    let tenants = cx.client.tenants();
    let rule = match given {
        // Such as a variable that is not set.
        Some(rule) if rule.trim().is_empty() => {
            return Err(Failure::Usage("the rule is empty: to end it, use --off".to_owned()));
        }
        Some(rule) => tenants.set_rule(&rule).await?,
        None if off => tenants.set_rule("").await?,
        None => tenants.policy().await?.rule,
    };
    let text = match rule.as_str() {
        "" => "no rule: a write creates no tenant".to_owned(),
        rule => format!("the first write to a database named {rule} creates its tenant, under a managed key"),
    };
    Ok(cx.output.print(text, &json!({ "rule": (!rule.is_empty()).then_some(rule) }))?)
}

fn split(key: TenantKey) -> Result<(String, Option<TenantLogin>), Failure> {
    // Such as a variable that is not set. The leader would take it for none.
    if key.key.as_deref() == Some("") {
        return Err(Failure::Usage("--key is empty".to_owned()));
    }
    let login = TenantLogin {
        aws_role_arn: key.role_arn.unwrap_or_default(),
        vault_role: key.vault_role.unwrap_or_default(),
        vault_login_mount: key.vault_login_mount.unwrap_or_default(),
        google_service_account: key.google_service_account.unwrap_or_default(),
        azure_tenant_id: key.azure_tenant_id.unwrap_or_default(),
    };
    Ok((key.key.unwrap_or_default(), Some(login)))
}

async fn test(cx: &mut Context, name: &str) -> Result<(), Failure> {
    let members = cx.client.tenants().test_key(name).await?;
    let result =
        |problem: &str| if problem.is_empty() { "can use the key".to_owned() } else { problem.to_owned() };
    let lines: Vec<_> =
        members.iter().map(|one| format!("member {}: {}", one.member_id, result(&one.problem))).collect();
    let results: Vec<_> =
        members.iter().map(|one| json!({ "id": one.member_id, "problem": one.problem })).collect();
    cx.output.print(lines.join("\n"), &json!({ "members": results }))?;
    match members.iter().all(|one| one.problem.is_empty()) {
        true => Ok(()),
        false => Err(Failure::Refused(format!("the key of {name} has not passed the test on every member"))),
    }
}

async fn remove(cx: &mut Context, name: &str, drop_databases: bool, yes: bool) -> Result<(), Failure> {
    let what = if drop_databases { " with all its databases" } else { "" };
    confirm(&format!("remove the tenant {name}{what}"), yes)?;
    let removed = cx.client.tenants().remove(name, drop_databases).await?;
    let mut text = format!(
        "removed the tenant {name} and {}",
        counted(removed.dropped_databases.len() as u64, "database")
    );
    let until = show::moment(removed.refused_until_ms);
    text.extend(
        until
            .iter()
            .map(|until| format!("; its names are refused until {until}, so that no driver repeats a write")),
    );
    // Lacking the details is no failure of the removal.
    let details = find(&cx.client.tenants(), name).await.unwrap_or_default();
    if !removed.dropped_databases.is_empty() {
        text = format!("{text}\n{}", show::way_back(&details, name));
    }
    let json = json!({
        "removed": name, "dropped_databases": removed.dropped_databases, "refused_until": until,
        "restorable_until": show::moment(details.restorable_until_ms),
    });
    Ok(cx.output.print(text, &json)?)
}
