//! The open cursors, and which of them give way: what is under the lock.

use std::collections::HashMap;
use std::time::Duration;

use coffer_replica::ServiceError;
use coffer_storage::Cancel;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::client::Owner;
use super::ended::{Ended, Why};
use super::queues::Queues;
use super::{Client, Counted, CursorLimits, Group, Ledger, Opened, Reader};

/// Cursors that hold more than this in memory are ended where all of them hold too much.
pub(super) const LARGE_BYTES: usize = 16 << 10;

/// When another try makes sense for who found no place.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The open cursors, and which of them give way: what is under the lock.
#[derive(Default)]
pub(super) struct Open {
    pub(super) by_id: HashMap<i64, Slot>,
    /// Cursors of commands.
    owners: Queues<Owner>,
    /// All cursors that wait, each with the weight 1.
    waiting: Ledger<i64>,
    /// Those with more than [`LARGE_BYTES`], by these.
    large: Ledger<i64>,
    pub(super) held_bytes: usize,
    pub(super) streams: usize,
    next_turn: u64,
    pub(super) ended: Ended,
    /// The member drains: there are no new ones.
    pub(super) is_closed: bool,
    /// What was taken out, to be dropped when the lock is free: that can wait for a disk.
    pub(super) gone: Vec<Slot>,
}

/// An open cursor.
pub(super) struct Slot {
    pub(super) client: Client,
    pub(super) kind: Kind,
    path: [Group; 3],
    waits: Option<Waits>,
    _counted: Counted,
}

/// The client that requests the next batch.
#[expect(clippy::large_enum_variant, reason = "nearly all cursors are of the large kind")]
pub(super) enum Kind {
    /// `getMore`.
    Command {
        namespace: String,
        /// To end a batch that is being read.
        cancel: Cancel,
        /// To end one that waits.
        ended: CancellationToken,
        /// Absent while a batch is read.
        idle: Option<Idle>,
    },
    /// The connection of a streaming call. The token signals that its cursor was closed.
    Stream(CancellationToken),
}

/// A cursor that waits for `getMore`.
pub(super) struct Idle {
    pub(super) cursor: Opened,
    pub(super) reader: Reader,
    pub(super) until: Instant,
}

struct Waits {
    turn: u64,
    since: Instant,
    held_bytes: usize,
}

impl Open {
    /// Takes in a cursor that is being read, where others give way if need be.
    ///
    /// # Errors
    /// `Overloaded`: all cursors are being read just now, or the member drains.
    pub(super) fn insert(
        &mut self,
        id: i64,
        client: Client,
        kind: Kind,
        limits: &CursorLimits,
    ) -> Result<(), ServiceError> {
        let owner = matches!(kind, Kind::Command { .. }).then(|| client.owner());
        if self.is_closed {
            return Err(refused("cursors", "cursors"));
        }
        if let Some(owner) = owner
            && self.owners.count(owner) >= limits.max_of_owner
        {
            let first = self
                .owners
                .first_of(owner)
                .ok_or_else(|| refused("client_cursors", "cursors of one client"))?;
            self.end(first, Why::TooManyOfOwner(limits.max_of_owner));
        }
        if self.by_id.len() >= limits.max_open {
            let first = self.first_to_go(limits.at_work).ok_or_else(|| refused("cursors", "cursors"))?;
            self.end(first, Why::TooMany(limits.max_open));
        }
        match owner {
            Some(owner) => self.owners.open(owner),
            None => self.streams += 1,
        }
        self.by_id.insert(
            id,
            Slot { client, kind, path: Group::host_of(&client), waits: None, _counted: Counted::new() },
        );
        Ok(())
    }

    fn first_to_go(&self, at_work: Duration) -> Option<i64> {
        let of_user = self.waiting.heaviest()?;
        let (_, &first) = of_user.oldest()?;
        let waits = self.by_id.get(&first).and_then(|slot| slot.waits.as_ref());
        let is_idle = waits.is_some_and(|waits| waits.since.elapsed() >= at_work);
        if is_idle { Some(first) } else { of_user.heaviest_entries().next().map(|(_, id)| *id) }
    }

    /// Notes that a cursor waits from now on, with so much in memory. Others give way where all hold too much.
    pub(super) fn wait(&mut self, id: i64, held_bytes: usize, limits: &CursorLimits) {
        self.go_on(id);
        let Some(slot) = self.by_id.get_mut(&id) else { return };
        let turn = self.next_turn;
        self.next_turn += 1;
        slot.waits = Some(Waits { turn, since: Instant::now(), held_bytes });
        self.waiting.add(&slot.path, turn, 1, id);
        if matches!(slot.kind, Kind::Command { .. }) {
            self.owners.wait(slot.client.owner(), turn, id);
        }
        self.held_bytes += held_bytes;
        if held_bytes > LARGE_BYTES {
            self.large.add(&slot.path, turn, held_bytes, id);
        }
        while let Some(first) = self.first_beyond(limits.max_bytes) {
            self.end(first, Why::TooLarge(limits.max_bytes));
        }
    }

    /// The cursor that gives way if all hold more than `max_bytes`. One alone may hold what it needs.
    fn first_beyond(&self, max_bytes: usize) -> Option<i64> {
        let excess = self.large.total().checked_sub(max_bytes).filter(|excess| *excess > 0)?;
        let mut of_host = self.large.heaviest_entries();
        let &(bytes, first) = of_host.next()?;
        (bytes < excess || of_host.next().is_some()).then_some(first)
    }

    /// Notes that a cursor is read, and that its memory is that of a request.
    pub(super) fn go_on(&mut self, id: i64) {
        self.await_data(id);
        let Some(slot) = self.by_id.get_mut(&id) else { return };
        let Some(Waits { turn, held_bytes, .. }) = slot.waits.take() else { return };
        self.held_bytes -= held_bytes;
        self.large.remove(&slot.path, turn);
    }

    /// Notes that a tail is read. It spends that time waiting too, so its memory still counts here.
    pub(super) fn await_data(&mut self, id: i64) {
        let Some(Slot { client, kind, path, waits: Some(waits), .. }) = self.by_id.get(&id) else { return };
        self.waiting.remove(path, waits.turn);
        if matches!(kind, Kind::Command { .. }) {
            self.owners.go_on(client.owner(), waits.turn);
        }
    }

    /// Takes a cursor out, and ends what reads it.
    pub(super) fn remove(&mut self, id: i64) {
        self.go_on(id);
        let Some(slot) = self.by_id.remove(&id) else { return };
        match &slot.kind {
            Kind::Command { cancel, ended, .. } => {
                self.owners.close(slot.client.owner(), None);
                cancel.cancel();
                ended.cancel();
            }
            Kind::Stream(ended) => {
                self.streams -= 1;
                ended.cancel();
            }
        }
        self.gone.push(slot);
    }

    /// The same without a request of its owner.
    pub(super) fn end(&mut self, id: i64, why: Why) {
        self.ended.add(id, why);
        self.remove(id);
    }

    /// Ends all for which `why` has a reason.
    pub(super) fn end_where(&mut self, why: impl Fn(&Slot) -> Option<Why>) {
        let found: Vec<_> =
            self.by_id.iter().filter_map(|(id, slot)| why(slot).map(|why| (*id, why))).collect();
        found.into_iter().for_each(|(id, why)| self.end(id, why));
    }
}

fn refused(label: &'static str, queue: &'static str) -> ServiceError {
    coffer_replica::queue_refused(label);
    ServiceError::Overloaded { queue, retry_after: RETRY_AFTER }
}
