//! Records how members react to a revocation: until when they return documents, and when they lose the key.
//!
//! This module judges nothing. [`revocation_holds`](crate::invariants::revocation_holds) checks the records at the end of the run.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use bson::doc;
use coffer_client::tenants::TenantState;
use coffer_client::{Client, ClientOptions, Collection, Error, FindOptions, ReadConcern, UpdateOptions};
use coffer_proto::help::HelpCode;
use coffer_proto::v1::MemberState;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::super::REVOCATION_TIMES;
use super::super::tenants::{REVOKED_DATABASE, REVOKED_NAME};
use crate::cluster::Cluster;
use crate::invariants::{KeyLoss, Reaction, RevokedKey};
use crate::member::Member;
use crate::wait::POLL;

/// The database with the canary document, while the replica set's key is revoked.
const PLAIN_DATABASE: &str = "chaos-canary";

/// The error code `TenantKeyRevoked`.
const TENANT_KEY_REVOKED: i32 = 770_000_001;

/// The timeout of one read of the canary, and of one question about the tenant.
const CALL: Duration = Duration::from_secs(1);

/// How long all members together may take to return the canary for the first time.
const REPLICATED: Duration = Duration::from_secs(15);

/// A document under the key that is about to be revoked, which every member returns.
pub(super) struct Canary {
    key: RevokedKey,
    /// The document's collection on each member, in the order of the members.
    copies: Vec<Collection>,
}

impl Canary {
    /// Writes the document through `client`, and waits until each member returns it.
    ///
    /// # Errors
    /// If the write fails, or a member doesn't return the document in time.
    pub(super) async fn place(cluster: &Cluster, client: &Client, key: RevokedKey) -> anyhow::Result<Self> {
        let database = match key {
            RevokedKey::OfReplicaSet => PLAIN_DATABASE,
            RevokedKey::OfTenant => REVOKED_DATABASE,
        };
        let collection = |client: &Client| client.database(database).collection("canary");
        let update = doc! { "$set": { "alive": true } };
        collection(client).update_one(&doc! { "_id": 1 }, &update, UpdateOptions::upsert()).await?;
        let until = Instant::now() + REPLICATED;
        let mut copies = Vec::new();
        for member in cluster.members() {
            let copy = collection(&member.client_with(impatient())?);
            while !read(&copy).await.unwrap_or(false) {
                anyhow::ensure!(Instant::now() < until, "member {} doesn't return the canary", member.id());
                sleep(POLL).await;
            }
            copies.push(copy);
        }
        Ok(Self { key, copies })
    }

    /// Watches the members until each has lost the key that was revoked at `since`, or is overdue. Starts members again that
    /// exit, as their supervisor would.
    ///
    /// # Errors
    /// If a member can't be started.
    pub(super) async fn watch(self, cluster: &mut Cluster, since: Instant) -> anyhow::Result<Vec<Reaction>> {
        let is_over = Arc::new(AtomicBool::new(false));
        let mut readers = JoinSet::new();
        for (place, copy) in self.copies.into_iter().enumerate() {
            let is_over = is_over.clone();
            readers.spawn(async move { (place, keep_reading(&copy, since, &is_over).await) });
        }
        let client = cluster.client_with(impatient())?;
        let mut logs = cluster.members().iter().map(LogEnd::of).collect::<anyhow::Result<Vec<_>>>()?;
        let mut reactions = Vec::from_iter(
            cluster.ids().into_iter().map(|member| Reaction { member, ..Reaction::default() }),
        );
        while reactions.iter().any(|reaction| reaction.end.is_none())
            && since.elapsed() <= REVOCATION_TIMES.ended_by(self.key)
        {
            let now = since.elapsed();
            let locked = match self.key {
                RevokedKey::OfReplicaSet => Vec::new(),
                RevokedKey::OfTenant => without_tenant_key(cluster, &client).await,
            };
            for (reaction, log) in reactions.iter_mut().zip(&mut logs) {
                if reaction.confirmed.is_none() && log.announces_revocation() {
                    reaction.confirmed = Some(since.elapsed());
                }
                let member = cluster.member_mut(reaction.member);
                if let Some(status) = member.take_exit() {
                    reaction.end = Some((now, KeyLoss::Exit(status.code())));
                    member.start()?;
                } else if locked.contains(&reaction.member) {
                    reaction.end.get_or_insert((now, KeyLoss::Lock));
                }
            }
            sleep(POLL).await;
        }
        is_over.store(true, Ordering::Relaxed);
        for (place, Reads { last_document, first_refusal }) in readers.join_all().await {
            let reaction = &mut reactions[place];
            reaction.last_document = last_document;
            reaction.confirmed = reaction.confirmed.or(first_refusal);
        }
        Ok(reactions)
    }
}

