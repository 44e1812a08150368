//! Wipes all keys of the process at once, while threads that hang still own some of them.
//!
//! An orderly exit wipes each key when its owner drops the key. A thread that waits for a hung disk drops nothing, and the kernel keeps
//! the memory of an exited process until that wait ends.
//!
//! Invariant: no thread ever reads a wiped key, because data that was encrypted with zeros could reach a file. So a page of keys is made
//! inaccessible first, and its memory is then moved to another address and wiped there.
#![allow(unsafe_code)]

use std::collections::BTreeSet;
use std::ffi::c_void;
use std::{io, ptr};

use parking_lot::{Mutex, MutexGuard};
use rustix::mm::{MapFlags, MprotectFlags, MremapFlags, ProtFlags};
use zeroize::Zeroize;

use super::page::PAGE_LEN;

/// `MREMAP_DONTUNMAP` of mremap(2), since Linux 5.7: the old address stays reserved, so that no later mapping can appear there.
const KEEP_OLD_ADDRESS: MremapFlags = MremapFlags::from_bits_retain(4);

/// The addresses of all pages of keys in this process.
static PAGES: Mutex<BTreeSet<usize>> = Mutex::new(BTreeSet::new());

/// Lists a page that is about to hold keys.
pub(super) fn register(page: *mut c_void) {
    PAGES.lock().insert(page.expose_provenance());
}

/// Removes a page from the list, before the page is unmapped.
pub(super) fn unregister(page: *mut c_void) {
    PAGES.lock().remove(&page.addr());
}

/// Wipes every key of this process, as the last step before the process exits or is replaced. Allocates nothing, and waits for no disk.
///
/// From then on, a thread that uses or drops a key gets SIGSEGV, and a thread that needs a new page for keys waits forever.
///
/// # Errors
/// A page could not be wiped. All other pages were.
///
/// # Safety
/// The calling thread must not use or drop a key afterwards, and a handler of SIGSEGV must keep other threads from continuing.
pub unsafe fn wipe_all_keys() -> io::Result<()> {
    let pages = MutexGuard::leak(PAGES.lock());
    let workspace = map_page()?;
    let mut result = Ok(());
    for &address in &*pages {
        // SAFETY: a listed page is mapped, the caller answers for the page's users, and the workspace belongs to this function.
        let moved = unsafe { take_away(ptr::with_exposed_provenance_mut(address), workspace) };
        result = result.and(moved.map(|page| page.zeroize()));
    }
    result
}

/// Maps a page of zeros.
fn map_page() -> io::Result<*mut c_void> {
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: an anonymous private mapping at an address chosen by the kernel doesn't overlap existing ones.
    Ok(unsafe { rustix::mm::mmap_anonymous(ptr::null_mut(), PAGE_LEN, access, MapFlags::PRIVATE) }?)
}

/// Makes the address `page` inaccessible, moves the page's memory to `workspace`, and returns that memory.
///
/// # Safety
/// Both addresses must be anonymous private pages. Nothing else may use `workspace`, and no access to `page` may return any more.
unsafe fn take_away<'a>(page: *mut c_void, workspace: *mut c_void) -> io::Result<&'a mut [u8; PAGE_LEN]> {
    // SAFETY: the caller's promises cover each of these steps.
    unsafe {
        rustix::mm::mprotect(page, PAGE_LEN, MprotectFlags::empty())?;
        rustix::mm::mremap_fixed(
            page,
            PAGE_LEN,
            PAGE_LEN,
            MremapFlags::MAYMOVE | KEEP_OLD_ADDRESS,
            workspace,
        )?;
        rustix::mm::mprotect(workspace, PAGE_LEN, MprotectFlags::READ | MprotectFlags::WRITE)?;
        Ok(&mut *workspace.cast())
    }
}

#[cfg(test)]
mod tests {
    use super::super::page::LockedPage;
    use super::*;

    #[test]
    fn the_memory_of_a_page_is_reached_after_its_address_has_become_inaccessible() {
        let (page, _) = LockedPage::<32>::map().unwrap();
        let address = page.slot(0).as_ptr();
        assert!(PAGES.lock().contains(&address.addr()));
        // SAFETY: the page belongs to this test, which doesn't use the page's address again.
        let memory = unsafe {
            address.write([7; 32]);
            take_away(address.cast(), map_page().unwrap()).unwrap()
        };
        assert_eq!(memory[..32], [7; 32]);
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let rights = maps.lines().find_map(|line| {
            let (from, rest) = line.split_once('-')?;
            let (to, rest) = rest.split_once(' ')?;
            let range = usize::from_str_radix(from, 16).ok()?..usize::from_str_radix(to, 16).ok()?;
            range.contains(&address.addr()).then(|| &rest[..4])
        });
        assert_eq!(rights, Some("---p"));
    }
}
