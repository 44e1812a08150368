//! What the holder of a tenant's link may do, without an account: see that tenant alone, test its key, and set its first one.
//!
//! The cluster stores only the digest of a link's secret, in the tenant's record. So a link ends with its tenant, and
//! outlives a restore.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_client::tenants::{SetTenantKeyRequest, Tenant, TenantKeyTest, TenantLogin, Tenants};
use coffer_keyring::kms::IamArn;
use futures::future::join_all;
use http::StatusCode;
use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq;
use tokio::time::{sleep, timeout};

use super::tenants::named;
use crate::activity::{Filter, Found, Position};
use crate::app::App;
use crate::fleet::Link;
use crate::login::{Buckets, origin};
use crate::model::{Author, Event, Id, Moment, Secret, Topic};
use crate::problem::{Problem, Result};

/// Events on a page.
const EVENTS: usize = 100;

/// How long a page waits for members to ask AWS who they are, or to take a first key that has just worked.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(4);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `CLUSTER.TENANT.SECRET`.
pub struct Token {
    cluster: Id,
    tenant: String,
    secret: Secret,
}

/// Somebody who has shown the link of a tenant.
pub struct LinkHolder {
    app: Arc<App>,
    organization: Id,
    project: Id,
    cluster: Id,
    address: IpAddr,
    link: Arc<Link>,
    tenants: Tenants,
    /// The name of the organization that stores the tenant's data.
    pub vendor: String,
    /// As of the start of the request, or its last change.
    pub tenant: Tenant,
}

impl Token {
    pub(super) fn generate(cluster: Id, tenant: &str) -> Self {
        Self { cluster, tenant: tenant.to_owned(), secret: Secret::generate() }
    }

    pub(super) fn digest(&self) -> Vec<u8> {
        digest(&SHA256, self.secret.0.as_bytes()).as_ref().to_vec()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.cluster, self.tenant, self.secret.0)
    }
}

impl FromStr for Token {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        let [cluster, tenant, secret] = text.trim().split('.').collect::<Vec<_>>()[..] else {
            return Err(ended());
        };
        let cluster = cluster.parse().map_err(|_| ended())?;
        Ok(Self { cluster, tenant: tenant.to_owned(), secret: Secret(secret.to_owned()) })
    }
}

impl LinkHolder {
    /// A stranger learns nothing from the refusal, not even whether the tenant exists.
    pub async fn admit(app: &Arc<App>, token: &str, address: IpAddr) -> Result<Self> {
        limit(&app.link_visits, origin(address))?;
        let token: Token = token.parse()?;
        let found = app.records.all().into_iter().find_map(|organization| {
            let project =
                organization.projects.values().find(|one| one.clusters.contains_key(&token.cluster))?;
            Some((organization.clone(), project.id, app.fleet.link(&project.clusters[&token.cluster])))
        });
        let (organization, project, link) = found.ok_or_else(ended)?;
        let tenants = link.client().map_err(unavailable)?.tenants();
        let tenant = named(&tenants, &token.tenant).await.map_err(unavailable)?;
        let tenant =
            tenant.filter(|tenant| tenant.link_digest.ct_eq(&token.digest()).into()).ok_or_else(ended)?;
        Ok(Self {
            app: app.clone(),
            organization: organization.id,
            project,
            cluster: token.cluster,
            address,
            link,
            tenants,
            vendor: organization.name.clone(),
            tenant,
        })
    }

    /// Whether the tenant still waits for its first key, and the link is young enough to set it.
    pub fn may_set_key(&self) -> bool {
        self.tenant.key_version == 0 && Moment::now().millis() <= self.tenant.link_sets_key_until_ms
    }

    /// The identities that the tenant's role in AWS must trust; none if the members have none.
    pub async fn aws_identities(&self) -> Result<Vec<IamArn>> {
        if let Some(principal) = &self.app.config.aws_principal {
            return Ok(vec![principal.0.clone()]);
        }
        limit(&self.app.link_calls, (&self.tenant.id, "identities"))?;
        let keys = self.link.client().map_err(unavailable)?.key_admin();
        let endpoints = self.link.view().endpoints();
        let answers =
            join_all(endpoints.values().map(|one| timeout(MEMBERS_TIMEOUT, keys.aws_identity(one)))).await;
        let mut identities = BTreeSet::new();
        for answer in answers {
            // A policy that left out a member would lock the tenant on that member.
            let answer = answer.ok().and_then(Result::ok).filter(|answer| answer.findings.is_empty());
            let answer = answer.ok_or_else(|| {
                let vendor = &self.vendor;
                Problem::unavailable(format!(
                    "A server of {vendor} can't tell its identity in AWS. Try again later, and tell {vendor} if this persists."
                ))
            })?;
            identities.extend(IamArn::parse(&answer.principal_arn));
        }
        Ok(identities.into_iter().collect())
    }

