//! The conversions of one segment, grouped so that the work for a document does not grow with the subscriptions.

use super::follow::{Follower, Unread, located};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::{Document, Node, NodeId, NodeKind};
use sardonyx_index::population::SnapshotSegment;
use sardonyx_index::{ANY_STREAM, EncodedConstant, Segment, Signature, StoredConstant};
use sardonyx_query::eval::{EvaluateError, Evaluator};
use sardonyx_query::ir::cells::{CompareOp, Expr, ExprId, NodeTest, Query, Type};
use sardonyx_query::ir::display::Printer;
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbol, SymbolCache};
use sardonyx_query::lint::conversions::{Conversion, Hop, Origin, find_conversions};
use sardonyx_query::lint::converter::Converter;
use smallvec::SmallVec;
use std::cell::OnceCell;
use std::sync::OnceLock;

/// For the suspects of one screen in one document, the search follows at most so many subscriptions.
const MOST_FOLLOWED: usize = 1000;
/// It follows so many even if every suspect is confirmed, so that a few of the affected subscriptions are named.
const LEAST_FOLLOWED: usize = 8;
/// A conversion whose operand has more different constants than this gets no screens.
const MOST_OPERANDS: usize = 16;
/// The cost of deriving a conversion, for each cell of its query.
const DERIVING: u32 = 16;

type Constants = SmallVec<StoredConstant, 4>;

/// A conversion that is tried at every node of some name, whatever the way to the node.
#[derive(Debug)]
struct Screen {
    /// Where it is tried; if that is unknown, its members are followed on every document.
    origin: Origin,
    /// The operand, and a row whose constants it has.
    operand: Option<(ExprId, u32)>,
    converter: Converter,
    /// Places in [`Screens::members`].
    members: Vec<u32>,
}

/// A conversion of a signature. Most are never followed, so only their numbers are kept until then.
#[derive(Debug)]
struct Member {
    signature: u32,
    conversion: u32,
    /// What deriving the conversion again costs. It is charged for every document, so that findings do not depend on others.
    cost: u32,
    ways: OnceLock<Box<Ways>>,
}

/// The different ways that the subscriptions of a signature take to a conversion.
#[derive(Debug)]
struct Ways {
    conversion: Conversion,
    /// One subscription for each way, sorted. Before it stands the number of a string that some node must have for the
    /// way to be open, if the conversion has such a guard.
    subscriptions: Vec<(Option<u32>, u32)>,
    /// Where the subscriptions of each such string begin.
    starts: HashMap<u32, u32, FixedState>,
}

#[derive(Debug)]
pub(super) struct Screens {
    part: SnapshotSegment<Segment>,
    /// The one subscription that counts, if not all do.
    only: Option<u32>,
    screens: Vec<Screen>,
    members: Vec<Member>,
    /// The screens of nodes that pass a name test, and all others.
    named: HashMap<Symbol, Vec<usize>, FixedState>,
    unnamed: Vec<usize>,
}

impl Screens {
    pub(super) fn new(part: SnapshotSegment<Segment>, only: Option<u32>) -> Screens {
        let segment = part.segment.clone();
        let (screens, members, named, unnamed) = Default::default();
        let mut all = Screens { part, only, screens, members, named, unnamed };
        let view = segment.view();
        let own = only.map(|subscription| view.signature_of(view.row_of(subscription)).number);
        let mut places: HashMap<(Origin, Converter, String), usize, FixedState> = HashMap::default();
        let (mut constants, mut cells) = (Vec::new(), Vec::new());
        for signature in own.map_or(0..view.signature_count(), |own| own..own + 1).map(|at| view.signature(at)) {
            let query = view.source(&signature);
            let found = find_conversions(query, None);
            let size = if found.is_empty() { 0 } else { query.extract(&mut cells) + 1 };
            let cost = size.saturating_mul(DERIVING);
            for (number, conversion) in (0..).zip(found) {
                let member = all.members.len() as u32;
                all.members.push(Member {
                    signature: signature.number,
                    conversion: number,
                    cost,
                    ways: OnceLock::new(),
                });
                let rows = all.operand_rows(&signature, &conversion);
                if conversion.origin == Origin::Unknown || rows.len() > MOST_OPERANDS {
                    let place = all.add(Origin::Unknown, None, conversion.converter);
                    all.screens[place].members.push(member);
                    continue;
                }
                for row in rows {
                    let text = conversion.operand.map_or_else(String::new, |operand| {
                        view.constants(&signature, row, &mut constants);
                        Printer { query, constants: &constants, symbols: segment.symbols(), prefixes: None }
                            .text(operand)
                    });
                    let place = *places.entry((conversion.origin, conversion.converter, text)).or_insert_with(|| {
                        all.add(
                            conversion.origin,
                            conversion.operand.map(|operand| (operand, row)),
                            conversion.converter,
                        )
                    });
                    all.screens[place].members.push(member);
                }
            }
        }
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.screens.is_empty()
    }

