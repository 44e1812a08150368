//! Continues index builds, a range of documents at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{BuildIndex, CommandResult};
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step};
use coffer_replica::{
    Deadline, LeaderHint, Refusal, ServiceError, Uncertainty, propose_system, refuse_unless_leader,
};
use coffer_storage::{IndexSummary, StorageError};
use tokio::time::{sleep, timeout_at};

use super::{ENTRY_LIMIT, POLL_INTERVAL, poll_interval, rest, with_engine};
use crate::context::Context;
use crate::index_builds::IndexBuilds;

/// The documents and bytes of a step while nobody else writes. A write that comes meanwhile waits some tens of milliseconds.
const LONG_STEP: (u32, u64) = (8000, 8 << 20);

/// The bytes of a step while the tenant is near its quota.
const SHORT_STEP_BYTES: u64 = 256 << 10;

/// How long nobody else must have written before a step is long.
const QUIET: Duration = Duration::from_millis(50);

/// Starts the leader's job that continues index builds.
pub(super) fn start(jobs: &Jobs, builds: &Arc<IndexBuilds>, serving: &Arc<Serving>) {
    let job = Job::new("index_builds").wake_when(builds.clone(), |builds| Box::pin(builds.wanted()));
    let builder = Builder { builds: builds.clone(), serving: serving.clone(), series: None };
    jobs.start(job, builder, |builder| Box::pin(builder.step()));
}

struct Builder {
    builds: Arc<IndexBuilds>,
    serving: Arc<Serving>,
    /// `None` unless the last step has built a stretch.
    series: Option<Series>,
}

/// What consecutive steps have learned about other writers.
struct Series {
    /// The log index of the last step.
    last_index: u64,
    /// When a step last found that others had written.
    others_wrote: Option<Instant>,
    /// Whether the next step may be long.
    is_alone: bool,
}

impl Builder {
    /// Builds the next stretch of documents.
    async fn step(&mut self) -> Step {
        let serving = &self.serving;
        // The first step is short, and shows whether others write.
        let last_index = serving.engine.databases().published_index();
        let mut series =
            self.series.take().unwrap_or(Series { last_index, others_wrote: None, is_alone: false });
        let idle = Next::After(poll_interval(serving));
        // Rebuilds use only formats that all members know.
        let features = serving.features();
        let due = with_engine(serving, move |engine| {
            let catalogs = engine.catalogs();
            Ok(catalogs.next_build_stretch().or_else(|| catalogs.next_rebuild(features)))
        });
        let Some(mut stretch) = due.await? else { return Ok(idle) };
        let began = Instant::now();
        if series.is_alone {
            (stretch.max_documents, stretch.max_bytes) = LONG_STEP;
        }
        let result = propose_within_quota(serving, stretch).await.map_err(|error| error.then(idle))?;
        if std::mem::replace(&mut series.last_index, result.applied_index) + 1 != result.applied_index {
            series.others_wrote = Some(Instant::now());
        }
        self.builds.note(result);
        series.is_alone = series.others_wrote.is_none_or(|then| then.elapsed() >= QUIET);
        if !series.is_alone {
            rest(began.elapsed()).await;
        }
        self.series = Some(series);
        Ok(Next::Now)
    }
}

/// Proposes the step `stretch`. If the tenant's quota has no room for that step, nor for a short step after a flush, ends the build with
/// the quota's error instead.
async fn propose_within_quota(serving: &Serving, stretch: BuildIndex) -> Result<CommandResult, JobError> {
    let unless_refused =
        async |stretch| match propose_system(serving, Action::BuildIndex(stretch), ENTRY_LIMIT).await {
            Err(ServiceError::Refused(refusal)) if refusal.code == ErrorCode::TenantQuotaExceeded => Ok(None),
            proposed => proposed.map(Some),
        };
    if let Some(result) = unless_refused(stretch).await? {
        return Ok(result);
    }
    with_engine(serving, move |engine| engine.tenants().flush_for_quota(DatabaseId(stretch.database_id)))
        .await?;
    if let Some(result) =
        unless_refused(BuildIndex { max_documents: 0, max_bytes: SHORT_STEP_BYTES, ..stretch }).await?
    {
        return Ok(result);
    }
    Ok(propose_system(
        serving,
        Action::BuildIndex(BuildIndex { exceeds_quota: true, ..stretch }),
        ENTRY_LIMIT,
    )
    .await?)
}

