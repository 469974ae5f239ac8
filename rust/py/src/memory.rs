//! The allocator of the module.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};

use mimalloc::MiMalloc;

/// Blocks of this size or more come from the system's allocator.
const HUGE_BYTES: usize = 16 << 20;

/// Takes ordinary blocks from mimalloc, and huge blocks from the system's allocator.
///
/// Building an index makes and drops many small allocations, and mimalloc is quicker at that than the system. But it
/// keeps freed blocks resident for a while, so the growing arrays of a huge document would take twice their size.
struct Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn is_huge(size: usize) -> bool {
    size >= HUGE_BYTES
}

// SAFETY: the size of a block decides which allocator owns the block, and each call passes its caller's guarantees on.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe { if is_huge(layout.size()) { System.alloc(layout) } else { MiMalloc.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe { if is_huge(layout.size()) { System.alloc_zeroed(layout) } else { MiMalloc.alloc_zeroed(layout) } }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: see above.
        unsafe { if is_huge(layout.size()) { System.dealloc(block, layout) } else { MiMalloc.dealloc(block, layout) } }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `new_size` is valid with this alignment. A new block overlaps no live one.
        unsafe {
            match (is_huge(layout.size()), is_huge(new_size)) {
                (false, false) => MiMalloc.realloc(block, layout, new_size),
                (true, true) => System.realloc(block, layout, new_size),
                _ => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
                    if !moved.is_null() {
                        std::ptr::copy_nonoverlapping(block, moved, layout.size().min(new_size));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

/// Makes mimalloc reserve address space as it is needed. This must precede the first allocation.
///
/// It would begin with 1 GiB, which a limit such as `spark.executor.pyspark.memory` counts as used. Later steps grow.
pub(crate) fn reserve_in_small_steps() {
    const FIRST_STEP_KIB: std::ffi::c_long = 64 << 10;
    // SAFETY: it only sets a number, while the importing thread is the only one that uses the allocator.
    unsafe { mimalloc::sys::mi_option_set_default(mimalloc::sys::mi_option_arena_reserve, FIRST_STEP_KIB) };
}

/// Gives memory that a build has freed back to the system, instead of keeping it for the next one.
pub(crate) fn give_back() {
    mimalloc::collect(true);
}

/// Returns freed memory to the operating system.
#[pyo3::pyfunction]
pub(crate) fn release_memory(py: pyo3::Python<'_>) {
    py.detach(give_back);
}
