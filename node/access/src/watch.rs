//! The background work of access control: certificates, alerts, and the counts of the access log.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use coffer_keys::alerts::AlertKind;
use coffer_replica::jobs::{Job, Next, Step};
use coffer_tls::MemberTls;
use futures::Stream;

use crate::access::Access;
use crate::settings::TlsMode;

/// How often the files are read.
const INTERVAL: Duration = Duration::from_secs(20);

const DAY: Duration = Duration::from_secs(24 * 3600);

/// From when on the end of a certificate is an alert.
const EXPIRY_DAYS: u32 = 30;

/// How long a new project owner is an alert.
const OWNER_DAYS: u32 = 7;

/// Starts the jobs of access control, which run until the member drains. Each item of `reloads` has the files read at once.
pub fn watch(access: &Arc<Access>, reloads: impl Stream<Item = ()> + Send + 'static) {
    warn_if_unprotected(access);
    let jobs = access.member.runner().process();
    jobs.start(Job::new("owner_alerts").wake_on_records(&access.member), access.clone(), |access| {
        Box::pin(async {
            alert_owners(access);
            Ok(Next::After(INTERVAL))
        })
    });
    jobs.start(Job::new("access_log"), Counts(access.clone()), |counts| {
        Box::pin(async {
            counts.0.journal.flush(false);
            Ok(Next::After(INTERVAL))
        })
    });
    jobs.start(Job::new("certificates").wake_on_items(reloads), access.clone(), |access| {
        Box::pin(reload(access))
    });
}

/// The state of the job that writes the counts of logins and refusals to the access log. Writes the last counts when it is dropped.
struct Counts(Arc<Access>);

impl Drop for Counts {
    fn drop(&mut self) {
        self.0.journal.flush(true);
    }
}

async fn reload(access: &Arc<Access>) -> Step {
    let Some(tls) = access.settings.tls.clone() else { return Ok(Next::Finished) };
    let access = access.clone();
    tokio::task::spawn_blocking(move || check_certificates(&access, &tls)).await?;
    Ok(Next::After(INTERVAL))
}

fn warn_if_unprotected(access: &Access) {
    let missing = match (access.settings.tls_mode, access.is_enforced()) {
        (TlsMode::Require, true) => return,
        (TlsMode::Require, false) => "no login is",
        _ => "neither TLS nor a login is",
    };
    let text = format!("{missing} required: anyone who reaches the port can read and change everything");
    access.member.warn(format!("{text} (see {})", AlertKind::Unprotected.help().hint()));
    access.keys.alerts.raise(AlertKind::Unprotected, "", text);
}

/// Blocks.
fn check_certificates(access: &Access, tls: &MemberTls) {
    let alerts = &access.keys.alerts;
    let before = tls.ends();
    let refused = tls.reload().err().map(|error| format!("{error}; the earlier files stay in use"));
    alerts.set(AlertKind::CertificateRefused, "", refused);
    for (place, (path, end)) in tls.ends().into_iter().enumerate() {
        let file = path.display();
        let date = humantime::format_rfc3339_seconds(end);
        if before.get(&path) != Some(&end) {
            tracing::info!(%file, valid_until = %date, "using a new certificate");
        }
        let is_near = end < SystemTime::now() + DAY * EXPIRY_DAYS;
        let text = is_near.then(|| format!("a certificate in {file} is valid only until {date}"));
        alerts.set(AlertKind::CertificateExpiring, &place.to_string(), text);
    }
    close_refused(access, tls);
}

/// Closes the connections, in both directions, that would not be admitted now.
fn close_refused(access: &Access, tls: &MemberTls) {
    let open = access.remotes.open();
    let mut verdicts = HashMap::new();
    for remote in &open {
        let Some(shown) = remote.certificate() else { continue };
        if !*verdicts.entry(shown).or_insert_with(|| tls.still_accepts(shown)) {
            access.handshake_failed(remote, &format_args!("`{}` has expired or was revoked", shown.subject));
            remote.dismiss();
        } else if remote.has_data.load(Ordering::Acquire) && access.member.trust().admits(shown).is_err() {
            tracing::info!(
                subject = shown.subject,
                "closing a peer's connection, which lacks its current key"
            );
            remote.dismiss();
        }
    }
    for (subject, reason) in tls.recheck_outgoing() {
        tracing::info!(subject, reason, "closed a connection to a peer");
    }
}

/// Every member raises these, so that none has to stay up for the other owners to see them.
fn alert_owners(access: &Access) {
    let Ok(users) = access.users() else { return };
    let oldest = access.keys.member.now_ms() - (DAY * OWNER_DAYS).as_millis() as i64;
    let mut subjects = Vec::new();
    for grant in users.shared.owner_grants.iter().filter(|grant| grant.time_ms > oldest) {
        let subject = grant.time_ms.to_string();
        access.keys.alerts.raise(AlertKind::OwnerGranted, &subject, &grant.text);
        subjects.push(subject);
    }
    access
        .keys
        .alerts
        .retain(AlertKind::OwnerGranted, &subjects.iter().map(String::as_str).collect::<Vec<_>>());
}
