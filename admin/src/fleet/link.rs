//! The connection to one replica set, and the calls that keep its [`View`] current.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use coffer_client::keys::KeyWorkResponse;
use coffer_client::status::StatusResponse;
use coffer_client::tenants::{Tenant, TenantDetails};
use coffer_client::{Client, ClientOptions, KeyAdmin};
use coffer_proto::check::Check;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::contents::Contents;
use super::history::History;
use super::long_list::{LongList, TenantEntry};
use super::view::{Details, MemberView, View};
use crate::config::Config;
use crate::model::{Cluster, Moment};
use crate::problem::{Problem, Result};
use crate::sync::lock;

/// A member that hangs delays the news of the others by so much.
pub(super) const STATUS_LIMIT: Duration = Duration::from_secs(2);

/// Members take up to 14 s to test a key, and the leader needs one to store it.
const DEADLINE: Duration = Duration::from_secs(16);

/// Details make the leader call all members, so they are read only this often while no status hints at a change.
const DETAILS_PERIOD: Duration = Duration::from_secs(60);

/// Contents are read this often while a page shows them, which waits this long.
const CONTENTS_PERIOD: Duration = Duration::from_secs(5);
const CONTENTS_WAIT: Duration = Duration::from_millis(100);

/// Up to so many tenants and databases are listed anew for each page.
const FEW_TENANTS: usize = 100;
const FEW_DATABASES: usize = 1000;

/// More than a replica set has.
const MAX_MEMBERS: usize = 64;

pub struct Link {
    config: Arc<Config>,
    /// As it was when the link was made. The view has the current members.
    cluster: Cluster,
    client: OnceLock<Client>,
    view: Mutex<Arc<View>>,
    pub history: Mutex<History>,
    pub recorded: Mutex<Recorded>,
    /// When a page last asked for the contents.
    contents_wanted: Mutex<Option<Instant>>,
    tenants: LongList<TenantEntry>,
    /// Their ids and names.
    databases: LongList<(u64, String)>,
    /// When the details were read, and at which [`Link::marks`]. Held while they are read, so that old ones can't win.
    details_read: tokio::sync::Mutex<Option<(Instant, Marks)>>,
    /// Held while the project's settings are applied.
    pub following: tokio::sync::Mutex<()>,
}

/// How far the activity has followed the cluster since `coffer-admin` started.
#[derive(Clone, Default)]
pub struct Recorded {
    /// By member: it has all lines of the audit logs up to this time.
    pub lines: BTreeMap<u64, Moment>,
    /// Whether it has the holders of roles, from all members.
    pub role_holders: Option<Check>,
}

/// For each member: its term, settings version, keystore generation, and number of alerts and notices.
type Marks = Vec<Option<(u64, u64, u64, usize)>>;

pub fn connect(config: &Config, endpoints: Vec<String>, credentials: &str) -> Result<Client> {
    let options = ClientOptions {
        deadline: DEADLINE,
        // A retry would start the members' tests again.
        first_try: Some(DEADLINE),
        give_up_after: Some(Duration::from_secs(1)),
        keep_alive: STATUS_LIMIT * 2,
        ..ClientOptions::new(endpoints)
    };
    Ok(Client::connect_with(options, config.credentials(credentials)?)?)
}

impl Link {
    pub fn new(config: Arc<Config>, cluster: &Cluster) -> Arc<Self> {
        let members = cluster.endpoints.iter().map(|(id, endpoint)| unheard(*id, endpoint)).collect();
        Arc::new(Self {
            config,
            cluster: cluster.clone(),
            client: OnceLock::new(),
            history: Mutex::default(),
            recorded: Mutex::default(),
            tenants: LongList::new(FEW_TENANTS),
            databases: LongList::new(FEW_DATABASES),
            contents_wanted: Mutex::default(),
            view: Mutex::new(Arc::new(View { members, ..View::default() })),
            details_read: tokio::sync::Mutex::default(),
            following: tokio::sync::Mutex::default(),
        })
    }

    pub fn view(&self) -> Arc<View> {
        lock(&self.view).clone()
    }

