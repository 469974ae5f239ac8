//! Asks the processor to load memory into its cache, without waiting for that memory.

use crate::prefetch::prefetch_line;
use std::sync::Arc;

const LINE_BYTES: usize = 64;
/// The processor detects longer sequential reads by itself.
const MAX_BYTES: usize = 8 * LINE_BYTES;

/// Starts loading a value, but not the memory that it points to. This affects only speed.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let Some(last) = size_of_val(value).min(MAX_BYTES).checked_sub(1) else { return };
    let start = std::ptr::from_ref(value).cast::<i8>();
    for line in 0..=last / LINE_BYTES {
        prefetch_line(start.wrapping_add(line * LINE_BYTES));
    }
    prefetch_line(start.wrapping_add(last));
}

/// Starts loading a shared text and its reference counts, which precede the text.
#[inline]
pub fn prefetch_text(text: &Arc<str>) {
    prefetch_line(text.as_ptr().wrapping_sub(2 * size_of::<usize>()).cast());
    prefetch(&**text);
}
