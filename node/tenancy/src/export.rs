//! Streams all databases of a tenant as of one moment, except for the copies that restores have made beside them.
//!
//! Invariants:
//! - An incomplete archive ends with an error.
//! - A client that doesn't read can't keep a revoked tenant's key in memory.
//! - An export ends when its tenant is suspended or removed, or when the tenant's erasure is ordered.
//! - One tenant's exports can't keep another tenant from starting an export.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_commands::tenants::{await_opening, consumer};
use coffer_commands::{Context, DumpArchive};
use coffer_keyring::TenantId;
use coffer_keys::tenants::copies::is_copy;
use coffer_keys::tenants::store;
use coffer_memory::{Bill, Consumer};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::message;
use coffer_proto::v1::ExportPiece;
use coffer_replica::{Deadline, Refusal, ServiceError, Serving, Weight, blocking};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The most concurrent exports on a member.
const MAX_EXPORTS: usize = 16;

/// The number of running exports from which a tenant that already has an export is refused another. The rest
/// of [`MAX_EXPORTS`] is reserved for tenants without a running export.
const SHARED_EXPORTS: usize = 4;

const MAX_PIECE_BYTES: usize = 1 << 20;

/// The timeout for reading one piece of an export, and for the client to accept one piece.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How often an export checks that its tenant is not locked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The exports of a member.
pub struct Exports {
    context: Context,
    running: Running,
}

/// The tenant id of each running export.
type Running = Arc<Mutex<Vec<u64>>>;

/// A slot among the member's running exports. Dropping the permit frees the slot.
struct Permit {
    running: Running,
    tenant_id: u64,
}

/// A running export of a tenant. Dropping this value ends the export.
pub struct Export {
    pieces: mpsc::Receiver<ExportPiece>,
    /// The task that reads the databases; `None` once its result is taken.
    reader: Option<JoinHandle<Result<(), ServiceError>>>,
}

/// Reads a tenant's databases for one export.
struct Reader {
    context: Context,
    serving: Arc<Serving>,
    /// The tenant's record when the export was authorized.
    tenant: TenantRecord,
    /// The names of the exported databases.
    names: Vec<String>,
    /// All pieces share this bill, so that the export counts as one request.
    bill: Bill,
    _permit: Permit,
}

impl Permit {
    fn take(running: &Running, tenant_id: u64) -> Result<Self, ServiceError> {
        let mut tenants = running.lock();
        let limit = if tenants.contains(&tenant_id) { SHARED_EXPORTS } else { MAX_EXPORTS };
        if tenants.len() >= limit {
            return Err(ServiceError::Overloaded {
                queue: "exports of tenants are running",
                retry_after: Duration::from_secs(1),
            });
        }
        tenants.push(tenant_id);
        Ok(Self { running: running.clone(), tenant_id })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut tenants = self.running.lock();
        if let Some(position) = tenants.iter().position(|id| *id == self.tenant_id) {
            tenants.swap_remove(position);
        }
    }
}

impl Exports {
    /// Creates the export state for the member of `context`, with no export running.
    pub fn new(context: Context) -> Self {
        Self { context, running: Running::default() }
    }

    /// Begins an export of the latest state. `tenant` is the record by which the caller was authorized: if that record is suspended or has
    /// an erasure, the caller must be an operator, who can still export the tenant.
    ///
    /// # Errors
    /// This member doesn't lead, or is busy with other exports; or the tenant is removed, locked or being converted.
    pub async fn begin(&self, tenant: TenantRecord, deadline: &Deadline) -> Result<Export, ServiceError> {
        let context = self.context.clone();
        let serving = self.context.serving()?;
        if tenant.is_removed || tenant.is_returning {
            return Err(Refusal::not_now("the tenant was removed: restore it first").into());
        } else if !serving.engine.tenants().unconverted(&tenant).is_empty() {
            return Err(Refusal::not_now(
                "some of its databases await their conversion: retry when that has begun",
            )
            .into());
        }
        let permit = Permit::take(&self.running, tenant.id)?;
        let names = exported_names(&serving, &tenant)?;
        for name in &names {
            await_opening(&context, name, deadline).await?;
        }
        let snapshot = serving.engine.databases().read_snapshot(None);
        if exported_names(&serving, &tenant)? != names {
            return Err(ServiceError::ReadNotConfirmed(
                "a database of the tenant was created or dropped just now",
            ));
        }
        let bill = context.member.requests().new_bill();
        let reader = Reader { context, serving, tenant, names, bill, _permit: permit };
        let log_index = snapshot.index();
        let serving = reader.serving.clone();
        let names = reader.names.clone();
        let archive = reader
            .read(move || {
                let state = |name: String| {
                    snapshot.read(serving.engine.databases(), &name).map(|state| (name, state))
                };
                let states: Result<Vec<_>, _> = names.into_iter().map(state).collect();
                DumpArchive::new(
                    &serving,
                    states.map_err(|error| ServiceError::from_storage("export a tenant", &error))?,
                )
            })
            .await?;
        store::audit(
            &self.context.access.keys,
            &reader.tenant.name,
            format!("its export as of log index {log_index} has begun"),
        );
        let (send, pieces) = mpsc::channel(1);
        Ok(Export { pieces, reader: Some(tokio::spawn(reader.run(archive, log_index, send))) })
    }
}

