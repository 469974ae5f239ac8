//! Witnesses that several populations share: those with the same patterns under the same numbers find the same.

use super::witnesses::{Published, RootTexts, Witnesses, witnesses_with};
use crate::plan::names::{Name, Names};
use crate::plan::population::Population;
use blake2::digest::consts::U32;
use blake2::{Blake2b, Digest};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A population with more definitions is seldom like another, and hashing them would slow each of its changes.
const MOST_DEFINITIONS: usize = 256;

fn fingerprint(population: &Population) -> Option<Name> {
    let definitions = &population.parts().definitions;
    // Doubts also depend on the queries.
    if definitions.count() > MOST_DEFINITIONS || definitions.iter().any(|(_, definition)| definition.finds_doubts) {
        return None;
    }
    let (mut names, mut digest) = (Names::new(population), Blake2b::<U32>::new());
    digest.update(population.cost_limit().to_le_bytes());
    for (id, definition) in definitions.iter().filter(|(_, definition)| definition.from_root.is_some()) {
        let counts = [definition.loosest.len() as u32, definition.operands.len() as u32];
        let place = [id, definition.key.source, definition.key.parent.unwrap_or(id), definition.is_listed.into()];
        place.iter().chain(&counts).for_each(|number| digest.update(number.to_le_bytes()));
        digest.update(names.definition(id));
        definition.loosest.iter().for_each(|bound| digest.update(bound.to_le_bytes()));
        for operand in &definition.operands {
            digest.update(operand.to_le_bytes());
            digest.update(names.operand(*operand));
        }
    }
    Some(digest.finalize().into())
}

/// What the populations that read one document have found in it so far.
#[derive(Debug, Default)]
pub struct SharedWitnesses {
    texts: RootTexts,
    /// By fingerprint, and by whether they have texts.
    known: HashMap<(Name, bool), Witnesses<'static>, FixedState>,
}

impl SharedWitnesses {
    /// The witnesses of a population, with the XML text of roots if it `wants_texts`.
    pub(crate) fn of(
        &mut self,
        population: &Population,
        published: Published<'_>,
        wants_texts: bool,
    ) -> Witnesses<'static> {
        let SharedWitnesses { texts, known } = self;
        let mut search = || {
            let mut worker = population.worker();
            let found = witnesses_with(population, &mut worker, published, wants_texts.then_some(&mut *texts));
            population.give_back(worker);
            found.into_owned()
        };
        match *population.fingerprint.0.get_or_init(|| fingerprint(population)) {
            Some(name) => known.entry((name, wants_texts)).or_insert_with(search).clone(),
            None => search(),
        }
    }
}
