//! Times the four parts of matching, each beside a floor: `floors FILE...`, for XML files of one format.
//!
//! A floor is a loop that does only the work which no engine of this design can avoid. The fields are all attributes and
//! leaf elements. Each time is the best of many interleaved rounds.
#![allow(clippy::print_stdout)]

use hashbrown::HashMap;
use sardonyx_document::{Document, Limits, NodeId, NodeKind, Parser};
use sardonyx_index::build::bulk::{Registration, build};
use sardonyx_index::matcher::Inverted;
use sardonyx_index::{Dialect, Population};
use sardonyx_query::syntax::xpath::parser::StaticContext;
use std::collections::BTreeSet;
use std::hint::black_box;
use std::time::Instant;

const FILTERS: usize = 20_000;
const ROUNDS: usize = 200;
/// So many documents are timed, which keeps their trees in the CPU's cache, as they are after a parse.
const DOCUMENTS: usize = 20;

struct Sample {
    bytes: Vec<u8>,
    tree: Document,
    fields: Vec<NodeId>,
}

impl Sample {
    fn new(bytes: Vec<u8>) -> Option<Sample> {
        let tree = sardonyx_document::parse(&bytes, &Limits::default()).ok()?;
        let is_field = |id: &NodeId| match tree.node(*id).kind {
            NodeKind::Element => tree.children(*id).map(|child| tree.node(child).kind).eq([NodeKind::Text]),
            kind => kind == NodeKind::Attribute,
        };
        let fields = (tree.root_element() + 1..tree.len() as NodeId).filter(is_field).collect();
        Some(Sample { bytes, tree, fields })
    }

    fn values(&self) -> impl Iterator<Item = &[u8]> {
        self.fields.iter().map(|id| self.tree.value_bytes(*id))
    }

    /// The name of a field's parent, and the step from there.
    fn path(&self, id: NodeId) -> (&str, String) {
        let (node, name) = (self.tree.node(id), &self.tree.name(id).local);
        let axis = if node.kind == NodeKind::Attribute { "@" } else { "" };
        (&self.tree.name(node.parent).local, format!("{axis}{name}"))
    }
}

/// Returns a function that counts the filters which a document satisfies.
fn matcher(queries: &[&[String]]) -> impl FnMut(&Sample) -> usize + use<> {
    let context = StaticContext { ignore_namespaces: true, ..StaticContext::default() };
    let queries = queries.concat();
    let rows = (0..).zip(&queries).map(|(row, query)| Registration {
        row,
        id: query,
        stream: None,
        query,
        dialect: Dialect::XPath,
        context,
    });
    let (builder, refused) = build(rows.collect::<Vec<_>>().into_iter()).expect("the filters fit into a segment");
    assert!(refused.is_empty(), "{refused:?}");
    let (snapshot, matcher) = (Population::of(builder.freeze()).snapshot(), Inverted::default());
    let mut worker = matcher.worker(&snapshot);
    move |sample| matcher.match_document(&mut worker, &snapshot, &sample.tree, None).len()
}

/// The nanoseconds that each function takes for all samples.
fn best_times<const N: usize>(samples: &[Sample], timed: [&mut dyn FnMut(&Sample) -> usize; N]) -> [f64; N] {
    let mut best = [f64::MAX; N];
    for round in 0..2 * N * ROUNDS {
        // Each function runs twice in a row, so that it finds its data in the cache.
        let (at, began) = (round / 2 % N, Instant::now());
        black_box(samples.iter().map(&mut *timed[at]).sum::<usize>());
        best[at] = best[at].min(began.elapsed().as_nanos() as f64);
    }
    best
}

