//! Reuses the memory of short boxed slices.
//!
//! In a steady stream, about one tuple is freed for each new tuple. Its memory is still in the processor's cache,
//! whereas the allocator would return a block that was freed long ago.

const MAX_LENGTH: usize = 4;
const MAX_SLICES_PER_LENGTH: usize = 16;

/// A few unused slices of each length.
#[derive(Debug)]
pub(crate) struct SlicePool<T>([Vec<Box<[T]>>; MAX_LENGTH + 1]);

impl<T> Default for SlicePool<T> {
    fn default() -> SlicePool<T> {
        SlicePool(Default::default())
    }
}

impl<T> SlicePool<T> {
    /// Returns an empty vector with exactly this capacity.
    #[inline]
    pub(crate) fn take(&mut self, capacity: usize) -> Vec<T> {
        let unused = self.0.get_mut(capacity).and_then(Vec::pop);
        let mut items = unused.map_or_else(|| Vec::with_capacity(capacity), Vec::from);
        items.clear();
        items
    }

    #[inline]
    pub(crate) fn recycle(&mut self, slice: Box<[T]>) {
        if let Some(unused) = self.0.get_mut(slice.len()).filter(|unused| unused.len() < MAX_SLICES_PER_LENGTH) {
            unused.push(slice);
        }
    }
}
