//! The page for Prometheus. It has the projects that its caller may see, and works while the records are unavailable.

use std::collections::BTreeMap;
use std::fmt::Write;

use coffer_client::status::MemberState;
use coffer_proto::check::{Check, Outcome};

use crate::actions::Scope;
use crate::model::Moment;

/// All are gauges. `docs/monitoring.md` lists them.
const METRICS: [(&str, &str); 12] = [
    ("build_info", "Always 1; the version is a label"),
    ("records_available", "1 if changes can be stored"),
    ("activity_writable", "1 if the activity can be written to the local disk"),
    ("notices_waiting", "Notices that are not delivered yet"),
    ("siem_waiting", "Events that a SIEM has not confirmed"),
    ("siem_lag_seconds", "How long the oldest of them has waited"),
    ("alerts", "Open alerts"),
    ("members", "Members of a cluster"),
    ("members_serving", "Members that serve"),
    ("members_denied", "Members that were denied the key when they last answered"),
    ("check", "1 for the state of a check of a cluster, 0 for the others: good, bad or unknown"),
    ("check_timestamp_seconds", "When it was checked, in seconds since 1970; 0 if it was not"),
];

/// Values by metric and labels.
#[derive(Default)]
struct Samples(BTreeMap<&'static str, BTreeMap<String, usize>>);

impl Samples {
    fn add(&mut self, name: &'static str, labels: &[(&str, &str)], value: usize) {
        let escaped = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let labels: Vec<_> =
            labels.iter().map(|(name, text)| format!("{name}=\"{}\"", escaped(text))).collect();
        *self.0.entry(name).or_default().entry(labels.join(",")).or_default() += value;
    }

    fn add_check(&mut self, labels: &[(&str, &str)], check: Check) {
        for state in Outcome::ALL {
            self.add(
                "check",
                &[labels, &[("state", state.name())]].concat(),
                (check.outcome() == state).into(),
            );
        }
        let seconds = check.checked_ms().unwrap_or(0) / 1000;
        self.add("check_timestamp_seconds", labels, seconds.try_into().unwrap_or(0));
    }
}

pub fn page(scope: &Scope) -> String {
    let app = &scope.app;
    let mut samples = Samples::default();
    let mut page = String::new();
    samples.add("build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
    samples.add("records_available", &[], app.records.available().is_ok().into());
    samples.add("activity_writable", &[], (!app.activity.is_failing()).into());
    for siem in &app.siems {
        let progress = siem.progress.lock().clone();
        let labels = [("siem", siem.name.as_str())];
        samples.add("siem_waiting", &labels, progress.waiting.try_into().unwrap_or(usize::MAX));
        samples.add("siem_lag_seconds", &labels, progress.lag_seconds(Moment::now()).try_into().unwrap_or(0));
    }
    for project in scope.visible_projects() {
        let own = ("project", project.name.as_str());
        app.books.with(project.id, |book| {
            samples.add("notices_waiting", &[own], book.outbox.len());
            for alert in book.open() {
                let severity = if alert.condition.critical { "critical" } else { "warning" };
                samples.add(
                    "alerts",
                    &[
                        own,
                        ("cluster", alert.cluster_name()),
                        ("kind", &alert.condition.kind),
                        ("severity", severity),
                    ],
                    1,
                );
            }
        });
        for (cluster, view) in scope.views(project) {
            let labels = [own, ("cluster", &cluster.name)];
            samples.add("members", &labels, view.members.len());
            samples.add(
                "members_serving",
                &labels,
                view.members.iter().filter(|member| member.is(MemberState::Serving)).count(),
            );
            samples.add("members_denied", &labels, app.denied_members(project, cluster).len());
            for (name, check) in
                [("key", view.key_check()), ("backups", view.backups_check()), ("reporting", view.heard())]
            {
                samples.add_check(&[own, labels[1], ("check", name)], check);
            }
        }
    }
    for (name, help) in METRICS {
        let _ = writeln!(page, "# HELP coffer_admin_{name} {help}\n# TYPE coffer_admin_{name} gauge");
        for (labels, value) in samples.0.remove(name).unwrap_or_default() {
            let _ = writeln!(page, "coffer_admin_{name}{{{labels}}} {value}");
        }
    }
    page
}
