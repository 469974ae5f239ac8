//! The allocator of the module.
#![allow(unsafe_code)]

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};

/// Building an index makes and drops many small allocations, and this allocator is quicker at that than the system's.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// [`MiMalloc`], without its detour for alignments that every block has.
struct Allocator;

/// The size of a block of mimalloc is a multiple of a word, and so is its address.
const WORD: usize = size_of::<usize>();

// SAFETY: all blocks come from mimalloc, whose functions accept each other's blocks, and have their alignment.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe {
            if layout.align() <= WORD {
                libmimalloc_sys::mi_malloc(layout.size()).cast()
            } else {
                MiMalloc.alloc(layout)
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as above.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

/// Gives memory that a build has freed back to the system, instead of keeping it for the next one.
pub(crate) fn give_back() {
    // SAFETY: takes no pointers; documented as callable at any time from any thread.
    unsafe { libmimalloc_sys::mi_collect(true) }
}

/// Returns freed memory to the operating system.
#[pyo3::pyfunction]
pub(crate) fn release_memory(py: pyo3::Python<'_>) {
    py.detach(give_back);
}
