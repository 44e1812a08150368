//! Second factors, and identities at the provider of OpenID Connect. Checking them needs no records.

use std::time::Instant;

use http::StatusCode;

use super::Scope;
use super::accounts::edit;
use crate::login::totp;
use crate::model::{Account, Login, Moment, Organization, Right, Secret};
use crate::problem::{Problem, Result};

const CHANGED: &str = "USER_ROLES_CHANGED_AUDIT";

/// What a person must do before anything else.
pub fn duty(scope: &Scope) -> Option<&'static str> {
    // In an outage it can't be set, and the page for outages matters more.
    if scope.account.password().is_none() && scope.account.is_owner() && scope.app.records.available().is_ok()
    {
        return Some("Set a password first. Owners need one for when the sign-in provider is down.");
    }
    let lacks_factor = scope.organization.requires_second_factor && scope.account.second_factor.is_none();
    lacks_factor.then_some("Your organization requires a second factor. Set one up to continue.")
}

/// Passes for a person who has none.
pub async fn check_password(scope: &Scope, typed: &str) -> Result<()> {
    let Some(hash) = scope.account.password() else { return Ok(()) };
    scope.app.passwords.check(scope.address, &scope.account.name, Some(hash), typed).await
}

/// Uses up a code of the app or a recovery code, and says which it was.
pub async fn check_code(scope: &mut Scope, typed: &str) -> Result<&'static str> {
    let app = scope.app.clone();
    let id = scope.account.id;
    let hash = totp::recovery_hash(typed);
    let factor =
        scope.account.second_factor.clone().ok_or_else(|| Problem::invalid("You have no second factor."))?;
    // They can't be guessed, so they also work while somebody else guesses.
    if factor.recovery_codes.contains(&hash) && app.used_codes.spend_recovery_code(id, &factor, &hash).await {
        let remove = |account: &mut Account| {
            account.second_factor.iter_mut().for_each(|factor| _ = factor.recovery_codes.remove(&hash));
            Ok((CHANGED, "Used a recovery code".to_owned()))
        };
        // In an outage, the local disk alone remembers it.
        drop(edit(scope, Right::OwnLogin, id, remove).await);
        return Ok("a recovery code");
    }
    app.passwords.codes.take(id, Instant::now()).map_err(|seconds| {
        let detail = format!(
            "Too many wrong codes. Use a recovery code, or try again in {} min.",
            seconds.div_ceil(60)
        );
        Problem::new(StatusCode::TOO_MANY_REQUESTS, "RATE_LIMITED", detail)
    })?;
    let step = totp::step(&factor.secret, typed, Moment::now()).ok_or_else(wrong_code)?;
    app.passwords.codes.give_back(id);
    match app.used_codes.spend_step(id, &factor, step).await {
        true => Ok("an authenticator app"),
        false => Err(Problem::unauthorized("This code was already used. Wait for the next one.")),
    }
}

/// Returns the recovery codes.
pub async fn enroll(scope: &mut Scope, secret: &Secret, typed: &str) -> Result<Vec<String>> {
    let step = totp::step(secret, typed, Moment::now()).ok_or_else(wrong_code)?;
    let (factor, codes) = totp::new_factor(secret.clone());
    let set = |account: &mut Account| match account.second_factor.replace(factor.clone()) {
        Some(_) => Err(Problem::invalid("You already have a second factor. Remove it first.")),
        None => Ok((CHANGED, "Set up a second factor".to_owned())),
    };
    edit(scope, Right::OwnLogin, scope.account.id, set).await?;
    scope.app.used_codes.spend_step(scope.account.id, &factor, step).await;
    Ok(codes)
}

pub async fn remove_factor(scope: &mut Scope, typed: &str) -> Result<()> {
    scope.may_change(Right::OwnLogin)?;
    check_code(scope, typed).await?;
    let remove = |account: &mut Account| {
        account.second_factor = None;
        Ok((CHANGED, "Removed the second factor".to_owned()))
    };
    edit(scope, Right::OwnLogin, scope.account.id, remove).await
}

pub async fn require_factor(scope: &mut Scope, is_required: bool) -> Result<()> {
    let set = |organization: &mut Organization| {
        organization.requires_second_factor = is_required;
        Ok(match is_required {
            true => ("ORG_TWO_FACTOR_AUTH_REQUIRED", "Required a second factor of all people".to_owned()),
            false => ("ORG_TWO_FACTOR_AUTH_OPTIONAL", "Made the second factor optional".to_owned()),
        })
    };
    scope.change(Right::ManageOrganization, set).await
}

/// Checks that the subject that the provider has named is the person's, or can be linked. It changes nothing.
pub fn recognize(scope: &Scope, identity: &(String, String)) -> Result<()> {
    if is_linked(&scope.account, identity)? { Ok(()) } else { scope.may_change(Right::OwnLogin) }
}

/// Binds a person who has shown all factors to that subject.
pub async fn link(scope: &mut Scope, identity: &(String, String)) -> Result<()> {
    if is_linked(scope.current_account(), identity)? {
        return Ok(());
    }
    let bind = |account: &mut Account| {
        is_linked(account, identity)?;
        // Whoever has the link could set this person's password.
        if let Login::Person { invitation, .. } = &mut account.login {
            *invitation = None;
        }
        account.provider_identity = Some(identity.clone());
        Ok(("JOINED_ORG", format!("Linked the account to {}", identity.0)))
    };
    edit(scope, Right::OwnLogin, scope.account.id, bind).await
}

/// Fails if the account is linked to another subject of that provider.
fn is_linked(account: &Account, identity: &(String, String)) -> Result<bool> {
    match account.provider_identity.as_ref().filter(|(issuer, _)| *issuer == identity.0) {
        Some(known) if known != identity => Err(Problem::unauthorized(
            "This address belonged to another account of the provider. Ask an owner to reset your sign-in.",
        )),
        known => Ok(known.is_some()),
    }
}

fn wrong_code() -> Problem {
    Problem::unauthorized("The code is wrong. Check the clock of your device, and try again.")
}
