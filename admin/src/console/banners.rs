//! What every page says above its own content. Only the most urgent is shown at first.

use super::revocation::Revocation;
use super::visit::Visit;
use crate::alerts::Condition;
use crate::fleet::is_same_key;
use crate::model::{Project, listed};
use crate::problem::Problem;

pub enum Banner {
    /// With whether it has also made the console read-only.
    Revoked(Box<Revocation>, bool),
    ReadOnly(Problem),
    /// A project, and its new home Region that is not in the records yet.
    PendingRegion(String, String),
    /// The keys that don't decrypt the backups that need them.
    UnusableKeys(Vec<String>),
    /// Who still needs a replaced key.
    OldKeys(Vec<String>),
}

impl Visit {
    /// The most urgent first.
    pub fn banners(&self) -> Vec<Banner> {
        let app = &self.scope.app;
        let mut banners = Vec::new();
        let mut read_only = app.records.available().err();
        // Whoever revokes a key is told to disable the former ones too, and must not be warned against that.
        let mut unrevoked = Vec::new();
        for project in self.projects() {
            let before = banners.len();
            for revocation in project.clusters.values().filter_map(|one| Revocation::of(app, project, one)) {
                banners.push(Banner::Revoked(revocation.into(), read_only.take().is_some()));
            }
            unrevoked.extend((banners.len() == before).then_some(project));
        }
        banners.extend(read_only.map(Banner::ReadOnly));
        for project in self.projects() {
            let pending = app.pending.key_of(project);
            banners.extend(
                pending.map(|key| Banner::PendingRegion(project.name.clone(), key.home().to_owned())),
            );
        }
        let unusable = self.unusable_keys(&unrevoked);
        banners.extend((!unusable.is_empty()).then_some(Banner::UnusableKeys(unusable)));
        let old: Vec<_> = unrevoked.iter().flat_map(|project| self.old_keys_of(project)).collect();
        banners.extend((!old.is_empty()).then_some(Banner::OldKeys(old)));
        banners
    }

    /// Those that banners are about: this project, or all that the person sees.
    fn projects(&self) -> impl Iterator<Item = &Project> {
        let is_admitted = crate::actions::sign_in::duty(&self.scope).is_none();
        self.scope
            .visible_projects()
            .filter(move |_| is_admitted)
            .filter(|project| self.scope.project_id.is_none_or(|id| id == project.id))
    }

    /// The keys that don't decrypt the backups that need them.
    fn unusable_keys(&self, projects: &[&Project]) -> Vec<String> {
        let mut lines = Vec::new();
        for project in projects {
            self.scope.app.books.with(project.id, |book| {
                let open = book.open().filter(|alert| alert.condition.kind == Condition::BACKUP_KEY_UNUSABLE);
                lines.extend(open.map(|alert| {
                    format!("{} / {}: {}", project.name, alert.cluster_name(), alert.condition.text)
                }));
            });
        }
        lines
    }

    fn old_keys_of(&self, project: &Project) -> Vec<String> {
        let mut lines = Vec::new();
        for (cluster, view) in self.scope.views(project) {
            let name = || format!("{} / {}", project.name, cluster.name);
            let needed = view.old_keys(project, cluster);
            let open = |kind: &str| -> Vec<Condition> {
                let books = &self.scope.app.books;
                books.with(project.id, |book| {
                    book.open_of(cluster.id, kind).map(|one| one.condition.clone()).collect()
                })
            };
            // For these, the warning comes too late: they have their own banner.
            let mut named = needed.clone();
            for unusable in open(Condition::BACKUP_KEY_UNUSABLE) {
                named.entry(unusable.subject).or_default();
            }
            if view.details.is_none() && needed.is_empty() {
                // No leader has answered since the start, so only the alerts remember.
                let mut alerts = open("old_cmk_needed");
                alerts.retain(|alert| !named.keys().any(|key| is_same_key(key, &alert.subject)));
                lines.extend(alerts.iter().map(|alert| format!("{}: {}", name(), alert.text)));
            }
            lines.extend(view.old_key_notices(&named).map(|notice| format!("{}: {notice}", name())));
            for (key, members) in needed {
                let (noun, verb) = if members.len() == 1 { ("member", "needs") } else { ("members", "need") };
                lines.push(format!("{}: {noun} {} {verb} {key}", name(), listed(members)));
            }
        }
        lines
    }
}
