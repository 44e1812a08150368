//! The pages of signed-in people, and their paths.

#[derive(Clone, Copy, Debug)]
pub enum Page {
    Projects,
    Settings,
    Clusters,
    Cluster,
    Review,
    Backups,
    Queries,
    SearchIndexes,
    DatabaseUsers,
    Tenants,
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
    ("/projects/{project}/clusters/{cluster}/search", Page::SearchIndexes),
    ("/projects/{project}/clusters/{cluster}/users", Page::DatabaseUsers),
    ("/projects/{project}/clusters/{cluster}/tenants", Page::Tenants),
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
            | Self::SearchIndexes
            | Self::DatabaseUsers
            | Self::Tenants => "Clusters",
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
