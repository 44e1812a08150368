//! The open cursors, by their ids.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use coffer_access::Right;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_memory::{Account, Budget};
use coffer_replica::jobs::{Job, Jobs, Next};
use coffer_replica::{GivenUp, Refusal, RefusalKind, ServiceError};
use coffer_storage::Engine;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::ended::Why;
use super::open::{Idle, Kind, LARGE_BYTES, Open, Slot};
use super::{Batches, Client, CursorLimits, Lease, Reader, StreamPlace};

/// Cursors are looked through this often within the time that they may be idle.
const LOOKS: u32 = 8;

/// The shortest and the longest time between two looks. Who waits on a dropped database keeps its files and the keys
/// that decrypt them.
const LOOK_BOUNDS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// How long a cursor may be idle whose opener wants it not to end for that (`noCursorTimeout`): as long as MongoDB's sessions.
const LONG_IDLE: Duration = Duration::from_secs(30 * 60);

/// The open cursors of this member.
pub struct Cursors {
    open: Mutex<Open>,
    limits: CursorLimits,
    /// What the idle ones hold.
    memory: Account,
}

/// What a cursor holds besides what is left to be read.
pub struct Opened {
    /// What was read, as the reply names it.
    pub namespace: String,
    /// Who has opened it.
    pub client: Client,
    /// What its client needs for each further batch.
    pub right: Right,
    /// What else it needs for them.
    pub needs: crate::needs::Needs,
    /// The log index of its snapshot.
    pub applied_index: u64,
    /// Its name in a snapshot session.
    pub at_cluster_time: Option<bson::Timestamp>,
    /// That of the command that has opened it.
    pub shape: Option<crate::shape_id::ShapeId>,
    /// Whether it may be idle for longer than others.
    pub no_timeout: bool,
    /// Ends what it reads when it is dropped.
    pub given_up: GivenUp,
}

/// The state of the job that closes idle cursors. Closes all cursors when it is dropped.
struct Reaper(Arc<Cursors>);

impl Drop for Reaper {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Cursors {
    /// A room for cursors within `limits`, whose memory counts in `budget`.
    pub fn new(limits: CursorLimits, budget: &Budget) -> Self {
        Self { open: Mutex::default(), limits, memory: budget.hold(0) }
    }

    /// Starts the job that closes the cursors that were idle for too long, and all cursors when the job is stopped.
    pub fn start_reaper(self: &Arc<Self>, jobs: &Jobs) {
        jobs.start(Job::new("idle_cursors"), Reaper(self.clone()), |reaper| {
            let cursors = &reaper.0;
            Box::pin(async {
                cursors.close_idle(Instant::now());
                Ok(Next::After((cursors.limits.max_idle / LOOKS).clamp(LOOK_BOUNDS.0, LOOK_BOUNDS.1)))
            })
        });
    }

    /// Keeps a cursor; answers its id. Others give way if need be.
    ///
    /// # Errors
    /// All cursors are being read just now, or the member stops; it is a tail with more memory than all may have.
    pub fn keep(&self, cursor: Opened, reader: impl Into<Reader>) -> Result<i64, ServiceError> {
        let id = new_id()?;
        let reader = reader.into();
        if matches!(reader, Reader::Tail(_)) && reader.memory_bytes() > self.limits.max_bytes {
            let message = format!(
                "the query would keep more than {} MiB of memory while its cursor waits: use fewer or smaller values, \
                 or raise limits.memory",
                self.limits.max_bytes >> 20
            );
            return Err(DocumentError::new(ErrorCode::ExceededMemoryLimit, message).into());
        }
        let namespace = cursor.namespace.clone();
        let cancel = cursor.given_up.flag();
        let kind = Kind::Command { namespace, cancel, ended: CancellationToken::new(), idle: None };
        self.change(|open| {
            open.insert(id, cursor.client, kind, &self.limits)?;
            self.set_idle(open, id, cursor, reader);
            Ok(id)
        })
    }

    /// A place for an answer that is streamed to `client`.
    ///
    /// # Errors
    /// As [`Cursors::keep`].
    pub fn enter(self: &Arc<Self>, client: Client) -> Result<StreamPlace, ServiceError> {
        let id = new_id()?;
        let ended = CancellationToken::new();
        self.change(|open| open.insert(id, client, Kind::Stream(ended.clone()), &self.limits))?;
        Ok(StreamPlace::new(self.clone(), id, ended))
    }

