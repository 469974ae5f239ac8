//! Stable names: hashes that identify a part of the plan in every population.
//!
//! The ids of sources, pattern nodes and operands depend on the order of registration. Saved states refer to them by
//! stable names instead, and so can be restored with other subscriptions. **Everything that is hashed here is part of
//! the stored format**, including the canonical text of paths and the `Debug` output of enums. See decision 0050 in
//! `DECISIONS.md`.

use crate::plan::conditions::{Condition, IndexedConstant};
use crate::plan::parts::{EdgeId, NO_PATH, OperandId, PatternNodeId, QueryId, Reading, SourceId, SourceKind};
use crate::plan::patterns::paths::Paths;
use crate::plan::population::Population;
use crate::plan::query::{Total, TotalTest};
use blake2::digest::consts::U32;
use blake2::{Blake2b, Digest};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A 256-bit BLAKE2b hash of a part's content.
pub(crate) type StableName = [u8; 32];

/// Computes the stable names of one population, and caches those that other names are built from.
pub(crate) struct StableNames<'p> {
    population: &'p Population,
    sources: HashMap<SourceId, StableName, FixedState>,
    pattern_nodes: HashMap<PatternNodeId, StableName, FixedState>,
    /// The steps that are named with another lower bound than their own, or with none.
    lower_bounds: Vec<(QueryId, Option<i64>)>,
}

