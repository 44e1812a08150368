//! The pages of signed-in people. Each file has `show` and `act` for its templates.

mod access;
mod activity;
mod advanced;
mod alerts;
mod backups;
mod clusters;
mod database_users;
mod help;
mod hierarchy;
mod keys;
mod members;
mod profile;
mod projects;
mod queries;
mod report;
mod timeline;

use super::visit::{Done, Visit};
use crate::problem::Result;
use crate::web::Response;

#[derive(Clone, Copy, Debug)]
pub enum Page {
    Projects,
    Settings,
    Clusters,
    Cluster,
    Review,
    Backups,
    Queries,
    DatabaseUsers,
    Report,
    ReportFile,
    Advanced,
    Role,
    Keys,
    Alerts,
    Alert,
    Activity,
    ActivityCsv,
    Access,
    Account,
    Profile,
    Help,
}

pub const ROUTES: &[(&str, Page)] = &[
    ("/", Page::Projects),
    ("/activity", Page::Activity),
    ("/activity.csv", Page::ActivityCsv),
    ("/access", Page::Access),
    ("/access/{account}", Page::Account),
    ("/profile", Page::Profile),
    ("/help/{code}", Page::Help),
    ("/projects/{project}", Page::Clusters),
    ("/projects/{project}/clusters/{cluster}", Page::Cluster),
    ("/projects/{project}/clusters/{cluster}/encryption", Page::Review),
    ("/projects/{project}/clusters/{cluster}/backups", Page::Backups),
    ("/projects/{project}/clusters/{cluster}/queries", Page::Queries),
    ("/projects/{project}/clusters/{cluster}/users", Page::DatabaseUsers),
    ("/projects/{project}/report", Page::Report),
    ("/projects/{project}/report.html", Page::ReportFile),
    ("/projects/{project}/advanced", Page::Advanced),
    ("/projects/{project}/roles/{role}", Page::Role),
    ("/projects/{project}/keys", Page::Keys),
    ("/projects/{project}/alerts", Page::Alerts),
    ("/projects/{project}/alerts/{alert}", Page::Alert),
    ("/projects/{project}/activity", Page::Activity),
    ("/projects/{project}/activity.csv", Page::ActivityCsv),
    ("/projects/{project}/access", Page::Access),
    ("/projects/{project}/access/{account}", Page::Account),
    ("/projects/{project}/settings", Page::Settings),
];

impl Page {
    pub fn tab(self) -> &'static str {
        match self {
            Self::Projects => "Projects",
            Self::Settings => "Settings",
            Self::Clusters
            | Self::Cluster
            | Self::Review
            | Self::Backups
            | Self::Queries
            | Self::DatabaseUsers => "Clusters",
            Self::Report | Self::ReportFile => "Report",
            Self::Advanced | Self::Role => "Advanced",
            Self::Keys => "Keys",
            Self::Alerts | Self::Alert => "Alerts",
            Self::Activity | Self::ActivityCsv => "Activity",
            Self::Access | Self::Account => "Access",
            Self::Profile | Self::Help => "",
        }
    }

    /// Seconds between a page's refreshes. Those without states only have their banners to refresh, and that of backups lists a store.
    pub fn refresh_seconds(self) -> u32 {
        if matches!(
            self,
            Self::Projects | Self::Clusters | Self::Cluster | Self::Advanced | Self::Keys | Self::Alerts
        ) {
            1
        } else {
            15
        }
    }
}

pub async fn show(visit: &Visit) -> Result<Response> {
    match visit.page {
        Page::Projects => projects::show(visit),
        Page::Settings => projects::show_settings(visit),
        Page::Clusters => clusters::show(visit),
        Page::Cluster => clusters::show_one(visit).await,
        Page::Queries => queries::show(visit).await,
        Page::DatabaseUsers => database_users::show(visit).await,
        Page::Report => report::show(visit).await,
        Page::ReportFile => report::save(visit).await,
        Page::Review => clusters::show_review(visit),
        Page::Backups => backups::show(visit).await,
        Page::Advanced => advanced::show(visit),
        Page::Role => advanced::show_role(visit),
        Page::Keys => keys::show(visit).await,
        Page::Alerts => alerts::show(visit),
        Page::Alert => alerts::show_one(visit),
        Page::Activity => activity::show(visit).await,
        Page::ActivityCsv => activity::export(visit).await,
        Page::Access => access::show(visit),
        Page::Account => access::show_one(visit),
        Page::Profile => profile::show(visit),
        Page::Help => help::show(visit),
    }
}

pub async fn act(visit: &mut Visit) -> Result<Done> {
    match visit.page {
        Page::Projects | Page::Settings => projects::act(visit).await,
        Page::Clusters => clusters::adopt(visit).await,
        Page::Cluster | Page::Review => clusters::act(visit).await,
        Page::Backups => backups::act(visit).await,
        Page::Advanced | Page::Role => advanced::act(visit).await,
        Page::Keys => keys::act(visit).await,
        Page::Alerts | Page::Alert => alerts::act(visit).await,
        Page::Activity => activity::verify(visit).await,
        Page::DatabaseUsers => database_users::act(visit).await,
        Page::Access => access::act(visit).await,
        Page::Account => access::act_on_one(visit).await,
        Page::Profile => profile::act(visit).await,
        Page::ActivityCsv | Page::Help | Page::Queries | Page::Report | Page::ReportFile => Done::unknown(),
    }
}
