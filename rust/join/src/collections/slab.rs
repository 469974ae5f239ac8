//! A vector with reusable ids, which stores the tuples, values, watches and series of the join state.

use sardonyx_index::cache_lines::prefetch;

/// Items with small integer ids. The id of a removed item goes to the next new item, so a stale id may name another
/// item. Indexing panics for a vacant id.
#[derive(Clone, Debug)]
pub(crate) struct Slab<T> {
    items: Vec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Default for Slab<T> {
    fn default() -> Slab<T> {
        Slab { items: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slab<T> {
    pub(crate) fn insert(&mut self, item: T) -> u32 {
        match self.free.pop() {
            Some(id) => {
                self.items[id as usize] = Some(item);
                id
            }
            None => {
                self.items.push(Some(item));
                self.items.len() as u32 - 1
            }
        }
    }

    pub(crate) fn remove(&mut self, id: u32) -> Option<T> {
        let item = self.items.get_mut(id as usize)?.take()?;
        self.free.push(id);
        Some(item)
    }

    pub(crate) fn get(&self, id: u32) -> Option<&T> {
        self.items.get(id as usize)?.as_ref()
    }

    /// Starts loading an item, which need not exist.
    #[inline]
    pub(crate) fn prefetch(&self, id: u32) {
        self.items.get(id as usize).into_iter().for_each(prefetch);
    }

    pub(crate) fn count(&self) -> usize {
        self.items.len() - self.free.len()
    }

    /// An exclusive upper bound of all ids.
    pub(crate) fn id_limit(&self) -> usize {
        self.items.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.items.iter().enumerate().filter_map(|(id, item)| Some((id as u32, item.as_ref()?)))
    }
}

impl<T> std::ops::Index<u32> for Slab<T> {
    type Output = T;

    fn index(&self, id: u32) -> &T {
        self.items[id as usize].as_ref().expect("the number of an item that is there")
    }
}

impl<T> std::ops::IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, id: u32) -> &mut T {
        self.items[id as usize].as_mut().expect("the number of an item that is there")
    }
}