/// A build that a client waits for.
pub struct Build {
    /// The database.
    pub database: DatabaseId,
    /// The collection.
    pub collection: String,
    /// The names of its indexes.
    pub names: Vec<String>,
    /// Its id: what the command was answered that has created them.
    pub id: u64,
}

impl Build {
    /// The last build that has yet to make one of the indexes ready; 0 where none has.
    ///
    /// # Errors
    /// This member does not serve.
    pub fn under_way(&self, context: &Context) -> Result<u64, ServiceError> {
        let indexes = self.indexes(context)?;
        let builds = indexes.iter().filter(|index| self.names.iter().any(|name| is_called(index, name)));
        // The builds of a collection are done one after the other.
        Ok(builds.filter_map(|index| index.progress).map(|progress| progress.build).max().unwrap_or(0))
    }

    /// Waits until the indexes are ready.
    ///
    /// # Errors
    /// Why the build failed; `OutcomeUnknown` if it continues after the deadline, or under another leader.
    pub async fn wait(&self, context: &Context, deadline: &Deadline) -> Result<(), ServiceError> {
        let member = &context.member;
        let mut steps = context.index_builds.steps();
        context.index_builds.want();
        let mut has_ended = false;
        loop {
            steps.mark_unchanged();
            let serving = context.serving()?;
            if !serving.engine.catalogs().is_building(self.database, self.id) {
                match self.check(context) {
                    // What has ended it is noted a moment after it has: with the next step.
                    Err(ServiceError::Refused(refusal))
                        if refusal.code == ErrorCode::IndexBuildAborted && !has_ended =>
                    {
                        has_ended = true;
                    }
                    result => return result,
                }
            }
            if let Err(ServiceError::NotLeader(hint)) = refuse_unless_leader(&serving.raft) {
                return Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(hint)));
            }
            drop(serving);
            let next = async {
                tokio::select! {
                    _ = steps.changed() => true,
                    // Regularly check whether this member still leads.
                    () = sleep(POLL_INTERVAL) => true,
                    () = member.draining().cancelled() => false,
                }
            };
            match timeout_at(deadline.at(), next).await {
                Err(_) => return Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)),
                Ok(false) => {
                    let hint = LeaderHint::default();
                    return Err(ServiceError::OutcomeUnknown(Uncertainty::Interrupted(hint)));
                }
                Ok(true) => {}
            }
        }
    }

    /// Whether the indexes of a finished build exist.
    fn check(&self, context: &Context) -> Result<(), ServiceError> {
        if let Some(error) = context.index_builds.failure(self.database.0, self.id) {
            return Err(Refusal::from_command(error).into());
        }
        let indexes = self.indexes(context)?;
        if self.names.iter().all(|name| indexes.iter().any(|index| is_called(index, name))) {
            return Ok(());
        }
        // Under an earlier leader, which alone knows the reason; or a client has dropped them.
        let message = "the indexes were dropped, or a document made the build fail: create them again to see the \
             error";
        Err(Refusal::new(ErrorCode::IndexBuildAborted, message).into())
    }

    /// All indexes of the collection; none if it no longer exists.
    fn indexes(&self, context: &Context) -> Result<Vec<IndexSummary>, ServiceError> {
        let indexes = context.serving()?.engine.catalogs().list_indexes(self.database, &self.collection);
        match indexes {
            Err(StorageError::Locked(error)) => Err(Refusal::from(error)
                .within(format_args!("the index build continues when the database is unlocked"))
                .into()),
            indexes => Ok(indexes.ok().flatten().unwrap_or_default()),
        }
    }
}

fn is_called(index: &IndexSummary, name: &str) -> bool {
    index.specification.get_str("name").is_ok_and(|found| found == name)
}
