//! Counts what each thread allocates.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

thread_local! {
    /// Allocated minus freed bytes. It wraps, because threads free each other's memory: only differences have a meaning.
    static NET: Cell<isize> = const { Cell::new(0) };
}

pub(crate) fn net() -> isize {
    NET.get()
}

pub(crate) fn add(bytes: isize) {
    NET.set(NET.get().wrapping_add(bytes));
}

/// Allocators hand out multiples of 16 bytes, which matters for the many short names of documents.
fn taken(size: usize) -> isize {
    (size.wrapping_add(15) & !15).cast_signed()
}

/// For `#[global_allocator]`. Without it, a budget sees only what is [set](crate::Account::set).
#[derive(Debug)]
pub struct CountingAllocator<A>(pub A);

// SAFETY: every call is forwarded unchanged. The counter has no destructor, so using it neither allocates nor panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        add(taken(layout.size()));
        // SAFETY: the caller's guarantees are those of the inner allocator.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        add(taken(layout.size()));
        // SAFETY: as above.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        add(taken(layout.size()).wrapping_neg());
        // SAFETY: as above.
        unsafe { self.0.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        add(taken(new_size).wrapping_sub(taken(layout.size())));
        // SAFETY: as above.
        unsafe { self.0.realloc(block, layout, new_size) }
    }
}
