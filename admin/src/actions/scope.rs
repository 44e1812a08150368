//! Who acts, in which organization and project.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use crate::activity::{Filter, Found};
use crate::app::App;
use crate::background::{Place, follow, store_pending};
use crate::fleet::View;
use crate::model::{Account, Author, Cluster, Event, Id, Organization, Project, Right, Topic};
use crate::problem::{Problem, Result};
use crate::records::EventFilter;

/// How long a request waits for another change of the key, and for clusters to take a change. With the 16 s of a test,
/// that stays within the 20 s that clients wait.
const WAIT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Scope {
    pub app: Arc<App>,
    /// As of the start of the request, or its last change.
    pub organization: Arc<Organization>,
    pub account: Account,
    pub project_id: Option<Id>,
    pub address: IpAddr,
}

/// The type and the text of an [`Event`].
pub type Deed = (&'static str, String);

impl Scope {
    pub fn new(
        app: &Arc<App>,
        (organization, account): (Arc<Organization>, Account),
        address: IpAddr,
    ) -> Self {
        Self { app: app.clone(), organization, account, project_id: None, address }
    }

    /// Moves into a project that the account may see. Those of other organizations don't exist for it.
    pub fn enter(&mut self, project: &str) -> Result<()> {
        let id = project.parse().ok().filter(|id| self.organization.projects.contains_key(id));
        self.account.require(Right::SeeProject, Some(id.ok_or_else(Project::not_found)?))?;
        self.project_id = id;
        Ok(())
    }

    /// As of the last change.
    pub fn current_account(&self) -> &Account {
        self.organization.accounts.get(&self.account.id).unwrap_or(&self.account)
    }

    pub fn project(&self) -> Result<&Project> {
        self.project_id.and_then(|id| self.organization.projects.get(&id)).ok_or_else(Project::not_found)
    }

    pub fn visible_projects(&self) -> impl Iterator<Item = &Project> {
        self.organization
            .projects
            .values()
            .filter(|project| self.account.holds(Right::SeeProject, Some(project.id)))
    }

    pub fn views<'a>(&self, project: &'a Project) -> Vec<(&'a Cluster, Arc<View>)> {
        project.clusters.values().map(|cluster| (cluster, self.app.fleet.view(cluster))).collect()
    }

    pub fn require(&self, right: Right) -> Result<()> {
        self.account.require(right, self.project_id)
    }

    /// Whether a change that needs `right` is possible now.
    pub fn may_change(&self, right: Right) -> Result<()> {
        self.require(right)?;
        self.app
            .records
            .available()
            .map_err(|why| Problem::unavailable(format!("Nothing can be changed now. {why}")))
    }

    /// The activity of the project, or else of the organization.
    pub async fn activity(&self, filter: Filter) -> Result<Found> {
        let owner = self
            .project_id
            .map_or_else(|| self.require(Right::SeeOrganization).map(|()| self.organization.id), Ok)?;
        self.app.activity.flush().await;
        self.app.activity.with(move |journal| journal.find(owner, &filter)).await
    }

    /// Adds what changes no record to the activity, also in an outage.
    pub fn note(&self, topic: Topic, (kind, text): Deed) {
        self.app.activity.record(
            self.organization.id,
            Event::new(&self.author(), self.project_id, kind, text).about(topic),
        );
    }

    pub fn note_refusal(&self, (kind, text): Deed) {
        self.app
            .activity
            .record_refusal(self.organization.id, Event::new(&self.author(), self.project_id, kind, text));
    }

    /// Records a `problem` of the request `what`, if it is for lack of a right.
    pub fn note_problem(&self, what: &str, problem: &Problem) {
        if problem.status == http::StatusCode::UNAUTHORIZED {
            self.note_refusal(("REQUEST_REFUSED", format!("Was refused: {what}. {problem}")));
        }
    }

    /// Its changes alone, as Atlas's events.
    pub async fn events(
        &self,
        mut filter: EventFilter,
        skip: usize,
        limit: usize,
    ) -> Result<(Vec<Event>, usize)> {
        match self.project_id {
            Some(project) => filter.project = Some(Some(project)),
            None => self.require(Right::SeeOrganization)?,
        }
        self.app.records.events(self.organization.id, &filter, skip, limit).await
    }

    pub(super) fn author(&self) -> Author {
        Author { name: self.account.to_string(), address: Some(self.address) }
    }

    /// Stores a change with its event.
    pub(super) async fn change(
        &mut self,
        right: Right,
        mut edit: impl FnMut(&mut Organization) -> Result<Deed> + Send,
    ) -> Result<()> {
        self.may_change(right)?;
        let author = self.author();
        let mut recorded = |organization: &mut Organization| {
            // Again: the role may have been revoked while a key was tested.
            organization.account_mut(self.account.id)?.require(right, self.project_id)?;
            let before = organization.clone();
            let (kind, text) = edit(organization)?;
            organization.events.push(Event::new(&author, self.project_id, kind, text));
            organization.announce_owners(&before, &author);
            Ok(())
        };
        self.organization = self.app.records.change(self.organization.id, &mut recorded).await?;
        Ok(())
    }

    /// Also gives the project's clusters a moment to take the change. Those that need longer follow in the background.
    pub(super) async fn change_project(
        &mut self,
        right: Right,
        mut edit: impl FnMut(&mut Project) -> Result<Deed> + Send,
    ) -> Result<()> {
        let id = self.project()?.id;
        self.change(right, |organization| edit(organization.project_mut(id)?)).await?;
        drop(timeout(WAIT, join_all(self.start_following()?)).await);
        self.reload();
        Ok(())
    }

    /// Records a request before it is sent to a cluster, so that none is ever missing from the activity.
    pub(super) async fn order<T>(
        &mut self,
        right: Right,
        (kind, text): Deed,
        send: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.change(right, |_| Ok((kind, format!("Requested to {text}")))).await?;
        let result = send.await;
        if let Err(problem) = &result {
            drop(
                self.change(right, |_| Ok((kind, format!("The request to {text} failed. {problem}")))).await,
            );
        }
        result
    }

    /// Waits for other changes of the project's key, roles and clusters.
    pub(super) async fn take_turn(&mut self) -> Result<OwnedMutexGuard<()>> {
        self.may_change(Right::OwnKey)?;
        self.take_turn_without_records().await
    }

    pub(super) async fn take_turn_without_records(&mut self) -> Result<OwnedMutexGuard<()>> {
        self.require(Right::OwnKey)?;
        let id = self.project()?.id;
        let turn =
            timeout(WAIT, self.app.turn(id).lock_owned()).await.map_err(|_| Problem::changed_meanwhile())?;
        if self.app.records.available().is_ok() {
            // A change from an outage came first.
            store_pending(&self.app, id).await?;
        }
        self.reload();
        Ok(turn)
    }

    pub(super) fn place(&self, project: &Project, cluster: &Cluster) -> Place {
        Place { organization: self.organization.id, project: project.id, cluster: cluster.id }
    }

    fn start_following(&self) -> Result<Vec<tokio::task::JoinHandle<Result<()>>>> {
        let project = self.project()?;
        let start = |cluster| {
            let app = self.app.clone();
            let place = self.place(project, cluster);
            tokio::spawn(async move { follow(&app, place).await })
        };
        Ok(project.clusters.values().filter(|cluster| project.is_ahead_of(cluster)).map(start).collect())
    }

    pub(super) fn reload(&mut self) {
        if let Some(organization) = self.app.records.get(self.organization.id) {
            self.organization = organization;
        }
    }
}
