//! What runs without a request: watching clusters, bringing settings to them, recording activity, and sending news.

mod activity_copy;
mod audit_logs;
mod courier;
mod export;
mod follow;
mod outage;
mod role_holders;
mod tenant_keys;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

pub use audit_logs::verification;
pub use follow::{Place, follow};
pub use outage::store_pending;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::activity::key_states;
use crate::activity::witness::Witness;
use crate::alerts::{Alert, Observation, Recipient};
use crate::app::App;
use crate::fleet::Link;
use crate::model::{Author, Event, Fact, Held, Id, Moment, Organization, Project, Topic};

/// A denial is on a page within 5 s: this, the time of a call, and the page's own period.
const PERIOD: Duration = Duration::from_secs(1);

/// Beyond 333 clusters, the period grows by this for each, which limits status calls to about 1,000 a second.
const PERIOD_PER_CLUSTER: Duration = Duration::from_millis(3);

/// Each try of a key makes every member call KMS.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

/// Runs until `stop`, and then until the notices that are being sent are recorded.
pub async fn run(app: Arc<App>, stop: CancellationToken) {
    let refresh = async {
        loop {
            sleep(PERIOD).await;
            // It logs and remembers its failures.
            drop(app.records.refresh().await);
            outage::store_all(&app).await;
        }
    };
    let record = async {
        loop {
            app.activity.flush().await;
            sleep(PERIOD / 2).await;
        }
    };
    let copy = async {
        let mut copy = activity_copy::ActivityCopy::default();
        loop {
            let has_more = copy
                .step(&app)
                .await
                .inspect_err(|problem| tracing::debug!(%problem, problem.cause, "can't copy the activity"));
            if has_more != Ok(true) {
                sleep(PERIOD).await;
            }
        }
    };
    let export = futures::future::join_all(app.siems.iter().map(|siem| export::run(&app, siem)));
    tokio::join!(
        stop.run_until_cancelled(futures::future::join4(refresh, record, copy, export)),
        supervise(&app, &stop),
        courier::run(&app, &stop)
    );
}

/// Keeps a task for each cluster, and the alerts of each project current.
async fn supervise(app: &Arc<App>, stop: &CancellationToken) {
    let mut watchers: HashMap<Id, AbortOnDropHandle<()>> = HashMap::new();
    while !stop.is_cancelled() {
        let mut before = std::mem::take(&mut watchers);
        let organizations = app.records.all();
        let mut projects = HashSet::new();
        let all = || {
            organizations.iter().flat_map(|organization| {
                organization.projects.values().map(move |project| (organization, project))
            })
        };
        for (organization, project) in all() {
            projects.insert(project.id);
            for cluster in project.clusters.values() {
                let place = Place { organization: organization.id, project: project.id, cluster: cluster.id };
                let start = || {
                    AbortOnDropHandle::new(tokio::spawn(watch(app.clone(), place, app.fleet.link(cluster))))
                };
                watchers.insert(
                    cluster.id,
                    before.remove(&cluster.id).filter(|task| !task.is_finished()).unwrap_or_else(start),
                );
            }
        }
        before.into_keys().for_each(|released| app.fleet.forget(released));
        if app.records.available().is_ok() {
            app.books.retain(|project| projects.contains(project));
        }
        for (organization, project) in all().collect::<Vec<_>>() {
            raise_alerts(app, organization, project);
            app.books.save(project.id).await;
            tokio::task::yield_now().await;
        }
        stop.run_until_cancelled(sleep(PERIOD / 2)).await;
    }
}

fn raise_alerts(app: &App, organization: &Organization, project: &Project) {
    let now = Moment::now();
    let clusters = project
        .clusters
        .values()
        .map(|cluster| Observation::of_cluster(project, cluster, &app.fleet.view(cluster), now));
    let mut own = Observation::of_project(project, now);
    own.conditions.extend(app.siems.iter().filter_map(|siem| siem.lagging(now)));
    let seen = clusters.chain([own]).collect();
    let recipients = |alert: &Alert| {
        let mut all = alert.recipients(organization, project);
        all.retain(|to| app.mailer.is_some() || !matches!(to, Recipient::Email(_)));
        all
    };
    let delay_secs = app.config.notices.patience.0.as_secs().try_into().unwrap_or(i64::MAX);
    let (keys, states) = app.books.with(project.id, |book| {
        book.update(seen, now, delay_secs, recipients);
        let holdings = project
            .clusters
            .values()
            .filter_map(|cluster| Some(book.inventory(cluster.id)?.holdings(&cluster.name)));
        (holdings.flatten().collect(), key_states::of(project, book))
    });
    app.activity.track(organization.id, Some(project.id), Held::Keys, keys);
    app.activity.track(organization.id, Some(project.id), Held::KeyStates, states);
}

/// Separate loops, so that a slow leader never delays the news of a denial.
async fn watch(app: Arc<App>, place: Place, link: Arc<Link>) {
    let spread = || PERIOD_PER_CLUSTER * app.fleet.count() as u32;
    sleep(spread().mul_f64(rand::random())).await;
    let status = async {
        let denied = place
            .find(app.records.get(place.organization).as_deref())
            .map(|(project, cluster)| app.denied_members(project, cluster));
        let mut witness = Witness::new(denied.unwrap_or_default());
        loop {
            let pause = sleep(spread().max(PERIOD));
            link.read_status().await;
            witness.look(&link.view()).into_iter().for_each(|seen| record_revocation(&app, place, seen));
            pause.await;
        }
    };
    let audit = async {
        let mut reader = audit_logs::AuditReader::new(&app, place, &link);
        loop {
            sleep(if reader.step().await { PERIOD } else { RETRY_PERIOD }).await;
        }
    };
    let roles = async {
        let mut reader = role_holders::RoleReader::default();
        loop {
            sleep(if reader.step(&app, place, &link).await { PERIOD } else { RETRY_PERIOD }).await;
        }
    };
    let tenants = async {
        let mut reader = tenant_keys::TenantKeyReader::default();
        loop {
            sleep(reader.step(&app, place, &link).await.max(PERIOD)).await;
        }
    };
    let details = async {
        let mut next_try = tokio::time::Instant::now();
        loop {
            sleep(PERIOD).await;
            if let Err(problem) = follow::confirm(&app, place, &link).await {
                tracing::debug!(cluster = %place.cluster, %problem, "can't confirm the key");
            }
            if link.are_details_due().await
                && let Err(problem) = link.read_details().await
            {
                tracing::debug!(cluster = %place.cluster, %problem, "can't read the settings");
            }
            let is_due = next_try <= tokio::time::Instant::now() && app.records.available().is_ok();
            if is_due && follow(&app, place).await.is_err() {
                next_try = tokio::time::Instant::now() + RETRY_PERIOD;
            }
        }
    };
    let sealed = async {
        loop {
            let has_called = outage::redirect(&app, place, &link).await.unwrap_or(true);
            sleep(if has_called { RETRY_PERIOD } else { PERIOD }).await;
        }
    };
    tokio::join!(status, details, sealed, audit, roles, tenants);
}

fn record_revocation(app: &App, place: Place, (member, fact, text): (u64, Fact, String)) {
    let kind = match fact {
        Fact::Denied => "KEY_DENIED",
        Fact::Stopped => "MEMBER_STOPPED",
        _ => "KEY_ACCESSIBLE",
    };
    let event = Event::new(&Author::console(), Some(place.project), kind, text).about(Topic::Revocations);
    if let Some(source) = place.source(app, member) {
        app.activity.record(place.organization, event.on(source, Some(fact)));
    }
}