fn measure(samples: &[Sample]) {
    let fields = || {
        samples
            .iter()
            .flat_map(|sample| sample.fields.iter().map(move |id| (sample.path(*id), sample.tree.string_value(*id))))
    };
    let paths: BTreeSet<_> = fields().map(|(path, _)| path).collect();
    let absent: Vec<String> = (0..FILTERS).map(|number| format!("q{number:x}z")).collect();
    let drawn = || paths.iter().cycle().zip(&absent);
    let quotable: BTreeSet<_> = fields().filter(|(_, value)| value.len() < 80 && !value.contains('\'')).collect();
    // The engine skips values that are longer than all constants, so these constants are as long as the matching ones.
    let equalities: Vec<_> =
        drawn().map(|((parent, step), text)| format!("//{parent}[{step} = '{text:80}']")).collect();
    let searches: Vec<_> =
        drawn().map(|((parent, step), text)| format!("//{parent}[contains(lower-case({step}), 'x{text}')]")).collect();
    let matching: Vec<_> =
        quotable.iter().map(|((parent, step), text)| format!("//{parent}[{step} = '{text}']")).collect();

    let missing: HashMap<&[u8], u32> = absent.iter().map(String::as_bytes).zip(0..).collect();
    let mut present = missing.clone();
    present.extend(quotable.iter().map(|(_, value)| value.as_bytes()).zip(0..));
    let (mut parser, table) = (Parser::new(Limits::default()), black_box([0_u8; 4096]));
    let (mut text, mut nodes) = (Vec::new(), Vec::new());
    let walk = |constants| {
        let (constants, mut ids): (&HashMap<&[u8], u32>, _) = (constants, Vec::<u32>::new());
        move |sample: &Sample| {
            ids.clear();
            ids.extend(sample.values().filter(|value| value.len() <= 80).filter_map(|value| constants.get(value)));
            let steps = sample.tree.nodes().iter().map(|node| usize::from(table[node.name as usize % table.len()]));
            steps.sum::<usize>() + black_box(&ids).len()
        }
    };
    let mut with_matches = matcher(&[&equalities, &matching]);
    let matches: usize = samples.iter().map(&mut with_matches).sum();
    let [parse_floor, parse, walk_floor, walked, search_floor, searched, match_floor, matched] = best_times(
        samples,
        [
            // Finds the tags and quotes, copies the text, and writes the nodes. It checks nothing.
            &mut |sample| {
                text.clone_from(&sample.bytes);
                sample.tree.nodes().clone_into(&mut nodes);
                black_box((&text, &nodes));
                memchr::memchr2_iter(b'<', b'"', &sample.bytes).sum()
            },
            &mut |sample| parser.parse(&sample.bytes).map(|tree| parser.recycle(tree)).map_or(0, |()| 1),
            &mut walk(&missing),
            &mut matcher(&[&equalities]),
            // Reads one table entry for each byte, as an automaton would.
            &mut |sample| sample.values().flatten().map(|byte| usize::from(table[usize::from(*byte)])).sum(),
            &mut matcher(&[&equalities, &searches]),
            &mut walk(&present),
            &mut with_matches,
        ],
    );
    let (nodes, values) = (samples.iter().map(|sample| sample.tree.len()).sum(), fields().count());
    for (part, count, floor, engine) in [
        ("parsing, for a node", nodes, parse_floor, parse),
        ("walking and looking up, for a value", values, walk_floor, walked),
        ("a further test, for a value", values, search_floor, searched - walked),
        ("a match", matches, match_floor - walk_floor, matched - walked),
    ] {
        println!("  {part}: floor {:.1} ns, Sardonyx {:.1} ns", floor / count as f64, engine / count as f64);
    }
}

fn main() -> Result<(), &'static str> {
    let files = std::env::args().skip(1).step_by((std::env::args().len() / DOCUMENTS).max(1));
    let samples: Vec<_> = files.filter_map(|file| Sample::new(std::fs::read(file).ok()?)).take(DOCUMENTS).collect();
    println!("{} documents", samples.len());
    (!samples.is_empty()).then(|| measure(&samples)).ok_or("name some well-formed XML files")
}
