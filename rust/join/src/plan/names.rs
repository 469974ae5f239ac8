//! Names of parts that are the same in every population, whatever numbers the parts have there.
//!
//! Saved states hold these names, so everything that is hashed here is part of their format, the canonical text of paths
//! included. See decision 0050 in `docs/internals/decisions.md`.

use super::compile::NO_PATH;
use super::conditions::{Condition, Searched};
use super::parts::{DefinitionId, EdgeId, OperandId, QueryId, Reading, SourceId, SourceKind};
use super::population::Population;
use super::query::{LATER, Test, Total};

use blake2::digest::consts::U32;
use blake2::{Blake2b, Digest};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A name: 256 bits of BLAKE2b over what the part is.
pub type Name = [u8; 32];

/// Names parts, each once.
pub struct Names<'p> {
    population: &'p Population,
    sources: HashMap<SourceId, Name, FixedState>,
    definitions: HashMap<DefinitionId, Name, FixedState>,
}

fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Name {
    let mut digest = Blake2b::<U32>::new();
    for part in parts {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    digest.finalize().into()
}

impl<'p> Names<'p> {
    /// Names of the parts of a population.
    pub fn new(population: &'p Population) -> Names<'p> {
        Names { population, sources: HashMap::default(), definitions: HashMap::default() }
    }

    /// The name of a source.
    pub fn source(&mut self, id: SourceId) -> Name {
        if let Some(known) = self.sources.get(&id) {
            return *known;
        }
        let population = self.population;
        let name = match &population.parts().sources[id].kind {
            SourceKind::Pattern { stream, path } => {
                let stream: &[&[u8]] = match stream {
                    Some(stream) => &[b"stream", stream.as_bytes()],
                    None => &[b"any"],
                };
                let path = population.paths().full_text(*path);
                digest(stream.iter().copied().chain([path.as_bytes()]))
            }
            SourceKind::Found(query) => {
                let query = self.query(*query);
                digest([b"found".as_slice(), &query])
            }
        };
        self.sources.insert(id, name);
        name
    }

    /// The name of a definition.
    pub fn definition(&mut self, id: DefinitionId) -> Name {
        if let Some(known) = self.definitions.get(&id) {
            return *known;
        }
        let population = self.population;
        let key = &population.parts().definitions[id].key;
        let source = self.source(key.source);
        let parent = key.parent.map_or([0; 32], |parent| self.definition(parent));
        let path = match population.parts().sources[key.source].kind {
            SourceKind::Pattern { .. } => population.paths().full_text(key.path),
            SourceKind::Found(_) if key.path == NO_PATH => "root".to_owned(),
            SourceKind::Found(_) => key.path.to_string(),
        };
        let name = digest([&source[..], &parent, path.as_bytes(), &key.copy.to_le_bytes()]);
        self.definitions.insert(id, name);
        name
    }

    /// The name of an operand.
    pub fn operand(&mut self, id: OperandId) -> Name {
        let operand = &self.population.parts().operands[id];
        let definition = self.definition(operand.definition);
        let reading = match operand.reading {
            Reading::Text(normal) => format!("{normal:?}"),
            Reading::Measure(number) => format!("measure {number}"),
            Reading::Whole(expression) => format!("whole {}", self.population.paths().full_text(expression)),
        };
        digest([&definition[..], reading.as_bytes()])
    }

    /// The name of an edge.
    pub fn edge(&mut self, id: EdgeId) -> Name {
        let edge = &self.population.parts().edges[id];
        let (left, right) = (self.operand(edge.left), self.operand(edge.right));
        digest([&left[..], &right])
    }

    /// The name of the series of a total, whatever its thresholds are.
    pub fn series(&mut self, total: &Total) -> Name {
        let (kind, values): (String, Vec<OperandId>) = match &total.test {
            Test::Rises { aggregate, value, .. } => (format!("{aggregate:?}"), value.iter().copied().collect()),
            Test::Holds(having) => {
                let kinds: Vec<_> = having.columns.kinds().collect();
                let values = having.columns.values.iter().map(|(_, operand)| *operand);
                (format!("{kinds:?} {}", having.columns.window), values.collect())
            }
        };
        let operands: Vec<Name> = total.keys.iter().chain(&values).map(|id| self.operand(*id)).collect();
        digest([kind.as_bytes(), &operands.concat()])
    }

    fn condition(&mut self, condition: &Condition) -> Name {
        let inputs = condition.form.inputs.iter();
        let inputs = inputs.map(|input| digest([&[u8::from(input.is_left)][..], &self.operand(input.operand)]));
        let inputs: Vec<Name> = inputs.collect();
        let searched = condition.searched.iter().map(|constant| match constant {
            Searched::Number(bits) => digest([&bits.to_le_bytes()[..]]),
            Searched::Millionths(count) => digest([&count.to_le_bytes()[..]]),
            Searched::String(text) => digest([text.as_bytes()]),
        });
        let searched: Vec<Name> = searched.collect();
        digest([b"where".as_slice(), condition.form.text.as_bytes(), &inputs.concat(), &searched.concat()])
    }

    /// The name of a query.
    pub fn query(&mut self, id: QueryId) -> Name {
        let key = &self.population.queries()[id].key;
        let mut edges: Vec<Name> = key.edges.iter().map(|edge| self.edge(*edge)).collect();
        edges.sort_unstable();
        let outputs: Vec<Name> = key
            .outputs
            .iter()
            .map(|output| {
                let name = self.definition(output.definition);
                digest([&[u8::from(output.is_left)][..], &name])
            })
            .collect();
        let lower = if key.named_lower == LATER { String::new() } else { format!(" from {}", key.named_lower) };
        let form = format!("{:?} {}{lower}", key.kind, key.window);
        let mut bounds: Vec<Name> = key
            .bounds
            .iter()
            .map(|bound| {
                let name = self.operand(bound.dimension.operand);
                digest([&[u8::from(bound.dimension.is_left)][..], &name, &bound.least.to_le_bytes()])
            })
            .collect();
        bounds.sort_unstable();
        let condition = key.condition.as_ref().map(|condition| self.condition(condition));
        let total = key.total.as_ref().map(|total| match &total.test {
            Test::Rises { is_strict, threshold, .. } => {
                digest([&self.series(total)[..], &[u8::from(*is_strict)], threshold.as_bytes()])
            }
            Test::Holds(having) => digest([&self.series(total)[..], &having.digest.to_le_bytes()]),
        });
        let quiet = key.quiet.as_ref().map(|keys| {
            let keys =
                keys.iter().map(|own| digest([&(own.place as u64).to_le_bytes()[..], &self.operand(own.operand)]));
            digest([b"quiet".as_slice(), &keys.collect::<Vec<Name>>().concat()])
        });
        let (edges, outputs) = (edges.concat(), outputs.concat());
        let optional = bounds.iter().chain(&condition).chain(&total).chain(&quiet);
        digest([form.as_bytes(), &edges, &outputs].into_iter().chain(optional.map(|name| &name[..])))
    }
}