    pub async fn set_key(&mut self, (key, login): (String, TenantLogin)) -> Result<()> {
        // The leader keeps trying a key that was named, and may have succeeded since the page was shown.
        if !key.is_empty() && key == self.tenant.key && self.tenant.login.as_ref() == Some(&login) {
            return Ok(());
        }
        limit(&self.app.link_calls, &self.tenant.id)?;
        if key.is_empty() {
            return Err(Problem::missing("your key"));
        }
        let (name, link_digest) = (self.tenant.name.clone(), self.tenant.link_digest.clone());
        let author = Author {
            name: format!("The holder of the link of the tenant {name}"),
            address: Some(self.address),
        };
        let event = Event::new(
            &author,
            Some(self.project),
            "TENANT_KEY_NAMED",
            format!("Requested to set the first key of the tenant {name}"),
        );
        self.app.activity.record(self.organization, event.about(Topic::Rotations));
        let change = SetTenantKeyRequest { name, key, login: Some(login), link_digest };
        self.tenant = self.tenants.set_key(change).await.map_err(refusal)?;
        Ok(())
    }

    pub async fn test_key(&mut self) -> Result<Vec<TenantKeyTest>> {
        limit(&self.app.link_calls, &self.tenant.id)?;
        let results = self.tenants.test_key(&self.tenant.name).await.map_err(refusal)?;
        if results.iter().all(|result| result.problem.is_empty()) {
            drop(timeout(MEMBERS_TIMEOUT, self.await_first_key()).await);
        }
        Ok(results)
    }

    /// A test has the leader store a first key that works. Until then, the page would still ask for one.
    async fn await_first_key(&mut self) {
        while self.tenant.key_version == 0 {
            sleep(POLL_INTERVAL).await;
            let found = named(&self.tenants, &self.tenant.name).await.ok().flatten();
            if let Some(tenant) = found.filter(|tenant| tenant.id == self.tenant.id) {
                self.tenant = tenant;
            }
        }
    }

    /// What members have recorded of this tenant, the newest first.
    pub async fn events(&self, start: Option<Position>) -> Result<Found> {
        // An earlier tenant may have had its name.
        let period = Moment::of_millis(self.tenant.created_ms)..=Moment(i64::MAX);
        let (subject, project) = (format!("The tenant {}: ", self.tenant.name), self.project);
        let filter =
            Filter { words: vec![subject.to_lowercase()], start, ..Filter::new(None, period, EVENTS) };
        self.app.activity.flush().await;
        let mut found = self
            .app
            .activity
            .with(move |journal| journal.find(project, &filter))
            .await
            .map_err(unavailable)?;
        found.events.retain(|event| {
            event.kind == "TENANT_CHANGED"
                && event.text.starts_with(&subject)
                && event.source.as_ref().is_some_and(|source| source.cluster == self.cluster)
        });
        Ok(found)
    }
}

fn limit(buckets: &Buckets, key: impl std::hash::Hash) -> Result<()> {
    buckets.take(key, Instant::now()).map(drop).map_err(|seconds| {
        Problem::new(
            StatusCode::TOO_MANY_REQUESTS,
            "RATE_LIMITED",
            format!("Too many requests. Try again in {seconds} s."),
        )
    })
}

fn ended() -> Problem {
    Problem::new(
        StatusCode::GONE,
        "TENANT_LINK_ENDED",
        "This link has ended, or is incomplete. Ask for a new one.",
    )
}

/// Without the reason, which names the operator's machines.
fn unavailable(_: Problem) -> Problem {
    Problem::unavailable("The state of your key can't be read now. Try again later.")
}

fn refusal(error: coffer_client::Error) -> Problem {
    match Problem::from(error) {
        problem if matches!(problem.code, "CLUSTER_REFUSED" | "INVALID_ATTRIBUTE") => problem,
        problem => unavailable(problem),
    }
}