/// The names of the present databases of `tenant`, without its copies.
fn exported_names(serving: &Serving, tenant: &TenantRecord) -> Result<Vec<String>, ServiceError> {
    let records = store::read(serving)?;
    let present = records.named(&tenant.name).map_or(tenant, |(present, _)| present);
    let databases = store::databases(serving, tenant).into_iter();
    Ok(databases.filter(|(_, id)| !is_copy(present, *id)).map(|(name, _)| name).collect())
}

impl Export {
    /// The next piece; `None` once the archive is complete.
    ///
    /// # Errors
    /// The tenant was locked, suspended, restored or removed, or its erasure was ordered; the member stops, or the caller has waited too long.
    pub async fn next(&mut self) -> Result<Option<ExportPiece>, ServiceError> {
        match (self.pieces.recv().await, self.reader.as_mut()) {
            (None, Some(reader)) => {
                let result = reader.await.map_err(|error| ServiceError::internal("export a tenant", &error));
                self.reader = None;
                result?.map(|()| None)
            }
            (piece, _) => Ok(piece),
        }
    }
}

impl Reader {
    async fn run(
        self,
        archive: DumpArchive,
        log_index: u64,
        pieces: mpsc::Sender<ExportPiece>,
    ) -> Result<(), ServiceError> {
        let result = tokio::select! {
            sent = self.send_all(archive, log_index, &pieces) => sent,
            why = self.ended() => Err(why),
        };
        let outcome = if result.is_ok() { "is complete" } else { "has failed" };
        store::audit(
            &self.context.access.keys,
            &self.tenant.name,
            format!("its export as of log index {log_index} {outcome}"),
        );
        result
    }

    async fn send_all(
        &self,
        mut archive: DumpArchive,
        log_index: u64,
        pieces: &mpsc::Sender<ExportPiece>,
    ) -> Result<(), ServiceError> {
        loop {
            let serving = self.serving.clone();
            let next;
            (next, archive) = self.read(move || Ok((archive.next_piece(&serving)?, archive))).await?;
            let Some(mut rest) = next.map(Bytes::from) else { return Ok(()) };
            while !rest.is_empty() {
                let bytes = rest.split_to(rest.len().min(MAX_PIECE_BYTES));
                let piece = message!(ExportPiece { bytes, documents: archive.documents(), log_index });
                timeout(TIMEOUT, pieces.send(piece))
                    .await
                    .ok()
                    .and_then(Result::ok)
                    .ok_or(ServiceError::Deadline("the client read on"))?;
            }
        }
    }

    /// Whether an operator exports a tenant whose own requests are refused. Such an export doesn't pass the gate, and is not billed.
    fn bypasses_gate(&self) -> bool {
        self.tenant.is_suspended || self.tenant.erasure.is_some()
    }

    /// Runs the blocking `work` as a request that counts against the tenant's share of the member's
    /// resources.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let consumer =
            self.names.first().map_or(Consumer::MEMBER, |name| consumer(&self.context, None, name));
        let deadline = Deadline::after(TIMEOUT);
        let place = self.context.reads.enter_for(consumer, 0, &deadline).await?;
        let work = async {
            // Check admission inside the request, so that passing the gate bills the tenant.
            self.check_admitted()?;
            blocking("the next documents were read", place, &deadline, work).await
        };
        let requests = self.context.member.requests();
        if self.bypasses_gate() {
            requests.run_as_member(consumer, Weight::Light, 0, &deadline, work).await
        } else {
            requests.run_piece((consumer, &self.bill), Weight::Light, 0, &deadline, work).await
        }
    }

    /// Fails if the tenant's state no longer allows this export.
    fn check_admitted(&self) -> Result<(), ServiceError> {
        if !self.bypasses_gate() {
            let gate = self.serving.engine.databases().gate();
            return Ok(self.names.iter().try_for_each(|name| gate.admit(name))?);
        }
        if let Some(refusal) = self.names.iter().find_map(|name| self.serving.engine.tenants().refusal(name))
        {
            return Err(refusal.into());
        }
        let records = store::read(&self.serving)?;
        let erasure = records.named(&self.tenant.name).and_then(|(present, _)| present.erasure);
        if erasure.is_some_and(|erasure| erasure.has_begun() || self.tenant.erasure.is_none()) {
            return Err(Refusal::not_now(
                "the tenant's erasure was ordered, or has begun, during the export",
            )
            .into());
        }
        Ok(())
    }

    /// Resolves when the export must release the tenant's data, also while the client doesn't read.
    async fn ended(&self) -> ServiceError {
        let tenants = self.serving.engine.tenants();
        let draining = self.context.member.draining();
        let mut changes = self.serving.engine.system().changes();
        while !draining.is_cancelled() {
            if let Err(refusal) = self.check_admitted() {
                return refusal;
            }
            tenants.want(TenantId(self.tenant.id));
            let is_gone =
                |name: &String| tenants.is_shut(name) || self.serving.engine.databases().id(name).is_none();
            if self.names.iter().any(is_gone) {
                return Refusal::not_now("a database of the tenant was locked or dropped during the export")
                    .into();
            }
            draining.run_until_cancelled(timeout(POLL_INTERVAL, changes.changed())).await;
        }
        ServiceError::ReadNotConfirmed("the member stops")
    }
}
