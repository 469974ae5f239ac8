//! A hint to the CPU that some memory will soon be read.

/// Starts to load `items[at]` into the CPU cache, without waiting for it. `at` may be out of bounds.
#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code)] // stable Rust has no safe prefetch, and an ordinary read would wait for the memory
#[inline(always)]
pub(crate) fn prefetch<T>(items: &[T], at: usize) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 CPU has this instruction, and it does not fault on any address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(items.as_ptr().wrapping_add(at).cast()) }
}

/// Stable Rust has no prefetch for other CPUs.
#[cfg(not(target_arch = "x86_64"))]
pub(crate) fn prefetch<T>(_items: &[T], _at: usize) {}