    /// How many cursors are open.
    pub fn count(&self) -> usize {
        self.change(|open| open.by_id.len())
    }

    /// Who has cursors.
    pub fn clients(&self) -> Vec<Client> {
        self.change(|open| open.by_id.values().map(|slot| slot.client).collect())
    }

    /// How many answers are being streamed.
    pub fn streams(&self) -> usize {
        self.change(|open| open.streams)
    }

    /// Makes a cursor ready to wait: where the results of all cursors would take too much memory, its own go to disk. Blocks.
    pub fn prepare(&self, batches: &mut Batches, engine: &Engine) {
        let held = batches.held_bytes();
        if held > LARGE_BYTES && self.change(|open| open.held_bytes) + held > self.limits.spill_bytes {
            batches.spill(engine);
        }
        batches.measure();
    }

    /// Takes a cursor to read a batch. It is closed unless it is put back.
    ///
    /// # Errors
    /// `CursorNotFound`, `CursorInUse`; it belongs to another collection or another session.
    pub fn lease(
        self: &Arc<Self>,
        id: i64,
        namespace: &str,
        client: &Client,
    ) -> Result<(Lease, Reader), Refusal> {
        let (idle, ended) = self.change(|open| {
            // Those of other users don't exist.
            let slot = open.by_id.get_mut(&id).filter(|slot| slot.client.user == client.user);
            let Some((Kind::Command { namespace: of, idle, ended, .. }, opener)) =
                slot.map(|slot| (&mut slot.kind, slot.client))
            else {
                return Err(not_found(id, open.ended.why(id)));
            };
            if of != namespace {
                let message =
                    format!("Requested getMore on namespace '{namespace}', but the cursor is of another one");
                return Err(Refusal::new(ErrorCode::Unauthorized, message));
            }
            client.check_session(&opener)?;
            let idle = idle.take().ok_or_else(|| {
                Refusal::new(ErrorCode::CursorInUse, format!("cursor id {id} is already in use"))
            })?;
            let ended = ended.clone();
            match idle.reader {
                Reader::Tail(_) => open.await_data(id),
                Reader::Batches(_) => open.go_on(id),
            }
            Ok((idle, ended))
        })?;
        Ok((Lease::new(self.clone(), id, idle.cursor, ended), idle.reader))
    }

    /// Whether the cursor `id` is open on this member, or was closed here recently.
    pub fn knows(&self, id: i64) -> bool {
        self.change(|open| open.by_id.contains_key(&id) || open.ended.why(id).is_some())
    }

    /// Closes a cursor, even while it is being read; false if `user` has none with this id.
    pub fn kill(&self, id: i64, user: Option<[u8; 32]>) -> bool {
        self.change(|open| {
            let kind = open.by_id.get(&id).filter(|slot| slot.client.user == user).map(|slot| &slot.kind);
            let is_there = matches!(kind, Some(Kind::Command { .. }));
            if is_there {
                open.remove(id);
            }
            is_there
        })
    }

    /// Closes the cursors of the sessions whose clients are meant, also those that are being read.
    pub fn end_sessions(&self, is_meant: impl Fn(&Client) -> bool) {
        let why =
            |slot: &Slot| (slot.client.session.is_some() && is_meant(&slot.client)).then_some(Why::Session);
        self.change(|open| open.end_where(why));
    }

    /// Closes the cursors of a transaction.
    pub fn end_transaction(&self, is_meant: impl Fn(&Client) -> bool) {
        self.change(|open| open.end_where(|slot| is_meant(&slot.client).then_some(Why::Transaction)));
    }

    /// Closes the cursors of the databases whose names `is_locked` accepts.
    pub fn end_databases(&self, is_locked: impl Fn(&str) -> bool) {
        let why = |slot: &Slot| {
            let Kind::Command { namespace, idle, .. } = &slot.kind else { return None };
            let others = idle.iter().flat_map(|idle| idle.reader.other_databases()).map(String::as_str);
            others.chain([namespace.split_once('.')?.0]).any(&is_locked).then_some(Why::Database)
        };
        self.change(|open| open.end_where(why));
    }

    /// Lets cursors of sessions wait for longer whose openers want them not to end for being idle.
    pub fn refresh_sessions(&self, sessions: &HashSet<[u8; 16]>) {
        self.change(|open| {
            for slot in open.by_id.values_mut() {
                if slot.client.session.is_some_and(|session| sessions.contains(&session))
                    && let Kind::Command { idle: Some(idle), .. } = &mut slot.kind
                    && idle.cursor.no_timeout
                {
                    idle.until = self.until(true);
                }
            }
        });
    }

