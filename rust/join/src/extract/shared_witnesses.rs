//! Extracts a document once for several populations, such as those of tenants with the same subscriptions.
//!
//! Populations with the same pattern nodes and operands under the same ids have identical witnesses. A *fingerprint*
//! recognises such populations.

use super::witnesses::{PublishedDocument, RootTexts, Witnesses, extract_with_texts};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::population::Population;
use blake2::digest::consts::U32;
use blake2::{Blake2b, Digest};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A larger population seldom equals another, and hashing it would slow down each of its edits.
const MAX_PATTERN_NODES: usize = 256;

/// Hashes everything that extraction reads from a population. Returns `None` if its witnesses are not to be shared.
fn fingerprint(population: &Population) -> Option<StableName> {
    let pattern_nodes = &population.parts().pattern_nodes;
    // The fingerprint does not cover the queries, on which doubts depend.
    if pattern_nodes.count() + population.parts().variants.count() > MAX_PATTERN_NODES
        || pattern_nodes.iter().any(|(_, pattern_node)| pattern_node.has_doubt_filter)
    {
        return None;
    }
    let (mut names, mut digest) = (StableNames::new(population), Blake2b::<U32>::new());
    digest.update(population.cost_limit().to_le_bytes());
    for (id, pattern_node) in pattern_nodes.iter().filter(|(_, pattern_node)| pattern_node.absolute_path.is_some()) {
        let counts = [pattern_node.loosest_bounds.len() as u32, pattern_node.operands.len() as u32];
        let structure =
            [id, pattern_node.key.source, pattern_node.key.parent.unwrap_or(id), pattern_node.has_filter.into()];
        structure.iter().chain(&counts).for_each(|number| digest.update(number.to_le_bytes()));
        digest.update(names.pattern_node(id));
        pattern_node.loosest_bounds.iter().for_each(|bound| digest.update(bound.to_le_bytes()));
        for operand in &pattern_node.operands {
            digest.update(operand.to_le_bytes());
            digest.update(names.operand(*operand));
        }
    }
    for (id, variant) in population.parts().variants.iter() {
        digest.update(format!(
            "{:?}",
            (id, variant.operand, variant.bound(), population.paths().full_text(variant.condition))
        ));
    }
    Some(digest.finalize().into())
}

/// A cache for one document. Even populations that differ share the serialised roots.
#[derive(Debug, Default)]
pub struct SharedWitnesses {
    texts: RootTexts,
    /// The key also says whether the witnesses include the XML of their roots.
    by_fingerprint: HashMap<(StableName, bool), Witnesses<'static>, FixedState>,
}

impl SharedWitnesses {
    pub(crate) fn get_or_extract(
        &mut self,
        population: &Population,
        published: PublishedDocument<'_>,
        wants_texts: bool,
    ) -> Witnesses<'static> {
        let SharedWitnesses { texts, by_fingerprint } = self;
        let mut search = || {
            let mut worker = population.worker();
            let found = extract_with_texts(population, &mut worker, published, wants_texts.then_some(&mut *texts));
            population.return_worker(worker);
            found.into_owned()
        };
        match *population.fingerprint.0.get_or_init(|| fingerprint(population)) {
            Some(name) => by_fingerprint.entry((name, wants_texts)).or_insert_with(search).clone(),
            None => search(),
        }
    }
}
