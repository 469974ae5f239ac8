//! A hint to the CPU that some memory will soon be read.
#![allow(unsafe_code)] // stable Rust has no safe prefetch, and an ordinary read would wait for the memory

/// Starts to load `items[at]` into the CPU cache, without waiting for it. `at` may be out of bounds.
#[inline(always)]
pub(crate) fn prefetch<T>(items: &[T], at: usize) {
    // An unmapped address, such as that of an empty vector, would cost a walk of the page tables every time.
    if let Some(item) = items.get(at) {
        prefetch_line(std::ptr::from_ref(item).cast());
    }
}

/// Starts to load the cache line at any address. Does nothing on CPUs other than x86-64 and AArch64.
#[allow(clippy::not_unsafe_ptr_arg_deref)] // the address is never dereferenced
#[inline(always)]
pub fn prefetch_line(address: *const i8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 CPU has this instruction, and it does not fault on any address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address);
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: every AArch64 CPU has this instruction, and it does not fault on any address.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags));
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let _ = address;
}
