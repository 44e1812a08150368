//! The backups of a cluster: their state, their keys, their settings, and restores.

use std::collections::BTreeSet;
use std::time::Duration;

use askama::Template;
use bytesize::ByteSize;
use coffer_client::backups::{
    BackupInfo, BackupPolicy, BackupStatus, BackupStore, DeletionTarget, ListBackupsResponse, ObjectLock,
    RestoreJob, Target,
};
use coffer_keyring::moment::{self, parse_moment};
use coffer_proto::check::{Check, Outcome};
use http::StatusCode;

use super::members::ClusterRow;
use super::timeline::Timeline;
use crate::actions::{Scope, backups};
use crate::console::visit::{Done, Visit};
use crate::console::widgets::{State, choices};
use crate::console::{failed, html};
use crate::fleet::checks::{backups_check, reported};
use crate::model::{Cluster, DAY, Moment, Right};
use crate::problem::{Problem, Result};
use crate::web::Response;

/// How long the page waits for the store.
const LISTING: Duration = Duration::from_secs(5);

#[derive(Template)]
#[template(path = "backups.html")]
struct BackupsPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    state: State,
    /// Encryption is on, and backups from before need no key.
    has_unencrypted: bool,
    may_delete: bool,
    status: BackupStatus,
    store: BackupStore,
    policy: BackupPolicy,
    listed: ListBackupsResponse,
    timeline: Option<Timeline>,
}

/// Keeps the banners and the ways to other pages while the members are down.
#[derive(Template)]
#[template(path = "backups_unknown.html")]
struct UnknownPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    problem: &'a Problem,
}

