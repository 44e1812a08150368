//! Streams all databases of a tenant as of one moment.
//!
//! Invariants:
//! - An incomplete archive ends with an error.
//! - A client that doesn't read can't keep a revoked tenant's key in memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_commands::tenants::{await_opening, consumer};
use coffer_commands::{Context, DumpArchive};
use coffer_keyring::TenantId;
use coffer_keys::tenants::store;
use coffer_memory::Consumer;
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::message;
use coffer_proto::v1::ExportPiece;
use coffer_replica::{Deadline, Refusal, ServiceError, Serving, Weight, blocking};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Exports at once on a member.
const MAX_EXPORTS: usize = 4;

const MAX_PIECE_BYTES: usize = 1 << 20;

/// How long reading one piece may take, and how long the client may take to accept one.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How often an export checks that its tenant is not locked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The exports of a member.
pub struct Exports {
    context: Context,
    places: Arc<Semaphore>,
}

/// An export that is under way. Dropping it ends the export.
pub struct Export {
    pieces: mpsc::Receiver<ExportPiece>,
    /// Until its result is taken.
    reader: Option<JoinHandle<Result<(), ServiceError>>>,
}

struct Reader {
    context: Context,
    serving: Arc<Serving>,
    tenant: TenantRecord,
    /// The names of its databases in the exported state.
    names: Vec<String>,
    _place: OwnedSemaphorePermit,
}

impl Exports {
    /// The exports of the member of `context`.
    pub fn new(context: Context) -> Self {
        Self { context, places: Arc::new(Semaphore::new(MAX_EXPORTS)) }
    }

    /// Begins an export of the latest state.
    ///
    /// # Errors
    /// This member doesn't lead, or is busy with other exports; or the tenant is removed, locked or being converted.
    pub async fn begin(&self, name: &str, deadline: &Deadline) -> Result<Export, ServiceError> {
        let context = self.context.clone();
        let serving = self.context.serving()?;
        let (tenant, _) = store::find(&serving, name, deadline).await?;
        if tenant.is_removed || tenant.is_returning {
            return Err(Refusal::not_now("the tenant was removed: restore it first").into());
        } else if !serving.engine.tenants().unconverted(&tenant).is_empty() {
            return Err(Refusal::not_now(
                "some of its databases await their conversion: retry when that has begun",
            )
            .into());
        }
        let busy = ServiceError::Overloaded {
            queue: "exports of tenants are running",
            retry_after: Duration::from_secs(1),
        };
        let place = self.places.clone().try_acquire_owned().map_err(|_| busy)?;
        let names = Vec::from_iter(store::databases(&serving, &tenant).into_iter().map(|(name, _)| name));
        for name in &names {
            await_opening(&context, name, deadline).await?;
        }
        let snapshot = serving.engine.databases().read_snapshot(None);
        if store::databases(&serving, &tenant).iter().map(|(name, _)| name).ne(&names) {
            return Err(ServiceError::ReadNotConfirmed(
                "a database of the tenant was created or dropped just now",
            ));
        }
        let reader = Reader { context, serving, tenant, names, _place: place };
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
            name,
            format!("its export as of log index {log_index} has begun"),
        );
        let (send, pieces) = mpsc::channel(1);
        Ok(Export { pieces, reader: Some(tokio::spawn(reader.run(archive, log_index, send))) })
    }
}

impl Export {
    /// The next piece; `None` once the archive is complete.
    ///
    /// # Errors
    /// The tenant was locked or removed, the member stops, or the caller has waited too long.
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

    /// Runs blocking work within the tenant's share.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let consumer =
            self.names.first().map_or(Consumer::MEMBER, |name| consumer(&self.context, None, name));
        let deadline = Deadline::after(TIMEOUT);
        let place = self.context.reads.enter_for(consumer, 0, &deadline).await?;
        let work = blocking("the next documents were read", place, &deadline, work);
        self.context.member.requests().run(consumer, Weight::Light, 0, &deadline, work).await
    }

    /// Resolves when the export must let go of the tenant's data.
    async fn ended(&self) -> ServiceError {
        let tenants = self.serving.engine.tenants();
        let draining = self.context.member.draining();
        while !draining.is_cancelled() {
            tenants.want(TenantId(self.tenant.id));
            let is_gone =
                |name: &String| tenants.is_shut(name) || self.serving.engine.databases().id(name).is_none();
            if self.names.iter().any(is_gone) {
                return Refusal::not_now("a database of the tenant was locked or dropped during the export")
                    .into();
            }
            draining.run_until_cancelled(sleep(POLL_INTERVAL)).await;
        }
        ServiceError::ReadNotConfirmed("the member stops")
    }
}
