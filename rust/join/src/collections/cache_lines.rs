//! Asks the processor to load memory into its cache, without waiting for that memory.
#![allow(unsafe_code)]

use std::sync::Arc;

const LINE_BYTES: usize = 64;
/// The processor detects longer sequential reads by itself.
const MAX_BYTES: usize = 8 * LINE_BYTES;

/// Starts loading a value, but not the memory that it points to. This affects only speed.
#[inline]
pub(crate) fn prefetch<T: ?Sized>(value: &T) {
    let Some(last) = size_of_val(value).min(MAX_BYTES).checked_sub(1) else { return };
    let start = std::ptr::from_ref(value).cast::<i8>();
    for line in 0..=last / LINE_BYTES {
        prefetch_line(start.wrapping_add(line * LINE_BYTES));
    }
    prefetch_line(start.wrapping_add(last));
}

/// Starts loading a shared text and its reference counts, which precede the text.
#[inline]
pub(crate) fn prefetch_text(text: &Arc<str>) {
    prefetch_line(text.as_ptr().wrapping_sub(2 * size_of::<usize>()).cast());
    prefetch(&**text);
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn prefetch_line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has this instruction. It is a hint, which cannot fault or change memory.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) }
}

#[cfg(target_arch = "aarch64")]
#[inline]
fn prefetch_line(address: *const i8) {
    // SAFETY: every AArch64 processor has this instruction. It is a hint, which cannot fault or change memory.
    unsafe { std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags)) }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn prefetch_line(_address: *const i8) {}
