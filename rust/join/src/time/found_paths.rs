//! Records in which streams each root path (`plan/streams/root_paths.rs`) has occurred.
//!
//! A root path has a slot, like a stream, with the stream sets that read it. Once the path has occurred in a stream,
//! those sets follow all documents of that stream. They wait for the inputs of all streams, in whose backlog a path may
//! yet occur.

use super::beginnings::EarliestTimes;
use super::clocks::{Clocks, NEVER};
use super::position::Position;
use super::watermarks::{OTHER_STREAMS, StreamSetTime, StreamSlot, StreamTime, Watermarks};
use crate::plan::streams::root_paths::RootPath;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};

impl Watermarks {
    /// Returns the slot of a root path, and adds the path if it is new.
    pub(super) fn add_path(&mut self, path: RootPath) -> StreamSlot {
        *self.path_slots.entry(path).or_insert_with(|| {
            self.streams.push(StreamTime { root_path: Some(path), ..StreamTime::default() });
            self.streams.len() - 1
        })
    }

    /// The stream of a slot, and the proxies of the root paths that have occurred in it.
    #[inline]
    pub(super) fn with_paths(&self, slot: StreamSlot) -> impl Iterator<Item = &StreamTime> {
        let stream = &self.streams[slot];
        [stream].into_iter().chain(stream.path_proxies.iter().map(|path| &self.streams[*path]))
    }

    /// A slot, and the root paths that have occurred in its stream.
    pub(crate) fn slots_with_paths(&self, slot: StreamSlot) -> impl Iterator<Item = StreamSlot> + use<> {
        [slot].into_iter().chain(self.streams[slot].found_paths.clone())
    }

    /// Each stream (`None`: the documents without one) with each root path that has occurred in it.
    pub(crate) fn found_paths(&self) -> impl Iterator<Item = (Option<&str>, RootPath)> {
        self.streams.iter().flat_map(|stream| {
            let paths = stream.found_paths.iter().filter_map(|path| self.streams[*path].root_path);
            paths.map(|path| (stream.name.as_deref(), path))
        })
    }

    /// The streams in which the root paths of a stream set, or of those upstream, have occurred.
    pub(crate) fn found_streams<'w>(&'w self, set: &'w StreamSetTime) -> impl Iterator<Item = Option<&'w str>> {
        let slots: BTreeSet<_> = set.origins.iter().flat_map(|origin| &self.streams[*origin].found_in).collect();
        slots.into_iter().map(|slot| self.streams[*slot].name.as_deref())
    }

    /// Records the root paths of a batch, before any of its documents is judged. A stream set that has had no document
    /// starts at the current time of its new streams. Returns whether a watermark went back ([`Self::expect_dated`]).
    #[inline]
    pub(crate) fn find_paths<'s>(&mut self, found: impl Iterator<Item = (Option<&'s str>, RootPath)>) -> bool {
        let mut links = Vec::new();
        for (stream, path) in found {
            let slot = self.register_stream(stream);
            if let Some(path) =
                self.path_slots.get(&path).copied().filter(|path| !self.streams[*path].readers.is_empty())
                && self.link(slot, path)
            {
                links.extend(self.streams[path].followers.iter().map(|position| (*position, slot)));
            }
        }
        !links.is_empty() && self.follow_streams(links)
    }

    /// Returns false if the path was known to occur in the stream. Otherwise the convoys are scattered.
    #[inline]
    fn link(&mut self, slot: StreamSlot, path: StreamSlot) -> bool {
        let Err(at) = self.streams[slot].found_paths.binary_search(&path) else { return false };
        self.scatter();
        self.streams[slot].found_paths.insert(at, path);
        self.streams[slot].path_proxies.push(path);
        self.streams[path].found_in.push(slot);
        true
    }

    /// Lets the stream set at each position follow a further stream. The convoys must be scattered.
    #[cold]
    fn follow_streams(&mut self, links: Vec<(u32, StreamSlot)>) -> bool {
        let mut added: BTreeMap<u32, Clocks> = BTreeMap::new();
        for (position, slot) in links {
            let stream = &mut self.streams[slot];
            if let Err(at) = stream.followers.binary_search(&position) {
                stream.followers.insert(at, position);
                self.link_count += 1;
                added.entry(position).or_default().merge(&stream.clocks);
                self.beginnings.adopt_stream(self.sets[position as usize].id, stream.name.as_deref());
            }
        }
        let mut goes_back = false;
        for (position, clocks) in added {
            let convoy = &mut self.convoys[position as usize];
            if convoy.clock().is_none() {
                convoy.position = Position::at(clocks, NEVER);
                // A report may count the documents of this batch, which the hold before it has kept from being late.
                let start = convoy.position.goal(self.lateness, convoy.hold.min(self.former_hold));
                self.move_to(position as usize, start);
            } else {
                if clocks.dated != NEVER {
                    goes_back |= convoy.position.follow_dated(clocks.dated.saturating_sub(self.lateness));
                }
                convoy.position.clocks.merge(&clocks);
            }
            let convoy = &mut self.convoys[position as usize];
            if convoy.position.is_lagging() && !self.mixed.contains(&position) {
                self.mixed.push(position);
            }
            if !std::mem::replace(&mut convoy.is_pending, true) {
                self.pending.push(position);
            }
            for slot in convoy.proxies.clone() {
                self.update_reader_times(slot);
            }
        }
        goes_back
    }

    /// Forgets where the root paths without readers have occurred, since nothing looks for them any longer.
    pub(super) fn forget_unread_paths(&mut self) {
        for path in 0..self.streams.len() {
            if self.streams[path].readers.is_empty() {
                for slot in std::mem::take(&mut self.streams[path].found_in) {
                    self.streams[slot].found_paths.retain(|found| *found != path);
                }
            }
        }
    }

    /// Encodes the found paths, and what else decides where a stream set starts when it finds its first stream.
    pub(super) fn save_paths(&self) -> Writer {
        let mut writer = Writer::default();
        let unnamed = &self.streams[OTHER_STREAMS].clocks;
        writer.write_i64(unnamed.latest);
        unnamed.write(&mut writer);
        writer.write_i64(self.former_hold);
        self.beginnings.of_streams.write(&mut writer);
        for (stream, path) in self.found_paths().collect::<BTreeSet<_>>() {
            writer.option(stream.map(str::as_bytes), Writer::block);
            writer.write_u64(path);
        }
        writer
    }

    /// Decodes [`Self::save_paths`], or no bytes at all. `sync_with` must follow.
    pub(super) fn restore_paths(&mut self, reader: &mut Reader<'_>) -> Read<()> {
        if reader.is_empty() {
            return Ok(());
        }
        self.streams[OTHER_STREAMS].clocks = Clocks::read(reader.read_i64()?, reader)?;
        self.former_hold = reader.read_i64()?;
        self.beginnings.of_streams = EarliestTimes::read(reader)?;
        while !reader.is_empty() {
            let slot = reader.option(Reader::text)?.map_or(OTHER_STREAMS, |name| self.add_stream(name.into()));
            let path = self.add_path(reader.read_u64()?);
            self.link(slot, path);
        }
        Ok(())
    }
}
