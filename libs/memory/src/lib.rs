//! What the requests of a member may use: memory, processor time, and [pools](Pool) of slots. Each [`Consumer`] has its share.
//!
//! Memory is measured, not estimated: [`CountingAllocator`] counts what each thread allocates, and [`Account::measure`]
//! books that to the request that the thread works for. Code that builds values calls [`check`] as it goes, which waits
//! or fails if the [`Budget`] has no room. The same call ends work at its deadline, and slows long work down while other
//! consumers have requests.
//!
//! Invariants:
//! - Small requests never wait, and are never refused. What is small shrinks while requests exceed their part.
//! - Larger ones share a quarter of the budget. Beyond that, one at a time has the *turn*, and may take the rest. It never
//!   waits for those that wait for it, so they can't deadlock: these give up if it needs their memory.
//! - While the [`Process`] is close to its limit, a request grows beyond that quarter only if little else is booked.
//! - Whatever the greatest user holds, the others together get an eighth without waiting, and that user's other tenants a
//!   sixteenth. The turn alternates between consumers.
//! - A [`Shortage`] is final: every later check fails, and the account keeps it. A caller that asks the account therefore
//!   can't mistake a swallowed error for a result.
//! - In [`Mode::Count`], nothing waits or fails. Log entries are applied there, so that members agree.
//!
//! Not counted: what RocksDB allocates, which has its own limits.

mod account;
mod allocator;
mod budget;
mod consumer;
mod meter;
mod pool;
mod processors;
mod scope;
mod shared_bytes;

pub use account::{Account, Mode, Shortage};
pub use allocator::CountingAllocator;
pub use budget::{Budget, Process, Usage};
pub use consumer::Consumer;
pub use meter::{Bill, Meter, TenantCost};
pub use pool::{Pool, Portion};
pub use scope::{adopt, check, current, exempt, held, is_large, is_scarce, reserve, shortage};
pub use shared_bytes::SharedBytes;
