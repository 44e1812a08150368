//! The pages of signed-in people. Each file has `show` and `act` for its templates.

mod access;
mod activity;
mod activity_rows;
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
mod search_indexes;
mod tenants;
mod timeline;

use super::routes::Page;
use super::visit::{Done, Visit};
use crate::problem::Result;
use crate::web::Response;

pub async fn show(visit: &Visit) -> Result<Response> {
    match visit.page {
        Page::Projects => projects::show(visit),
        Page::Settings => projects::show_settings(visit),
        Page::Clusters => clusters::show(visit),
        Page::Cluster => clusters::show_one(visit).await,
        Page::Queries => queries::show(visit).await,
        Page::SearchIndexes => search_indexes::show(visit).await,
        Page::DatabaseUsers => database_users::show(visit).await,
        Page::Tenants => tenants::show(visit).await,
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
        Page::Tenants => tenants::act(visit).await,
        Page::Access => access::act(visit).await,
        Page::Account => access::act_on_one(visit).await,
        Page::Profile => profile::act(visit).await,
        Page::ActivityCsv
        | Page::Help
        | Page::Queries
        | Page::Report
        | Page::ReportFile
        | Page::SearchIndexes => Done::unknown(),
    }
}
