//! Keys in memory, and the wrapping of one key by another.
//!
//! Invariants:
//! - Keys are in pages that are locked into memory and excluded from core dumps, and are wiped when dropped.
//! - Keys can't be copied accidentally, printed or serialized.
//! - A wrapped key can't be moved to another entry or keystore: the authenticated data contains the key's cluster,
//!   member, kind, id and version, and the version of the wrapping key.

mod arena;
mod derive;
mod key;
mod last_wipe;
mod mac;
mod page;
mod scrub;
mod slots;
mod wiping_alloc;
mod wrap;

pub use self::arena::SecretArena;
pub(crate) use self::derive::derive_key;
pub use self::key::SecretKey;
pub use self::last_wipe::wipe_all_keys;
pub(crate) use self::mac::MacKey;
pub use self::scrub::on_scrubbed_stack;
pub use self::slots::{Slot, Slots};
pub use self::wiping_alloc::{WipingAllocator, wipe_large_blocks};
pub(crate) use self::wrap::{KeyKind, WrapError, WrapPlace, WrappedKey, wrap_proven};

/// Length of every key in bytes: AES-256, HMAC-SHA256 and HKDF-SHA256 all take 32.
pub const KEY_LEN: usize = 32;