    fn add(&mut self, origin: Origin, operand: Option<(ExprId, u32)>, converter: Converter) -> usize {
        let place = self.screens.len();
        self.screens.push(Screen { origin, operand, converter, members: Vec::new() });
        match origin {
            Origin::Attributes(NodeTest::Name(symbol)) | Origin::Nodes(NodeTest::Name(symbol)) => {
                self.named.entry(symbol).or_default().push(place);
            }
            _ => self.unnamed.push(place),
        }
        place
    }

    /// The rows of a signature with their subscriptions, as far as they count.
    fn subscriptions(&self, signature: &Signature) -> impl Iterator<Item = (u32, u32)> {
        let view = self.part.segment.view();
        let rows = self.only.map(|own| view.row_of(own)).map_or(signature.rows.clone(), |row| row..row + 1);
        let pairs = rows.flat_map(move |row| view.subscriptions_of(row).map(move |subscription| (row, subscription)));
        pairs.filter(|(_, own)| self.only.is_none_or(|only| only == *own) && !self.part.removed.contains(*own))
    }

    /// One row for each different operand of a conversion; it stops behind [`MOST_OPERANDS`].
    fn operand_rows(&self, signature: &Signature, conversion: &Conversion) -> Vec<u32> {
        let view = self.part.segment.view();
        let slots = slots(view.source(signature), conversion.operand);
        let mut seen: HashSet<Constants, FixedState> = HashSet::default();
        let rows = self.subscriptions(signature).map(|(row, _)| row);
        let different =
            rows.filter(|row| seen.insert(slots.iter().map(|slot| view.value(signature, *row, *slot)).collect()));
        different.take(if slots.is_empty() { 1 } else { MOST_OPERANDS + 1 }).collect()
    }