    pub fn update(&self, edit: impl FnOnce(&mut View)) {
        edit(Arc::make_mut(&mut lock(&self.view)));
    }

    /// Made on first use, so that missing certificates can be supplied without a restart.
    pub fn client(&self) -> Result<&Client> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let client = connect(
            &self.config,
            self.cluster.endpoints.values().cloned().collect(),
            &self.cluster.credentials,
        )?;
        Ok(self.client.get_or_init(|| client))
    }

    /// The calls that need a leader, and its endpoint. Fails quickly without one.
    pub async fn leader(&self) -> Result<(KeyAdmin, String)> {
        if self.view().leader().is_none() {
            self.read_status().await;
        }
        let absent = || {
            Problem::unavailable(format!(
                "Cluster {} has no leader: its members are down or sealed. (CK0063)",
                self.cluster.name
            ))
        };
        Ok((self.client()?.key_admin(), self.view().leader().ok_or_else(absent)?.endpoint.clone()))
    }

    /// Asks every member for its status.
    pub async fn read_status(&self) {
        let endpoints = self.view().endpoints();
        let answers = join_all(endpoints.iter().map(|(id, endpoint)| self.status_of(*id, endpoint))).await;
        self.update(|view| {
            for (id, answer) in endpoints.keys().zip(answers) {
                let Some(member) = view.members.iter_mut().find(|member| member.id == *id) else { continue };
                match answer {
                    Ok(status) => {
                        (member.status, member.heard, member.silence) = (Some(status), Moment::now(), None)
                    }
                    Err(reason) => member.silence = Some(reason),
                }
            }
            learn_members(view);
            if view.leader().is_none() {
                view.contents = None;
                self.tenants.forget();
                self.databases.forget();
            }
        });
        lock(&self.history).add(&self.view(), Moment::now());
        let now = self.view().endpoints();
        if let Some(client) = self.client.get().filter(|_| now != endpoints) {
            // The driver learns them too, or it would know nobody once all members were replaced.
            client.admin().status_all().await;
        }
    }

    async fn status_of(&self, id: u64, endpoint: &str) -> Result<StatusResponse, String> {
        let admin = self.client().map_err(|problem| problem.detail)?.admin();
        match timeout(STATUS_LIMIT, admin.status(endpoint)).await {
            Ok(Ok(status)) if status.cluster_id == self.cluster.set_id && status.member_id == id => {
                Ok(status)
            }
            Ok(Ok(_)) => Err("another member or replica set has its address".to_owned()),
            Ok(Err(coffer_client::Error::Unreachable { mut endpoints, .. })) => {
                Err(endpoints.pop().map(|one| one.reason).unwrap_or_default())
            }
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no answer within {STATUS_LIMIT:?}")),
        }
    }

    /// For a page that shows the contents: reads them again if they are old. A slow answer serves its next refresh.
    pub async fn refresh_contents(self: Arc<Self>) {
        {
            let mut wanted = lock(&self.contents_wanted);
            if self.view().leader().is_none() || wanted.is_some_and(|at| at.elapsed() < CONTENTS_PERIOD) {
                return;
            }
            *wanted = Some(Instant::now());
        }
        let read = tokio::spawn(async move {
            let contents = Contents::read(self.client().ok()?, &self.view()).await?;
            self.update(|view| view.contents = Some(Arc::new(contents)));
            Some(())
        });
        drop(timeout(CONTENTS_WAIT, read).await);
    }

    /// The names of its databases by their ids; none unless a leader answers in time. Among thousands, the newest can be missing.
    pub async fn database_names(self: Arc<Self>) -> BTreeMap<u64, String> {
        let Some(kept) = self.databases.kept() else {
            return self.list_databases().await.into_iter().flatten().collect();
        };
        if self.databases.claim_refresh(Instant::now()) {
            tokio::spawn(async move { self.list_databases().await });
        }
        kept.iter().cloned().collect()
    }

    async fn list_databases(&self) -> Option<Vec<(u64, String)>> {
        self.view().leader()?;
        let all = timeout(STATUS_LIMIT, self.client().ok()?.list_databases()).await.ok()?.ok()?;
        let names = Vec::from_iter(all.into_iter().map(|database| (database.id, database.name)));
        self.databases.replace(names.iter().cloned());
        Some(names)
    }

    /// All tenants, as they are now.
    pub async fn list_tenants(&self) -> Result<Vec<Tenant>> {
        let all = self.client()?.tenants().list("").await?;
        self.tenants.replace(all.iter().map(TenantEntry::of));
        Ok(all)
    }

    /// The same with their details, and with removed and erased tenants.
    pub async fn describe_tenants(&self) -> Result<Vec<TenantDetails>> {
        let all = self.client()?.tenants().describe("").await?.tenants;
        let present = all.iter().filter(|one| one.removed_ms == 0).flat_map(|one| &one.tenant);
        self.tenants.replace(Vec::from_iter(present.map(TenantEntry::of)).into_iter());
        Ok(all)
    }

    /// The tenants of an earlier list, if there are too many to list them for each page.
    pub fn known_tenants(self: &Arc<Self>) -> Option<Arc<[TenantEntry]>> {
        if self.tenants.claim_refresh(Instant::now()) {
            let link = self.clone();
            tokio::spawn(async move { link.list_tenants().await.map(drop) });
        }
        self.tenants.kept()
    }

    pub async fn are_details_due(&self) -> bool {
        let read = self.details_read.lock().await;
        let view = self.view();
        let is_current =
            read.as_ref().is_some_and(|(at, marks)| at.elapsed() < DETAILS_PERIOD && *marks == self.marks());
        view.leader().is_some() && (!is_current || view.tasks().next().is_some())
    }

    /// Asks the leader for settings, key operations and alerts.
    pub async fn read_details(&self) -> Result<Details> {
        let mut read = self.details_read.lock().await;
        *read = None;
        let (keys, leader) = self.leader().await?;
        let marks = self.marks();
        let settings = keys.kms_show(&leader).await?.settings.unwrap_or_default();
        let access = keys.show_access(&leader).await?.access.unwrap_or_default();
        // A replica set that never had a key has no settings, and refuses this call.
        let work = if settings.version == 0 { KeyWorkResponse::default() } else { keys.key_work().await? };
        let mut alerts = keys.alerts(&leader, false).await?.alerts;
        alerts.retain(|alert| alert.member_id == 0);
        let backups = self.client()?.backups().show().await.ok();
        let details = Details { settings, access, work, alerts, backups, read: Moment::now() };
        let certificate_end = self.config.certificate_end(&self.cluster.credentials);
        self.update(|view| {
            (view.details, view.switched_to, view.certificate_end) =
                (Some(details.clone()), None, certificate_end)
        });
        *read = Some((Instant::now(), marks));
        Ok(details)
    }

    /// Turns encryption on or off. The view shows that at once.
    pub async fn switch(&self, enabled: bool) -> Result<()> {
        let mut read = self.details_read.lock().await;
        *read = None;
        self.leader().await?.0.set_encryption(enabled).await?;
        self.update(|view| view.switched_to = Some(enabled));
        Ok(())
    }

    fn marks(&self) -> Marks {
        let marks = |of: &StatusResponse| {
            (of.term, of.settings_version, of.generation, of.alerts.len() + of.notices.len())
        };
        self.view().members.iter().map(|member| member.current().map(marks)).collect()
    }
}

fn unheard(id: u64, endpoint: &str) -> MemberView {
    MemberView { id, endpoint: endpoint.to_owned(), ..MemberView::default() }
}

/// Takes over the leader's list. Known members keep their endpoints, which may be tunnels.
fn learn_members(view: &mut View) {
    let Some(listed) = view.leader().and_then(MemberView::current).map(|status| status.members.clone())
    else {
        return;
    };
    view.members.retain(|known| listed.iter().any(|member| member.id == known.id));
    for member in listed.iter().take(MAX_MEMBERS) {
        if view.members.iter().all(|known| known.id != member.id) {
            view.members.push(unheard(member.id, &member.address));
        }
    }
    view.members.sort_by_key(|member| member.id);
}
