//! The most expensive queries of a cluster, and the indexes that would help.

use askama::Template;
use coffer_client::monitoring::{AdvisedIndex, QueryShape};
use serde_json::json;

use crate::actions::clusters;
use crate::config::RecordsSection;
use crate::console::html;
use crate::console::visit::Visit;
use crate::console::widgets::number;
use crate::model::Cluster;
use crate::problem::Result;
use crate::web::Response;

#[derive(Template)]
#[template(path = "queries.html")]
struct QueriesPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    shapes: Vec<QueryShape>,
    silent: Vec<u64>,
}

impl QueriesPage<'_> {
    fn figures(shape: &QueryShape) -> [(&'static str, String); 6] {
        let each = |total: u64| total as f64 / shape.calls.max(1) as f64;
        let time = |micros: f64| {
            if micros < 1e6 { number(micros / 1e3) + " ms" } else { number(micros / 1e6) + " s" }
        };
        [
            ("Total time", time(shape.total_micros as f64)),
            ("Calls", number(shape.calls as f64)),
            ("Mean", time(each(shape.total_micros))),
            ("Longest", time(shape.max_micros as f64)),
            ("Examined", number(each(shape.keys_examined.max(shape.documents_examined)))),
            ("Returned", number(each(shape.returned))),
        ]
    }

    fn advised(shape: &QueryShape) -> &[AdvisedIndex] {
        shape.advice.as_ref().map_or(&[], |advice| &advice.indexes)
    }

    fn gain(shape: &QueryShape) -> Option<String> {
        let advice = shape.advice.as_ref()?;
        let [after, before, sampled] =
            [advice.examined_after, advice.examined_before, advice.sampled].map(|count| number(count as f64));
        Some(format!("A call would examine about {after} instead of {before}, tried on {sampled} documents."))
    }

    /// For mongosh, each once.
    fn commands(&self) -> Vec<String> {
        let mut commands = Vec::new();
        for shape in &self.shapes {
            for AdvisedIndex { key, name, hidden } in Self::advised(shape) {
                let call = match (hidden, name.is_empty()) {
                    (true, _) => format!("unhideIndex({})", json!(name)),
                    (false, true) => format!("createIndex({key})"),
                    (false, false) => format!("createIndex({key}, {})", json!({ "name": name })),
                };
                let database = json!(shape.database);
                let collection = json!(shape.collection);
                let command = format!("db.getSiblingDB({database}).getCollection({collection}).{call}");
                commands.extend((!commands.contains(&command)).then_some(command));
            }
        }
        commands
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    let cluster = v.cluster()?;
    let (mut shapes, silent) = clusters::queries(&v.scope, &cluster.name).await?;
    shapes.retain(|shape| !is_own_traffic(&v.scope.app.config.records, cluster, &shape.database));
    html(&QueriesPage { v, cluster, shapes, silent })
}

/// The console asks for its records every second, which is nothing that an owner can tune.
fn is_own_traffic(records: &RecordsSection, cluster: &Cluster, database: &str) -> bool {
    database == records.database && cluster.endpoints.values().any(|one| records.endpoints.contains(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cluster_with_the_records_hides_their_database() {
        let records = RecordsSection {
            endpoints: vec!["a:1".to_owned()],
            credentials: String::new(),
            database: "console".to_owned(),
            key_file: "key".into(),
        };
        let at = |endpoint: &str| {
            Cluster::new(String::new(), String::new(), [(1, endpoint.to_owned())].into(), String::new())
        };
        assert!(is_own_traffic(&records, &at("a:1"), "console"));
        assert!(!is_own_traffic(&records, &at("a:1"), "shop"));
        assert!(!is_own_traffic(&records, &at("b:1"), "console"));
    }
}