    fn ways<'m>(&self, member: &'m Member) -> &'m Ways {
        member.ways.get_or_init(|| {
            let view = self.part.segment.view();
            let signature = view.signature(member.signature);
            let query = view.source(&signature);
            let number = member.conversion as usize;
            let conversion = find_conversions(query, Some(number)).swap_remove(number);
            let mut evaluated: Vec<ExprId> = conversion.operand.into_iter().collect();
            for hop in &conversion.hops {
                match *hop {
                    Hop::Root => {}
                    Hop::Step(step, applied) => evaluated.extend(query.list(step.predicates).take(applied)),
                    Hop::Select(expr) | Hop::Guard(expr, _) | Hop::Bind(_, _, expr) => evaluated.push(expr),
                }
            }
            let (slots, key) = (slots(query, evaluated), conversion.hops.iter().find_map(|hop| key_slot(query, *hop)));
            let mut seen: HashSet<(u32, Constants), FixedState> = HashSet::default();
            let mut subscriptions = Vec::new();
            for (row, subscription) in self.subscriptions(&signature) {
                let value = |slot: u32| view.value(&signature, row, slot);
                if seen.insert((self.part.segment.stream_of(subscription), slots.iter().copied().map(value).collect()))
                {
                    subscriptions.push((key.and_then(|slot| value(slot).as_string()), subscription));
                }
            }
            subscriptions.sort_unstable();
            let starts =
                (0..subscriptions.len()).rev().filter_map(|at| Some((subscriptions[at].0?, at as u32))).collect();
            Box::new(Ways { conversion, subscriptions, starts })
        })
    }

    /// Reports unreadable values, each with the id of a subscription that reads it. Gives whether it found all.
    pub(super) fn search(
        &self,
        (cache, symbols): &mut (SymbolCache, DocumentSymbols),
        document: &Document,
        stream: Option<&str>,
        left: &mut u64,
        report: &mut dyn FnMut(&str, Unread<'_>),
    ) -> bool {
        let segment = &*self.part.segment;
        symbols.fill_cached(document, segment.symbols(), cache);
        let mut search = Search {
            screens: self,
            evaluator: Evaluator::new(document, symbols, *left),
            stream: stream.and_then(|name| segment.stream_number(name)),
            strings: OnceCell::new(),
            left,
        };
        let mut is_complete = true;
        for own in self.contexts(document, symbols).chunk_by(|a, b| a.0 == b.0) {
            let nodes: SmallVec<NodeId, 16> = own.iter().map(|(_, node)| *node).collect();
            match search.screen(&self.screens[own[0].0 as usize], &nodes, report) {
                Ok(found_all) => is_complete &= found_all,
                Err(_) => return false,
            }
        }
        is_complete
    }

    /// The place of each screen with each node at which it is tried, sorted.
    fn contexts(&self, document: &Document, symbols: &DocumentSymbols) -> Vec<(u32, NodeId)> {
        let (mut named, mut ends) = (Vec::new(), vec![0]);
        for (name, expanded) in symbols.expanded.iter().enumerate() {
            for places in std::iter::once(expanded).chain(symbols.others(name)).filter_map(|it| self.named.get(it)) {
                named.extend_from_slice(places);
            }
            ends.push(named.len());
        }
        let (mut contexts, mut wildcards) = (Vec::new(), Vec::new());
        for &place in &self.unnamed {
            match self.screens[place].origin {
                Origin::Root | Origin::Unknown => contexts.push((place as u32, 0)),
                _ => wildcards.push(place),
            }
        }
        for (id, node) in (0..).zip(document.nodes()) {
            for places in [&named[ends[node.name as usize]..ends[node.name as usize + 1]], &wildcards] {
                let tried = places.iter().filter(|place| is_of_kind(self.screens[**place].origin, node.kind));
                tried.for_each(|place| contexts.push((*place as u32, id)));
            }
        }
        contexts.sort_unstable();
        contexts
    }
}

/// Whether a node of some kind may come from an origin, apart from its name.
fn is_of_kind(origin: Origin, kind: NodeKind) -> bool {
    match origin {
        Origin::Attributes(_) => kind == NodeKind::Attribute,
        Origin::Nodes(NodeTest::Name(_) | NodeTest::Any) => kind == NodeKind::Element,
        Origin::Nodes(NodeTest::Text) => kind == NodeKind::Text,
        _ => kind != NodeKind::Attribute,
    }
}

/// The slots of the constants in some expressions.
fn slots(query: Query<'_>, expressions: impl IntoIterator<Item = ExprId>) -> Vec<u32> {
    let (mut open, mut found): (Vec<u32>, _) = (expressions.into_iter().collect(), Vec::new());
    while let Some(id) = open.pop() {
        found.extend(query.cells[id as usize].slot());
        query.cells[id as usize].map_references(|part| {
            open.push(part);
            part
        });
    }
    found
}

/// The slot of the string in a guard such as `symbol = 'X'`.
fn key_slot(query: Query<'_>, hop: Hop) -> Option<u32> {
    let Hop::Guard(guard, true) = hop else { return None };
    let (Expr::Compare(CompareOp::Equal, a, b) | Expr::General(CompareOp::Equal, a, b)) = query.expr(guard) else {
        return None;
    };
    [(a, b), (b, a)].into_iter().find_map(|(nodes, constant)| match query.expr(constant) {
        Expr::StringConstant(slot) if query.facts(nodes).kind() == Type::NodeSet => Some(slot),
        _ => None,
    })
}

/// The search of one segment in one document.
struct Search<'s, 'd> {
    screens: &'d Screens,
    evaluator: Evaluator<'d>,
    stream: Option<u32>,
    /// The segment's strings that are values of nodes, sorted.
    strings: OnceCell<Vec<u32>>,
    left: &'s mut u64,
}

