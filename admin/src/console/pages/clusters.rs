//! A project's clusters, one of them, and the review before its encryption is switched.

use askama::Template;

use super::members::{ClusterRow, cluster_rows};
use crate::actions::clusters;
use crate::console::charts::{Chart, charts};
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::console::widgets::{Form, choices, number};
use crate::model::{Feature, Moment, Project, Right};
use crate::problem::Result;
use crate::sync::lock;
use crate::web::Response;

#[derive(Template)]
#[template(path = "clusters.html")]
struct ClustersPage<'a> {
    v: &'a Visit,
    project: &'a Project,
    rows: Vec<ClusterRow<'a>>,
    adopt: Form<'a>,
    credentials: Vec<(String, String)>,
}

#[derive(Template)]
#[template(path = "cluster.html")]
struct ClusterPage<'a> {
    v: &'a Visit,
    row: ClusterRow<'a>,
    of_day: bool,
    charts: Vec<Chart>,
}

impl ClusterPage<'_> {
    fn count(count: &u64) -> String {
        number(*count as f64)
    }

    fn size(bytes: &u64) -> bytesize::ByteSize {
        bytesize::ByteSize(*bytes)
    }
}

#[derive(Template)]
#[template(path = "review.html")]
struct ReviewPage<'a> {
    v: &'a Visit,
    project: &'a Project,
    row: ClusterRow<'a>,
}

pub fn show(v: &Visit) -> Result<Response> {
    let mut adopt = v.form("adopt", Right::OwnKey);
    adopt.obstacle = v.scope.require(Right::ManageOrganization).err().or(adopt.obstacle);
    let credentials =
        if adopt.obstacle.is_none() { choices(v.scope.app.config.credential_names()) } else { Vec::new() };
    html(&ClustersPage { v, project: v.scope.project()?, rows: cluster_rows(v)?, adopt, credentials })
}

pub async fn show_one(v: &Visit) -> Result<Response> {
    let link = v.scope.app.fleet.link(v.cluster()?);
    let of_day = v.query.get("period") == "day";
    let now = Moment::now();
    let (points, step) = lock(&link.history).points(of_day, now);
    let incidents = lock(&link.history).incidents();
    link.refresh_contents().await;
    html(&ClusterPage {
        v,
        row: ClusterRow::new(v, v.scope.project()?, v.cluster()?),
        of_day,
        charts: charts(&points, &incidents, step, now),
    })
}

pub fn show_review(v: &Visit) -> Result<Response> {
    let project = v.scope.project()?;
    html(&ReviewPage { v, project, row: ClusterRow::new(v, project, v.cluster()?) })
}

pub async fn adopt(v: &mut Visit) -> Result<Done> {
    let name = clusters::adopt(
        &mut v.scope,
        v.form.get("name"),
        v.form.words("endpoints"),
        v.form.get("credentials"),
    )
    .await?;
    Ok(Done::new(format!("The cluster {name} was adopted.")))
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let name = v.cluster()?.name.clone();
    let page = format!("{}/clusters/{}", v.base(), v.cluster()?.id);
    match v.form.get("action") {
        "encrypt" => {
            clusters::switch(&mut v.scope, &name, true).await?;
            Ok(Done::new("Members now encrypt their data, one after the other.").go(page))
        }
        "decrypt" => {
            v.confirm(&name)?;
            clusters::switch(&mut v.scope, &name, false).await?;
            Ok(Done::new("Members now decrypt their data. Keep the key enabled until they are done.")
                .go(page))
        }
        "release" => {
            v.confirm(&name)?;
            clusters::release(&mut v.scope, &name).await?;
            Ok(Done::new(format!("The cluster {name} was released.")).go(v.base()))
        }
        _ => Done::unknown(),
    }
}
