//! How soon the console's pages answer for a cluster with many tenants.

use std::time::{Duration, Instant};

use anyhow::Result;
use coffer_cluster_tests::Cluster;

use crate::support::*;

/// Prints the median time of each page that shows the cluster, and returns the longest of those.
pub async fn load_pages(cluster: &Cluster) -> Result<Duration> {
    let mut admin = Admin::start_with(cluster, |config| config.replace("\"2s\"", "\"30s\"")).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "full", &cluster.endpoints()).await?;
    let person = admin.anonymous.as_person(OWNER).await?;
    let project = page_of(&group);
    let one = format!("{project}/clusters/{}", person.get(&project).await?.between("/clusters/", '"')?);
    person.until(&format!("{one}/tenants"), |page| page.text.contains("tenant=t1")).await?;
    let of_cluster =
        ["", "/tenants", "/tenants?search=t1&tenant=t1", "/queries", "/backups"].map(|page| (&one, page));
    let of_project = ["", "/keys", "/alerts", "/activity", "/report"].map(|page| (&project, page));
    let mut longest = Duration::ZERO;
    for (base, page) in of_cluster.into_iter().chain(of_project) {
        let mut times = Vec::new();
        for _ in 0..5 {
            let began = Instant::now();
            assert_eq!(person.get(&format!("{base}{page}")).await?.status, 200);
            times.push(began.elapsed());
        }
        times.sort();
        eprintln!(
            "  {}{page}: median {} ms, longest {} ms",
            if base == &one { "cluster" } else { "project" },
            times[2].as_millis(),
            times[4].as_millis()
        );
        longest = longest.max(times[2]);
    }
    admin.stop().await?;
    Ok(longest)
}
