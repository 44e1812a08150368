//! Many clusters. The test checks that every page shows them; `make bench BENCH=console` also checks how soon.

mod full_set;
mod full_spread;
mod pages;

use std::time::{Duration, Instant};

use anyhow::Result;
use coffer_cluster_tests::ClusterBuilder;
use futures::{StreamExt, TryStreamExt, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::support::double::Double;
use crate::support::*;

/// Starts a console with ten clusters in each of so many projects, and returns the time of each page in each of the `rounds`.
async fn load_pages(projects: usize, rounds: usize) -> Result<Vec<(String, Vec<Duration>)>> {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
    let cluster = ClusterBuilder::new("admin-scale").members(1).start().await?;
    let mut admin = Admin::start_with(&cluster, |config| config.replace("\"2s\"", "\"30s\"")).await?;
    let fill = async |number| {
        let group = admin.project(&format!("Project {number}")).await?;
        for number in 0..10 {
            let double = Double::start().await?;
            double.with(|script| script.alerts.push(("cmk_age", "CK0042")));
            admin.adopt(&group, &format!("cluster-{number}"), &double.endpoints).await?;
        }
        anyhow::Ok(group)
    };
    let groups: Vec<_> = stream::iter(0..projects).map(fill).buffered(4).try_collect().await?;
    let person = admin.anonymous.as_person(OWNER).await?;
    let project = page_of(&groups[0]);
    person
        .until("/", |page| {
            ["Key accessible", "10 open"].iter().all(|text| page.text.matches(text).count() == projects)
        })
        .await?;

    let one = format!("/clusters/{}", person.get(&project).await?.between("/clusters/", '"')?);
    let pages = [
        "",
        &one,
        &format!("{one}/queries"),
        &format!("{one}/backups"),
        "/report",
        "/activity?search=nothing",
        "/advanced",
        "/keys",
        "/alerts",
        "/activity",
        "/access",
        "/settings",
    ]
    .map(|page| format!("{project}{page}"));
    let mut all = Vec::new();
    for page in
        pages.iter().map(String::as_str).chain(["/", "/activity", "/activity?search=nothing", "/access"])
    {
        let mut times = Vec::new();
        for _ in 0..rounds {
            let started = Instant::now();
            assert_eq!(person.get(page).await?.status, 200);
            times.push(started.elapsed());
        }
        all.push((page.to_owned(), times));
    }
    admin.stop().await?;
    cluster.finish()?;
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_loads_with_a_hundred_clusters() -> Result<()> {
    load_pages(10, 1).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark, which needs an idle machine: make bench BENCH=console"]
async fn with_a_thousand_clusters_every_page_takes_under_200_ms() -> Result<()> {
    for (page, mut times) in load_pages(100, 11).await? {
        times.sort();
        println!("{page}: median {:.0?}, longest {:.0?}", times[5], times[10]);
        assert!(times[5] < Duration::from_millis(200), "{page}: {times:?}");
    }
    Ok(())
}