impl<'d> Search<'_, 'd> {
    /// The unreadable values on a way from some nodes, with the constants of a row.
    fn read(
        &mut self,
        row: u32,
        hops: &[Hop],
        nodes: &[NodeId],
        conversion: (Option<ExprId>, Converter),
    ) -> Result<Vec<Unread<'d>>, EvaluateError> {
        let view = self.screens.part.segment.view();
        let signature = view.signature_of(row);
        let (mut constants, mut found) = (Vec::new(), Vec::new());
        view.constants(&signature, row, &mut constants);
        let query = view.source(&signature);
        let mut follower = Follower { evaluator: &mut self.evaluator, left: self.left, query, constants: &constants };
        follower.read(hops, nodes.iter().copied().map(located).collect(), conversion, &mut found)?;
        Ok(found)
    }

    /// Reports the suspects of a screen that subscriptions get to. Gives whether that is settled for all suspects.
    fn screen(
        &mut self,
        screen: &Screen,
        nodes: &[NodeId],
        report: &mut dyn FnMut(&str, Unread<'_>),
    ) -> Result<bool, EvaluateError> {
        let (screens, mut unconfirmed) = (self.screens, None);
        if screen.origin != Origin::Unknown {
            let (operand, row) = screen.operand.unzip();
            let suspects = self.read(row.unwrap_or(0), &[], nodes, (operand, screen.converter))?;
            if suspects.is_empty() {
                return Ok(true);
            }
            unconfirmed = Some(suspects.iter().map(|suspect| suspect.node).collect::<HashSet<NodeId, FixedState>>());
        }
        let (segment, mut followed) = (&*screens.part.segment, 0);
        for &member in &screen.members {
            let member = &screens.members[member as usize];
            *self.left = self.left.checked_sub(member.cost.into()).ok_or(EvaluateError::CostLimit { limit: 0 })?;
            let ways = screens.ways(member);
            let Conversion { hops, operand, converter, .. } = &ways.conversion;
            for subscription in self.open(ways) {
                let is_settled = unconfirmed.as_ref().is_some_and(HashSet::is_empty);
                if followed >= if is_settled { LEAST_FOLLOWED } else { MOST_FOLLOWED } {
                    return Ok(is_settled);
                }
                followed += 1;
                for unread in self.read(segment.view().row_of(subscription), hops, &[0], (*operand, *converter))? {
                    unconfirmed.as_mut().map(|nodes| nodes.remove(&unread.node));
                    report(segment.ids().get(subscription), unread);
                }
            }
        }
        Ok(true)
    }

    /// The subscriptions whose ways may be open in this document; it stops behind [`MOST_FOLLOWED`].
    fn open(&self, ways: &Ways) -> Vec<u32> {
        let (segment, all, mut open) = (&*self.screens.part.segment, &ways.subscriptions[..], Vec::new());
        let reads_stream = |subscription: &u32| {
            let wanted = segment.stream_of(*subscription);
            wanted == ANY_STREAM || Some(wanted) == self.stream
        };
        let mut add = |run: &mut dyn Iterator<Item = &(Option<u32>, u32)>| {
            let room = MOST_FOLLOWED + 1 - open.len();
            open.extend(run.map(|(_, subscription)| *subscription).filter(reads_stream).take(room));
        };
        if !matches!(all, [(Some(_), _), ..]) {
            add(&mut all.iter());
        } else if all.len() <= self.strings().len() / 4 {
            add(&mut all.iter().filter(|(key, _)| key.is_some_and(|key| self.strings().binary_search(&key).is_ok())));
        } else {
            for (string, start) in self.strings().iter().filter_map(|string| ways.starts.get_key_value(string)) {
                add(&mut all[*start as usize..].iter().take_while(|(key, _)| *key == Some(*string)));
            }
        }
        open
    }

    fn strings(&self) -> &[u32] {
        self.strings.get_or_init(|| {
            let (view, document) = (self.screens.part.segment.view(), self.evaluator.document());
            // A text node that is all the text of its parent adds nothing.
            let is_repeated = |node: &Node| {
                let parent = document.node(node.parent);
                node.kind == NodeKind::Text && (node.start, node.end) == (parent.start, parent.end)
            };
            let nodes = (0..).zip(document.nodes()).filter(|(_, node)| !is_repeated(node));
            let mut strings: Vec<u32> =
                nodes.filter_map(|(id, _)| view.find_string(document.string_value(id))).collect();
            strings.sort_unstable();
            strings.dedup();
            strings
        })
    }
}