    /// The error for a missing cursor.
    pub(super) fn not_found(&self, id: i64) -> Refusal {
        not_found(id, self.change(|open| open.ended.why(id)))
    }

    pub(super) fn put_back(&self, id: i64, cursor: Opened, reader: Reader) {
        self.change(|open| self.set_idle(open, id, cursor, reader));
    }

    pub(super) fn forget(&self, id: i64) {
        self.change(|open| open.remove(id));
    }

    pub(super) fn stream_waits(&self, id: i64, held_bytes: usize) {
        self.change(|open| open.wait(id, held_bytes, &self.limits));
    }

    pub(super) fn stream_goes_on(&self, id: i64) {
        self.change(|open| open.go_on(id));
    }

    fn set_idle(&self, open: &mut Open, id: i64, cursor: Opened, reader: Reader) {
        // It may have been killed concurrently.
        let Some(Kind::Command { idle, .. }) = open.by_id.get_mut(&id).map(|slot| &mut slot.kind) else {
            return;
        };
        let held_bytes = reader.memory_bytes();
        let until = self.until(cursor.no_timeout);
        *idle = Some(Idle { cursor, reader, until });
        open.wait(id, held_bytes, &self.limits);
    }

    fn until(&self, no_timeout: bool) -> Instant {
        let CursorLimits { max_idle, .. } = self.limits;
        Instant::now() + if no_timeout { max_idle.max(LONG_IDLE) } else { max_idle }
    }

    fn close_idle(&self, now: Instant) {
        let max_idle = self.limits.max_idle;
        self.change(|open| {
            open.end_where(|slot| {
                let Kind::Command { idle: Some(idle), .. } = &slot.kind else { return None };
                if idle.reader.is_gone() {
                    return Some(Why::Database);
                }
                (idle.until <= now).then_some(Why::Idle(max_idle))
            });
        });
    }

    fn close(&self) {
        // Dropped here: there must be no view of a database when the member closes it.
        let ((), _gone) = self.locked(|open| {
            open.is_closed = true;
            let ids: Vec<i64> = open.by_id.keys().copied().collect();
            ids.into_iter().for_each(|id| open.remove(id));
        });
    }

    /// Runs `work` under the lock, and drops what it has taken out when that is free.
    fn change<T>(&self, work: impl FnOnce(&mut Open) -> T) -> T {
        let (result, mut gone) = self.locked(work);
        // The last view of a database that was dropped closes it, and files are removed. Whoever is being read has its rows elsewhere.
        gone.retain(|slot| matches!(slot.kind, Kind::Command { idle: Some(_), .. }));
        if !gone.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(gone));
        }
        result
    }

    fn locked<T>(&self, work: impl FnOnce(&mut Open) -> T) -> (T, Vec<Slot>) {
        let mut open = self.open.lock();
        let result = work(&mut open);
        self.memory.set(open.held_bytes);
        (result, std::mem::take(&mut open.gone))
    }
}

/// 63 random bits; 0 means that there is no cursor. Two alike are out of reach.
fn new_id() -> Result<i64, ServiceError> {
    loop {
        let bits = getrandom::u64().map_err(|error| ServiceError::internal("create a cursor id", &error))?;
        let id = (bits >> 1).cast_signed();
        if id != 0 {
            return Ok(id);
        }
    }
}

