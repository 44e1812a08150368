//! The search indexes of one database, with the progress of their builds.

use askama::Template;
use bson::Bson;
use coffer_client::{SearchIndex, SearchIndexStatus};

use crate::actions::search_indexes::{self, ListedIndex};
use crate::console::html;
use crate::console::visit::Visit;
use crate::console::widgets::{State, number};
use crate::model::Cluster;
use crate::problem::Result;
use crate::web::Response;

#[derive(Template)]
#[template(path = "search_indexes.html")]
struct SearchIndexesPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    /// `None` until a database is chosen.
    listing: Option<Result<Vec<ListedIndex>>>,
}

impl SearchIndexesPage<'_> {
    fn state(index: &SearchIndex) -> State {
        match index.status {
            SearchIndexStatus::Ready => State::neutral("Ready"),
            SearchIndexStatus::Failed(_) => State::bad("Failed"),
            _ => State::warning("Building"),
        }
    }

    fn is_building(index: &SearchIndex) -> bool {
        index.status == SearchIndexStatus::Building
    }

    fn remarks(index: &SearchIndex) -> Vec<&str> {
        let serves =
            if index.queryable { "Searches use the previous definition." } else { "Searches can't use it." };
        match &index.status {
            SearchIndexStatus::Ready => Vec::new(),
            SearchIndexStatus::Failed(why) => vec![why, serves],
            _ => vec![serves],
        }
    }

    fn definition(index: &SearchIndex) -> String {
        Bson::from(index.definition.clone()).into_relaxed_extjson().to_string()
    }

    fn count(count: &u64) -> String {
        number(*count as f64)
    }

    fn size(bytes: &u64) -> bytesize::ByteSize {
        bytesize::ByteSize(*bytes)
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    let cluster = v.cluster()?;
    let collection = v.query.find("collection").filter(|name| !name.is_empty());
    let listing = match v.query.get("database").trim() {
        "" => None,
        database => Some(search_indexes::list(&v.scope, &cluster.name, database, collection).await),
    };
    html(&SearchIndexesPage { v, cluster, listing })
}
