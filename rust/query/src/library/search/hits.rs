//! The terms that have made searches true in one document, with their places.

use super::located::{Beginning, LocatedText, Passage};
use super::{Search, Term};
use crate::library::{Environment, Failure, Item, Meter, Outcome, atomize};
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;
use std::ops::Range;
use std::sync::{Arc, PoisonError, RwLock};

/// The parsed searches are forgotten when their texts have more bytes. They take about ten times as many.
const CACHED_BYTES: usize = 8 << 20;

/// A term in one text.
#[derive(Debug)]
pub struct Hit {
    /// As it is written, without quotation marks.
    pub term: Arc<str>,
    /// None if a string was searched.
    pub node: Option<NodeId>,
    /// The bytes of its occurrences in the visible text, ascending.
    pub spans: Vec<Range<usize>>,
    /// Around the first of them.
    pub passage: Passage,
    /// The place of the text among those of the [`HitFinder`].
    text: usize,
}

#[derive(Debug)]
struct Sought {
    written: Arc<str>,
    pattern: Box<str>,
    beginning: Beginning,
}

impl Sought {
    fn of(term: Term<'_>) -> Sought {
        Sought {
            written: term.written.into(),
            beginning: Beginning::of_pattern(&term.pattern),
            pattern: term.pattern.into(),
        }
    }
}

/// A [`Search`] that owns its texts.
#[derive(Debug)]
enum Parsed {
    Term(Sought),
    Near([Box<[Sought]>; 2], u32),
    Not(Box<Parsed>),
    All(Box<[Parsed]>),
    Any(Box<[Parsed]>),
}

impl Parsed {
    fn of(search: Search<'_>) -> Parsed {
        match search {
            Search::Term(term) => Parsed::Term(Sought::of(term)),
            Search::Near(near) => {
                Parsed::Near(near.sides.map(|side| side.into_iter().map(Sought::of).collect()), near.distance)
            }
            Search::Not(part) => Parsed::Not(Box::new(Parsed::of(*part))),
            Search::All(parts) => Parsed::All(parts.into_iter().map(Parsed::of).collect()),
            Search::Any(parts) => Parsed::Any(parts.into_iter().map(Parsed::of).collect()),
        }
    }
}

/// Searches by their texts, and the bytes of these.
type Cache = (HashMap<Box<str>, Arc<Parsed>, RandomState>, usize);

/// The searches whose hits were asked for, so that each is parsed once. Threads share it.
#[derive(Debug, Default)]
pub struct ParsedSearches {
    known: RwLock<Cache>,
}

impl ParsedSearches {
    fn get(&self, text: &str) -> Outcome<Arc<Parsed>> {
        if let Some(parsed) = self.known.read().unwrap_or_else(PoisonError::into_inner).0.get(text) {
            return Ok(parsed.clone());
        }
        let parsed = Arc::new(Parsed::of(Search::parse(text).map_err(|cause| Failure::dynamic("FORG0001", cause))?));
        let (known, bytes) = &mut *self.known.write().unwrap_or_else(PoisonError::into_inner);
        if *bytes > CACHED_BYTES {
            known.clear();
            *bytes = 0;
        }
        *bytes += text.len();
        known.insert(text.into(), parsed.clone());
        Ok(parsed)
    }
}

/// A node or string that has been searched.
#[derive(Debug)]
struct SearchedText {
    node: Option<NodeId>,
    located: LocatedText,
    /// For each term that was looked for, as it is written, the number of its hit.
    hits: HashMap<Arc<str>, Option<u32>, RandomState>,
}

/// Finds the hits of any number of searches in one document. Equal hits of several searches have one number.
#[derive(Debug)]
pub struct HitFinder<'p> {
    searches: &'p ParsedSearches,
    texts: Vec<SearchedText>,
    /// The places of nodes in `texts`.
    nodes: HashMap<NodeId, usize, RandomState>,
    /// The places of strings in `texts`.
    strings: HashMap<Box<str>, usize, RandomState>,
    hits: Vec<Hit>,
}