fn not_found(id: i64, why: Option<Why>) -> Refusal {
    let message = match why {
        None => format!("cursor id {id} not found"),
        Some(why) => {
            format!("cursor id {id} not found: the member closed it because {why}; retry the query")
        }
    };
    Refusal { kind: RefusalKind::NotFound, ..Refusal::new(ErrorCode::CursorNotFound, message) }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::{super::Listed, *};

    fn cursors(max_idle: Duration) -> Arc<Cursors> {
        cursors_within(CursorLimits {
            max_idle,
            max_open: 5,
            max_of_owner: 2,
            spill_bytes: 1 << 20,
            max_bytes: 1 << 20,
            at_work: Duration::ZERO,
        })
    }

    fn cursors_within(limits: CursorLimits) -> Arc<Cursors> {
        Arc::new(Cursors::new(limits, &Budget::unlimited()))
    }

    fn open(cursors: &Cursors, port: u16) -> Result<i64, ServiceError> {
        open_with(cursors, client(port), 5)
    }

    fn open_with(cursors: &Cursors, client: Client, bytes: usize) -> Result<i64, ServiceError> {
        let opened = Opened {
            right: Right::Find,
            needs: Default::default(),
            namespace: "shop.rows".to_owned(),
            client,
            applied_index: 1,
            at_cluster_time: None,
            shape: None,
            no_timeout: false,
            given_up: GivenUp::default(),
        };
        cursors.keep(opened, Batches::new(Listed::from(vec![vec![0; bytes].into()])))
    }

    fn client(port: u16) -> Client {
        Client { user: None, transaction: None, session: None, address: Some(([127, 0, 0, 1], port).into()) }
    }

    fn error(cursors: &Arc<Cursors>, id: i64) -> Refusal {
        cursors.lease(id, "shop.rows", &client(1)).err().expect("a cursor that is not there")
    }

    fn is_open(cursors: &Cursors, id: i64) -> bool {
        cursors.change(|open| open.by_id.contains_key(&id))
    }

    #[tokio::test]
    async fn a_cursor_is_for_one_batch_at_a_time() {
        let cursors = cursors(Duration::from_secs(60));
        let id = open(&cursors, 1).unwrap();
        assert!(id > 0);
        let elsewhere = cursors.lease(id, "shop.other", &client(1)).err();
        assert_eq!(elsewhere.map(|refusal| refusal.code), Some(13));
        let (lease, batches) = cursors.lease(id, "shop.rows", &client(1)).unwrap();
        assert_eq!(error(&cursors, id).code, 12051);
        lease.put_back(batches);
        // A cursor that isn't put back is closed.
        drop(cursors.lease(id, "shop.rows", &client(1)).unwrap());
        assert_eq!(error(&cursors, id).code, 43);
    }

    #[tokio::test]
    async fn a_killed_cursor_is_not_put_back() {
        let cursors = cursors(Duration::from_secs(60));
        let id = open(&cursors, 1).unwrap();
        let (lease, batches) = cursors.lease(id, "shop.rows", &client(1)).unwrap();
        assert!(cursors.kill(id, None));
        assert!(!cursors.kill(id, None));
        assert!(lease.cancel().is_cancelled());
        lease.put_back(batches);
        assert_eq!(error(&cursors, id).code, 43);
    }

    #[tokio::test]
    async fn the_least_recently_used_gives_way_and_its_owner_is_told() {
        let cursors = cursors(Duration::from_secs(60));
        let ids = [open(&cursors, 1).unwrap(), open(&cursors, 1).unwrap()];
        let (lease, batches) = cursors.lease(ids[0], "shop.rows", &client(1)).unwrap();
        lease.put_back(batches);
        // Two of one client are as many as it may have.
        let third = open(&cursors, 1).unwrap();
        assert!(error(&cursors, ids[1]).message.contains("max_client_cursors"));
        assert!(is_open(&cursors, ids[0]) && is_open(&cursors, third));
        // Five are as many as there may be.
        for port in 2..=4 {
            open(&cursors, port).unwrap();
        }
        open(&cursors, 5).unwrap();
        assert!(error(&cursors, ids[0]).message.contains("max_open_cursors"));
        assert!(is_open(&cursors, third));
        assert_eq!(cursors.change(|open| open.by_id.len()), 5);
        // One that is being read does not give way.
        let _lease = cursors.lease(third, "shop.rows", &client(1)).unwrap();
        open(&cursors, 6).unwrap();
        assert!(is_open(&cursors, third));
    }

    #[tokio::test]
    async fn a_flood_takes_nothing_from_who_is_at_work() {
        let on = |host: u8, session: u8| Client {
            user: None,
            transaction: None,
            session: Some([session; 16]),
            address: Some(([10, 0, 0, host], 1).into()),
        };
        for (at_work, stays) in [(Duration::from_secs(60), true), (Duration::ZERO, false)] {
            let limits = CursorLimits { max_open: 100, at_work, ..cursors(Duration::from_secs(600)).limits };
            let cursors = cursors_within(limits);
            let quiet = open_with(&cursors, on(1, 0), 5).unwrap();
            for session in 0..=200 {
                open_with(&cursors, on(2, session), 5).unwrap();
            }
            assert_eq!(is_open(&cursors, quiet), stays);
        }
    }

    #[tokio::test]
    async fn a_stream_that_waits_gives_way_and_hears_of_it() {
        let limits = CursorLimits { max_open: 1, ..cursors(Duration::from_secs(60)).limits };
        let cursors = cursors_within(limits);
        let place = cursors.enter(client(1)).unwrap();
        assert_matches!(open(&cursors, 1), Err(ServiceError::Overloaded { .. }), "it is being read");
        place.wait(0);
        let id = open(&cursors, 1).unwrap();
        let message = place.lost().await.to_string();
        assert!(message.contains("max_open_cursors"), "{message}");
        drop(place);
        assert!(is_open(&cursors, id));
        drop(cursors.lease(id, "shop.rows", &client(1)).unwrap());
        let place = cursors.enter(client(1)).unwrap();
        assert_eq!(cursors.streams(), 1);
        drop(place);
        assert!(cursors.change(|open| open.by_id.is_empty() && open.streams == 0));
    }

    #[tokio::test]
    async fn large_results_are_bounded_together() {
        let cursors = cursors(Duration::from_secs(60));
        let small = open_with(&cursors, client(1), 5).unwrap();
        let large = open_with(&cursors, client(2), 700_000).unwrap();
        let larger = open_with(&cursors, client(3), 2_000_000).unwrap();
        assert!(is_open(&cursors, small), "it would not help");
        assert!(error(&cursors, large).message.contains("memory"));
        assert!(is_open(&cursors, larger), "one alone may hold what it needs");
        cursors.kill(larger, None);
        assert_eq!(cursors.change(|open| open.held_bytes), 5);
    }

    #[tokio::test]
    async fn the_user_with_the_most_cursors_or_memory_loses_its_own() {
        let of = |user: u8, session: u8| Client {
            user: Some([user; 32]),
            session: Some([session; 16]),
            ..client(1)
        };
        for (bytes, max_open) in [(5, 5), (300_000, 100)] {
            let cursors =
                cursors_within(CursorLimits { max_open, ..cursors(Duration::from_secs(60)).limits });
            let oldest = open_with(&cursors, of(1, 0), bytes).unwrap();
            let flood: Vec<_> =
                (1..=20).map(|session| open_with(&cursors, of(2, session), bytes).unwrap()).collect();
            assert!(is_open(&cursors, oldest) && is_open(&cursors, flood[19]));
            assert!(cursors.count() <= 5, "{bytes}");
        }
    }

    #[tokio::test]
    async fn cursors_end_with_their_session() {
        let cursors = cursors(Duration::from_secs(60));
        let of = |session: u8| Client {
            user: None,
            transaction: None,
            session: Some([session; 16]),
            address: None,
        };
        let ids = [1, 2, 3].map(|session| open_with(&cursors, of(session), 5).unwrap());
        let without = open(&cursors, 1).unwrap();
        cursors.end_sessions(|client| client.session == Some([1; 16]));
        assert_eq!(ids.map(|id| is_open(&cursors, id)), [false, true, true]);
        assert!(error(&cursors, ids[0]).message.contains("session has ended"));
        cursors.end_sessions(|_| true);
        assert_eq!(ids.map(|id| is_open(&cursors, id)), [false; 3]);
        assert!(is_open(&cursors, without));
    }

    #[tokio::test]
    async fn a_cursor_that_nobody_asks_is_closed() {
        let cursors = cursors(Duration::from_secs(600));
        let id = open(&cursors, 1).unwrap();
        let after = |seconds| cursors.close_idle(Instant::now() + Duration::from_secs(seconds));
        after(500);
        let (lease, batches) = cursors.lease(id, "shop.rows", &client(1)).unwrap();
        // One that is read is not idle, however long it takes.
        after(700);
        lease.put_back(batches);
        after(500);
        cursors.lease(id, "shop.rows", &client(1)).unwrap().0.put_back(Batches::new(Listed::from(vec![])));
        after(700);
        assert!(error(&cursors, id).message.contains("cursor_timeout"));
    }

    #[tokio::test]
    async fn all_cursors_end_with_the_member() {
        let cursors = cursors(Duration::from_millis(80));
        let draining = CancellationToken::new();
        draining.cancel();
        let id = open(&cursors, 1).unwrap();
        cursors.start_reaper(coffer_replica::jobs::Runner::new(&draining).process());
        while !cursors.change(|open| open.is_closed) {
            tokio::task::yield_now().await;
        }
        assert_eq!(error(&cursors, id).code, 43);
        assert!(open(&cursors, 1).is_err());
    }
}
