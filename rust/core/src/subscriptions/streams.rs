//! Which streams the subscriptions read.

use std::collections::BTreeMap;

use super::View;

impl View {
    /// How many subscriptions read each stream that no join publishes.
    pub fn input_streams(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for part in self.filters.segments.iter().filter(|part| !part.segment.streams().is_empty()) {
            let mut own = vec![0_usize; part.segment.streams().len() + 1];
            part.live().for_each(|subscription| own[part.segment.stream_of(subscription) as usize] += 1);
            for (name, count) in part.segment.streams().iter().zip(&own[1..]).filter(|(_, count)| **count > 0) {
                *counts.entry(&**name).or_default() += *count;
            }
        }
        for part in self.transformations.segments.iter() {
            for name in part.live().filter_map(|number| part.segment.subscription(number).stream.as_deref()) {
                *counts.entry(name).or_default() += 1;
            }
        }
        for (_, join) in self.joins.subscriptions().iter() {
            for name in join.reads.iter().map(|name| &**name) {
                *counts.entry(name).or_default() += 1;
            }
        }
        for published in self.joins.subscriptions().iter().filter_map(|(_, join)| join.publish.as_deref()) {
            counts.remove(published);
        }
        counts
    }
}