/// Hashes byte strings, each after its length, so that their boundaries are unambiguous.
pub(crate) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> StableName {
    let mut digest = Blake2b::<U32>::new();
    for part in parts {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    digest.finalize().into()
}

pub(crate) fn reading_name(paths: &Paths, reading: Reading) -> String {
    match reading {
        Reading::Text(normal) => format!("{normal:?}"),
        Reading::Measure(number) | Reading::Members(number) | Reading::Test(number) => format!("measure {number}"),
        Reading::Verbatim(expression) => format!("whole {}", paths.full_text(expression)),
        // See `StableNames::stored_operand`.
        Reading::Mention(_) => "mention".to_owned(),
    }
}

impl<'p> StableNames<'p> {
    pub(crate) fn new(population: &'p Population) -> StableNames<'p> {
        StableNames::with_lower_bounds(population, Vec::new())
    }

    pub(crate) fn with_lower_bounds(
        population: &'p Population,
        lower_bounds: Vec<(QueryId, Option<i64>)>,
    ) -> StableNames<'p> {
        StableNames { population, sources: HashMap::default(), pattern_nodes: HashMap::default(), lower_bounds }
    }

    pub(crate) fn source(&mut self, id: SourceId) -> StableName {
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
            SourceKind::StepGroup { id, .. } => digest([b"step group".as_slice(), &id.to_le_bytes()]),
            SourceKind::PartialMatches(query) => {
                let query = self.query(*query);
                digest([b"found".as_slice(), &query])
            }
        };
        self.sources.insert(id, name);
        name
    }

    pub(crate) fn pattern_node(&mut self, id: PatternNodeId) -> StableName {
        if let Some(known) = self.pattern_nodes.get(&id) {
            return *known;
        }
        let population = self.population;
        let key = &population.parts().pattern_nodes[id].key;
        let source = self.source(key.source);
        let parent = key.parent.map_or([0; 32], |parent| self.pattern_node(parent));
        let path = match population.parts().sources[key.source].kind {
            SourceKind::Pattern { .. } => population.paths().full_text(key.path),
            _ if key.path == NO_PATH => "root".to_owned(),
            _ => key.path.to_string(),
        };
        let name = digest([&source[..], &parent, path.as_bytes(), &key.copy.to_le_bytes()]);
        self.pattern_nodes.insert(id, name);
        name
    }

    pub(crate) fn operand(&mut self, id: OperandId) -> StableName {
        let operand = &self.population.parts().operands[id];
        let pattern_node = self.pattern_node(operand.pattern_node);
        digest([&pattern_node[..], reading_name(self.population.paths(), operand.reading).as_bytes()])
    }

    /// The name under which the values of an operand are stored. The calls of `sx:mentions` at one pattern node have one
    /// stable name, so if there are several, this name includes the arguments.
    pub(crate) fn stored_operand(&mut self, id: OperandId) -> StableName {
        let parts = self.population.parts();
        let is_ambiguous = parts.mentions_at(&parts.pattern_nodes[parts.operands[id].pattern_node]).count() > 1;
        self.mention(id).filter(|_| is_ambiguous).unwrap_or_else(|| self.operand(id))
    }

    /// Returns each name under which values may be stored, with an operand that gets them. The values under the common
    /// name of several calls go to all of them: the calls that came later are too new to see those values.
    pub(crate) fn stored_operands(&mut self) -> Vec<(StableName, OperandId)> {
        let mut named = Vec::new();
        for (id, _) in self.population.parts().operands.iter() {
            named.extend([self.operand(id)].into_iter().chain(self.mention(id)).map(|name| (name, id)));
        }
        named
    }

    /// The name of a call of `sx:mentions` with its arguments, or `None` for another operand.
    fn mention(&mut self, id: OperandId) -> Option<StableName> {
        let Reading::Mention(call) = self.population.parts().operands[id].reading else { return None };
        let paths = [Some(call.path), call.structured, call.references];
        let [path, structured, references] =
            paths.map(|path| path.map(|path| self.population.paths().full_text(path)).unwrap_or_default());
        let role = [u8::from(call.is_left), u8::from(call.has_texts)];
        Some(digest([&self.operand(id)[..], &role, path.as_bytes(), structured.as_bytes(), references.as_bytes()]))
    }

    pub(crate) fn edge(&mut self, id: EdgeId) -> StableName {
        let edge = &self.population.parts().edges[id];
        let (left, right) = (self.operand(edge.left), self.operand(edge.right));
        digest([&left[..], &right])
    }

    /// Names the series of a total. The constants after `HAVING` do not count, so all totals of a grouping get the same
    /// name.
    pub(crate) fn series(&mut self, total: &Total) -> StableName {
        self.series_name(total, false)
    }

    /// Like [`Self::series`], but includes the window of a general `HAVING`. The names of queries contain it.
    pub(crate) fn series_of_window(&mut self, total: &Total) -> StableName {
        self.series_name(total, true)
    }

    fn series_name(&mut self, total: &Total, has_window: bool) -> StableName {
        let (kind, values): (String, Vec<OperandId>) = match &total.test {
            TotalTest::Rising { aggregate, value, .. } => (format!("{aggregate:?}"), value.iter().copied().collect()),
            TotalTest::General(having) => {
                let kinds: Vec<_> = having.columns.kinds().collect();
                let values = having.columns.values.iter().map(|(_, operand)| *operand);
                (
                    if has_window { format!("{kinds:?} {}", having.window) } else { format!("{kinds:?}") },
                    values.collect(),
                )
            }
        };
        let operands: Vec<StableName> = total.keys.iter().chain(&values).map(|id| self.operand(*id)).collect();
        digest([kind.as_bytes(), &operands.concat()])
    }

    fn condition(&mut self, condition: &Condition) -> StableName {
        let inputs = condition.form.inputs.iter();
        let inputs = inputs.map(|input| digest([&[u8::from(input.is_left)][..], &self.operand(input.operand)]));
        let inputs: Vec<StableName> = inputs.collect();
        let constants = condition.constants.iter().map(|constant| match constant {
            IndexedConstant::Number(bits) => digest([&bits.to_le_bytes()[..]]),
            IndexedConstant::Millionths(count) => digest([&count.to_le_bytes()[..]]),
            IndexedConstant::String(text) => digest([text.as_bytes()]),
        });
        let constants: Vec<StableName> = constants.collect();
        digest([b"where".as_slice(), condition.form.text.as_bytes(), &inputs.concat(), &constants.concat()])
    }

    /// Edges and bounds are sorted by name, because their order in the key depends on ids. A feature that the query
    /// does not use adds nothing to the hash.
    pub(crate) fn query(&mut self, id: QueryId) -> StableName {
        let key = &self.population.queries()[id].key;
        let mut edges: Vec<StableName> = key.edges.iter().map(|edge| self.edge(*edge)).collect();
        edges.sort_unstable();
        let outputs: Vec<StableName> = key
            .outputs
            .iter()
            .map(|output| {
                let name = self.pattern_node(output.pattern_node);
                digest([&[u8::from(output.is_left)][..], &name])
            })
            .collect();
        let replaced = self.lower_bounds.iter().find(|(step, _)| *step == id);
        let lower = replaced.map_or((key.named_min_gap != 0).then_some(key.named_min_gap), |(_, lower)| *lower);
        let lower = lower.map(|lower| format!(" from {lower}")).unwrap_or_default();
        let form = format!("{:?} {}{lower}", key.kind, key.window);
        let mut bounds: Vec<StableName> = key
            .bounds
            .iter()
            .map(|bound| {
                let name = self.operand(bound.dimension.operand);
                digest([&[u8::from(bound.dimension.is_left)][..], &name, &bound.min.to_le_bytes()])
            })
            .collect();
        bounds.sort_unstable();
        let condition = key.condition.as_ref().map(|condition| self.condition(condition));
        let total = key.total.as_ref().map(|total| match &total.test {
            TotalTest::Rising { is_strict, threshold, .. } => {
                digest([&self.series(total)[..], &[u8::from(*is_strict)], threshold.as_bytes()])
            }
            TotalTest::General(having) => digest([&self.series_of_window(total)[..], &having.digest.to_le_bytes()]),
        });
        let quiet = key.quiet.as_ref().map(|keys| {
            let keys =
                keys.iter().map(|key| digest([&(key.position as u64).to_le_bytes()[..], &self.operand(key.operand)]));
            digest([b"quiet".as_slice(), &keys.collect::<Vec<StableName>>().concat()])
        });
        let (edges, outputs) = (edges.concat(), outputs.concat());
        let optional = bounds.iter().chain(&condition).chain(&total).chain(&quiet);
        digest([form.as_bytes(), &edges, &outputs].into_iter().chain(optional.map(|name| &name[..])))
    }
}
