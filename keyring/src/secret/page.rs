//! Memory pages that are locked and excluded from core dumps.
//!
//! Invariants:
//! - The mapping lives exactly as long as its [`LockedPage`], and is private and anonymous.
//! - A slot has at most one owner, because [`super::slots::Slots`] never hands out an index that is in use. Only the
//!   owner writes, and only while there is no reference to the slot.
#![allow(unsafe_code)]

use std::io;
use std::ptr::NonNull;

use rustix::mm::{Advice, MapFlags, ProtFlags};
use zeroize::Zeroize;

use super::last_wipe;

/// The size of a mapping: the page size on x86-64. On systems with larger pages, the kernel rounds the size up.
pub(super) const PAGE_LEN: usize = 4096;

/// A page of slots of `N` bytes each.
pub(super) struct LockedPage<const N: usize> {
    start: NonNull<[u8; N]>,
}

// SAFETY: the page owns its mapping and has no thread affinity. Shared access to a slot is by
// plain reads; writes are by the one owner of the slot (see the invariants above).
unsafe impl<const N: usize> Send for LockedPage<N> {}
// SAFETY: threads that share the page only read slots, and a slot's single owner writes only while there is no reader.
unsafe impl<const N: usize> Sync for LockedPage<N> {}

impl<const N: usize> LockedPage<N> {
    /// Slots per page.
    pub(super) const SLOTS: usize = PAGE_LEN / N;

    /// Maps a page, excludes it from core dumps and locks it into memory.
    ///
    /// Returns the page and, if locking failed, the reason (usually RLIMIT_MEMLOCK).
    ///
    /// # Errors
    /// If the page can't be mapped.
    pub(super) fn map() -> io::Result<(Self, Option<io::Error>)> {
        // SAFETY: an anonymous private mapping at an address chosen by the kernel doesn't overlap existing ones.
        let address = unsafe {
            rustix::mm::mmap_anonymous(
                std::ptr::null_mut(),
                PAGE_LEN,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::PRIVATE,
            )
        }?;
        let start = NonNull::new(address.cast()).ok_or_else(|| io::Error::other("mapped at null"))?;
        let page = Self { start };
        last_wipe::register(address);
        // SAFETY: the range is the new mapping; the advice changes no content.
        let excluded_from_dumps = unsafe { rustix::mm::madvise(address, PAGE_LEN, Advice::LinuxDontDump) };
        // SAFETY: the range is the new mapping.
        let locked = unsafe { rustix::mm::mlock(address, PAGE_LEN) };
        let lock_error = locked.and(excluded_from_dumps).err().map(io::Error::from);
        Ok((page, lock_error))
    }

    /// The address of the slot at `index`.
    pub(super) fn slot(&self, index: usize) -> NonNull<[u8; N]> {
        assert!(index < Self::SLOTS, "a slot of this page");
        // SAFETY: the index was checked, so the result is inside the mapping.
        unsafe { self.start.add(index) }
    }

    /// Wipes a slot.
    ///
    /// # Safety
    /// The caller must own the slot, without references to it.
    pub(super) unsafe fn wipe(&self, index: usize) {
        // SAFETY: inside the mapping; the caller guarantees exclusive access.
        unsafe { self.slot(index).as_mut() }.zeroize();
    }
}

impl<const N: usize> Drop for LockedPage<N> {
    fn drop(&mut self) {
        last_wipe::unregister(self.start.as_ptr().cast());
        // SAFETY: the mapping is ours and no longer borrowed, and every slot was wiped by its owner. Unmapping also
        // unlocks the page, and can only fail for a range that is not mapped.
        let _ = unsafe { rustix::mm::munmap(self.start.as_ptr().cast(), PAGE_LEN) };
    }
}