fn impatient() -> ClientOptions {
    ClientOptions { deadline: CALL, ..ClientOptions::default() }
}

/// Whether the member returns the canary from its own data.
async fn read(copy: &Collection) -> Result<bool, Error> {
    let options = FindOptions { read_concern: ReadConcern::Local, ..FindOptions::default() };
    Ok(copy.find_one(&doc! { "_id": 1 }, options).await?.is_some())
}

/// The results of one member's reads of the canary, in times since the revocation.
#[derive(Default)]
struct Reads {
    /// When the last read began that returned the document.
    last_document: Option<Duration>,
    /// When the first read ended that was refused because the tenant's key is revoked.
    first_refusal: Option<Duration>,
}

/// Reads the canary again and again. The last read begins after `is_over` was set.
async fn keep_reading(copy: &Collection, since: Instant, is_over: &AtomicBool) -> Reads {
    let mut reads = Reads::default();
    loop {
        let is_last = is_over.load(Ordering::Relaxed);
        let began = since.elapsed();
        match read(copy).await {
            Ok(true) => reads.last_document = Some(began),
            Err(error) if error.code() == Some(TENANT_KEY_REVOKED) => {
                reads.first_refusal.get_or_insert_with(|| since.elapsed());
            }
            Ok(false) | Err(_) => {}
        }
        if is_last {
            return reads;
        }
        sleep(POLL).await;
    }
}

/// The members that report the tenant as revoked, or that have restarted and so have lost all keys.
async fn without_tenant_key(cluster: &Cluster, client: &Client) -> Vec<u64> {
    let tenants = client.tenants().list(REVOKED_NAME).await.unwrap_or_default();
    let reports = tenants.into_iter().flat_map(|tenant| tenant.members);
    let mut ids = Vec::from_iter(
        reports.filter(|report| report.state() == TenantState::Revoked).map(|report| report.member_id),
    );
    for member in cluster.members() {
        let state = member.status().await.map(|status| status.state());
        if matches!(state, Ok(MemberState::Starting | MemberState::Sealed | MemberState::Recovering)) {
            ids.push(member.id());
        }
    }
    ids
}

/// What a member's process logs from some moment on.
struct LogEnd {
    path: PathBuf,
    /// The offset of the first line that was not read yet.
    offset: u64,
}

impl LogEnd {
    fn of(member: &Member) -> anyhow::Result<Self> {
        let path = member.logs().last().context("a member that was never started")?.clone();
        Ok(Self { offset: fs::metadata(&path)?.len(), path })
    }

    /// Whether a new line says that the member stops because the replica set's key was revoked.
    fn announces_revocation(&mut self) -> bool {
        let mut bytes = Vec::new();
        let read = File::open(&self.path).and_then(|mut file| {
            file.seek(SeekFrom::Start(self.offset))?;
            file.read_to_end(&mut bytes)
        });
        let (Ok(_), Some(last)) = (read, bytes.iter().rposition(|byte| *byte == b'\n')) else { return false };
        self.offset += last as u64 + 1;
        let code = HelpCode::Revoked.to_string();
        String::from_utf8_lossy(&bytes[..last])
            .lines()
            .any(|line| line.contains("this member shuts down") && line.contains(&code))
    }
}