impl<'p> HitFinder<'p> {
    /// One that has found nothing yet.
    pub fn new(searches: &'p ParsedSearches) -> HitFinder<'p> {
        HitFinder {
            searches,
            texts: Vec::new(),
            nodes: HashMap::default(),
            strings: HashMap::default(),
            hits: Vec::new(),
        }
    }

    /// All hits so far, by their numbers.
    pub fn hits(&self) -> &[Hit] {
        &self.hits
    }

    /// The same, for keeping.
    pub fn into_hits(self) -> Vec<Hit> {
        self.hits
    }

    /// Orders some numbers by node and term. The hits of one term in one text, as in several `NEAR`s, become one.
    pub(crate) fn arrange(&mut self, numbers: &mut Vec<u32>, meter: &mut Meter) -> Outcome<()> {
        numbers.sort_unstable_by(|a, b| {
            let (a_hit, b_hit) = (&self.hits[*a as usize], &self.hits[*b as usize]);
            (a_hit.node, a_hit.text, &a_hit.term, a).cmp(&(b_hit.node, b_hit.text, &b_hit.term, b))
        });
        numbers.dedup();
        let mut kept = 0;
        let mut first = 0;
        while first < numbers.len() {
            let Hit { text, term, .. } = &self.hits[numbers[first] as usize];
            let is_alike = |number: &&u32| {
                self.hits[**number as usize].text == *text && self.hits[**number as usize].term == *term
            };
            let end = first + 1 + numbers[first + 1..].iter().take_while(is_alike).count();
            numbers[kept] = if end == first + 1 { numbers[first] } else { self.united(&numbers[first..end], meter)? };
            kept += 1;
            first = end;
        }
        numbers.truncate(kept);
        Ok(())
    }

    /// The number of a hit with all occurrences of several that have one term and text.
    fn united(&mut self, numbers: &[u32], meter: &mut Meter) -> Outcome<u32> {
        let mut spans = Vec::from_iter(numbers.iter().flat_map(|number| self.hits[*number as usize].spans.clone()));
        spans.sort_unstable_by_key(|span| span.start);
        spans.dedup();
        let Hit { term, text, .. } = &self.hits[numbers[0] as usize];
        Ok(self.add(&term.clone(), *text, spans, meter)?.unwrap_or(numbers[0]))
    }

    /// Whether some items satisfy a search. If they do, the numbers of its hits are appended to `found`.
    pub(crate) fn search<'d>(
        &mut self,
        items: &[Item<'d>],
        search: &str,
        environment: &mut Environment<'d, '_>,
        found: &mut Vec<u32>,
    ) -> Outcome<bool> {
        environment.meter.charge_text(search.len())?;
        let parsed = self.searches.get(search)?;
        let texts =
            items.iter().map(|item| self.text(item, environment)).collect::<Outcome<smallvec::SmallVec<usize, 8>>>()?;
        self.holds(&parsed, &texts, environment.meter, found)
    }

    /// The place of an item in `texts`.
    fn text<'d>(&mut self, item: &Item<'d>, environment: &mut Environment<'d, '_>) -> Outcome<usize> {
        let place = self.texts.len();
        let (node, located) = if let Item::Node(id) = *item {
            if let Some(known) = self.nodes.get(&id) {
                return Ok(*known);
            }
            let document = environment.document;
            environment.meter.charge(u64::from(document.node(id).last.saturating_sub(id)))?;
            environment.meter.charge_made(size_of::<SearchedText>() + document.string_value(id).len())?;
            self.nodes.insert(id, place);
            (Some(id), LocatedText::of_node(document, id))
        } else {
            let text = atomize(item, environment)?.to_text();
            environment.meter.charge_made(text.len())?;
            if let Some(known) = self.strings.get(&*text) {
                return Ok(*known);
            }
            environment.meter.charge_made(size_of::<SearchedText>())?;
            self.strings.insert((*text).into(), place);
            (None, LocatedText::of_html(&text))
        };
        let hits = HashMap::with_capacity_and_hasher((located.text().len() / 16).min(256), RandomState::default());
        self.texts.push(SearchedText { node, located, hits });
        Ok(place)
    }

    fn holds(&mut self, search: &Parsed, texts: &[usize], meter: &mut Meter, found: &mut Vec<u32>) -> Outcome<bool> {
        let before = found.len();
        let held = match search {
            Parsed::Term(term) => {
                meter.charge(texts.len() as u64)?;
                for text in texts {
                    if self.texts[*text].located.may_have(term.beginning) {
                        found.extend(self.term_hit(term, *text, meter)?);
                    }
                }
                return Ok(found.len() > before);
            }
            Parsed::Near(sides, distance) => {
                for text in texts {
                    self.near_hits(sides, *distance, *text, meter, found)?;
                }
                return Ok(found.len() > before);
            }
            Parsed::Not(part) => !self.holds(part, texts, meter, found)?,
            Parsed::All(parts) => {
                let mut outcomes = parts.iter().map(|part| self.holds(part, texts, meter, found));
                outcomes.find(|held| !matches!(held, Ok(true))).unwrap_or(Ok(true))?
            }
            Parsed::Any(parts) => parts
                .iter()
                .try_fold(false, |any, part| self.holds(part, texts, meter, found).map(|held| any | held))?,
        };
        if !held {
            found.truncate(before);
        }
        Ok(held)
    }

    fn term_hit(&mut self, term: &Sought, text: usize, meter: &mut Meter) -> Outcome<Option<u32>> {
        if let Some(known) = self.texts[text].hits.get(&term.written) {
            return Ok(*known);
        }
        meter.charge_made(size_of::<(Arc<str>, Option<u32>)>())?;
        let spans = self.texts[text].located.spans(&term.pattern, meter)?;
        let hit = self.add(&term.written, text, spans, meter)?;
        self.texts[text].hits.insert(term.written.clone(), hit);
        Ok(hit)
    }

    fn near_hits(
        &mut self,
        sides: &[Box<[Sought]>; 2],
        distance: u32,
        text: usize,
        meter: &mut Meter,
        found: &mut Vec<u32>,
    ) -> Outcome<()> {
        let located = &self.texts[text].located;
        meter.charge((sides[0].len() + sides[1].len()) as u64)?;
        if sides.iter().all(|side| side.iter().any(|term| located.may_have(term.beginning))) {
            let patterns = sides.each_ref().map(|side| side.iter().map(|term| &*term.pattern).collect());
            for (term, spans) in sides.iter().flatten().zip(located.near_spans(patterns, distance, meter)?) {
                found.extend(self.add(&term.written, text, spans, meter)?);
            }
        }
        Ok(())
    }

    /// The number of a new hit, if there is an occurrence.
    fn add(
        &mut self,
        term: &Arc<str>,
        text: usize,
        spans: Vec<Range<usize>>,
        meter: &mut Meter,
    ) -> Outcome<Option<u32>> {
        let Some(first) = spans.first() else { return Ok(None) };
        let SearchedText { node, located, .. } = &self.texts[text];
        let passage = Passage::of(located.text(), first.clone(), Passage::AROUND);
        meter.charge_made(size_of::<Hit>() + size_of_val(&*spans) + passage.text.len())?;
        self.hits.push(Hit { term: term.clone(), node: *node, spans, passage, text });
        Ok(Some(self.hits.len() as u32 - 1))
    }
}