impl BackupsPage<'_> {
    fn time(time_ms: &i64) -> String {
        Moment::if_set(*time_ms).map_or("None".to_owned(), Moment::readable)
    }

    fn size(bytes: &u64) -> ByteSize {
        ByteSize(*bytes)
    }

    fn span(seconds: u64) -> String {
        match seconds {
            _ if seconds.is_multiple_of(DAY.unsigned_abs()) => format!("{}d", seconds / DAY.unsigned_abs()),
            _ => humantime::format_duration(Duration::from_secs(seconds)).to_string(),
        }
    }

    fn names(job: &RestoreJob) -> String {
        let (from, to) = backups::namespaces(job);
        format!("{from} as {to}")
    }

    fn key_state(backup: &BackupInfo) -> State {
        match reported(backup.key_check.as_ref()) {
            _ if backup.cmk_arn.is_empty() => State::warning("Not encrypted"),
            check if check.outcome() == Outcome::Bad => State::bad("Can't be opened"),
            check => State::good("Opens", check),
        }
    }

    fn chosen_backup(&self) -> Option<&BackupInfo> {
        self.listed.backups.iter().find(|backup| backup.id.to_string() == self.v.chosen("delete", "backup"))
    }

    fn problems(&self) -> BTreeSet<&String> {
        self.status.problems.iter().chain(&self.listed.problems).collect()
    }

    fn warnings(&self) -> BTreeSet<&String> {
        let all: BTreeSet<_> = self.status.warnings.iter().chain(&self.listed.warnings).collect();
        &all - &self.problems()
    }

    /// The keys of listed backups but that of the newest.
    fn old_keys(&self) -> Vec<(String, String)> {
        let current = self.status.newest.as_ref().map(|backup| &backup.cmk_arn);
        let keys = self.listed.backups.iter().map(|backup| &backup.cmk_arn);
        choices(keys.filter(|key| !key.is_empty() && Some(*key) != current).collect::<BTreeSet<_>>())
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    let cluster = v.cluster()?;
    match show_known(v, cluster).await {
        Err(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE => {
            Ok(failed(html(&UnknownPage { v, cluster, problem: &problem })?, &problem))
        }
        shown => shown,
    }
}

async fn show_known(v: &Visit, cluster: &Cluster) -> Result<Response> {
    let backups = backups::reader(&v.scope, &cluster.name).await?;
    let status = backups.show().await?;
    // The settings must stay reachable while the store hangs.
    let unlisted = |problem: String| ListBackupsResponse { problems: vec![problem], ..Default::default() };
    let listed = match status.store {
        Some(_) => tokio::time::timeout(LISTING, backups.list(None)).await.map_or_else(
            |_| unlisted("The store doesn't answer, so its backups are not listed.".to_owned()),
            |listed| listed.unwrap_or_else(|error| unlisted(error.to_string())),
        ),
        None => ListBackupsResponse::default(),
    };
    let store = status.store.clone().unwrap_or_default();
    let policy = status.policy.unwrap_or_default();
    let row = ClusterRow::new(v, v.scope.project()?, cluster);
    let now = Moment::now();
    let listing = Check::of(listed.problems.is_empty(), now.millis());
    html(&BackupsPage {
        v,
        cluster,
        state: row.backups_by(Some(&status), backups_check(&status, now).and(listing)),
        has_unencrypted: !status.unencrypted_chains.is_empty() && row.view.is_encrypted() == Some(true),
        may_delete: v.scope.require(Right::OwnKey).is_ok(),
        status,
        store,
        policy,
        timeline: Timeline::of(&listed, now),
        listed,
    })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let name = v.cluster()?.name.clone();
    if v.form.get("action").starts_with("delete") {
        v.confirm(&name)?;
    }
    let Visit { scope, form, .. } = v;
    let text = |field| form.get(field).trim().to_owned();
    let seconds = |field| match text(field) {
        typed if typed.is_empty() => Ok(None),
        typed => humantime::parse_duration(&typed)
            .map(|time| Some(time.as_secs()))
            .map_err(|_| Problem::invalid("Write a time as a number with a unit, such as 12h or 7d.")),
    };
    let (done, warnings) = match form.get("action") {
        "store" => {
            let lock = ObjectLock::try_from(form.required::<i32>("lock")?).map_err(Problem::invalid)?.into();
            let url = text("url");
            let endpoint = text("endpoint");
            let region = text("region");
            let store =
                BackupStore { url, endpoint, region, profile: text("profile"), role_arn: text("role"), lock };
            (
                "Every member can use the store.",
                backups::set(scope, &name, Some(store), BackupPolicy::default()).await?,
            )
        }
        "schedule" => {
            let policy = BackupPolicy {
                every_seconds: seconds("every")?,
                keep_seconds: seconds("keep")?,
                keep_weekly_seconds: seconds("weekly")?,
                keep_monthly_seconds: seconds("monthly")?,
                window_seconds: seconds("window")?,
                ..BackupPolicy::default()
            };
            ("The schedule was saved.", backups::set(scope, &name, None, policy).await?)
        }
        action @ ("pause" | "resume") => {
            let policy = BackupPolicy { paused: Some(action == "pause"), ..BackupPolicy::default() };
            let done = if action == "pause" { "Backups are paused." } else { "Backups continue." };
            (done, backups::set(scope, &name, None, policy).await?)
        }
        "take" => {
            backups::take(scope, &name, text("description"), seconds("keep")?).await?;
            ("The backup has started.", Vec::new())
        }
        "test" => backups::test(scope, &name).await.map(|()| ("The test has started.", Vec::new()))?,
        "restore" => {
            let target = match parse_moment(form.get("at")).map_err(Problem::invalid)? {
                moment::Moment::Latest => None,
                moment::Moment::Time(time_ms) => Some(Target::TimeMs(time_ms)),
                moment::Moment::Index(index) => Some(Target::LogIndex(index)),
            };
            backups::restore(scope, &name, &text("from"), &text("to"), target).await?;
            ("The restore has started.", Vec::new())
        }
        "rewrap" => {
            ("The backups were moved to the current key.", backups::rewrap(scope, &name, &text("key")).await?)
        }
        "delete" => return delete(scope, &name, DeletionTarget::BackupId(form.required("backup")?)).await,
        "delete-unencrypted" => return delete(scope, &name, DeletionTarget::Unencrypted(true)).await,
        _ => return Done::unknown(),
    };
    Ok(Done::new(done).with_lines(warnings))
}

async fn delete(scope: &mut Scope, cluster: &str, target: DeletionTarget) -> Result<Done> {
    let deleted = backups::delete(scope, cluster, target).await?;
    let done = match deleted.pending {
        true => Done::with_warning(
            "The deletion has begun, and continues by itself. The store still has the data.",
        ),
        false => Done::new(format!("Backups that were deleted: {}.", deleted.backups.len())),
    };
    Ok(done.with_lines(deleted.warnings))
}
