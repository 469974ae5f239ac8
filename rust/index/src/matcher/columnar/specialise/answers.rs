//! Stores the evaluator's answers for the opaque subexpressions of one formula, within a limit in bytes.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::library::{Atomic, Item, Sequence, single};

/// The store is emptied between subexpressions when it is half full.
const MAX_BYTES: usize = 8 << 20;
/// The approximate overhead of an entry or an item.
const ENTRY_BYTES: usize = 96;
/// Longer values are not compared with each other.
const MAX_KEY_BYTES: usize = 1024;

/// The property of a subexpression that the evaluator has to compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// The effective boolean value.
    Truth,
    /// Whether strict evaluation raises an error.
    Fails,
    Items,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Answer {
    /// A dynamic error.
    Error,
    Boolean(bool),
    /// The number of a stored sequence, which is valid until the next call of [`Answers::take`].
    Items(u32),
}

#[derive(Default)]
pub(super) struct Answers<'d> {
    sequences: Vec<Sequence<'d>>,
    /// The numbers of the short sequences, by their spelling.
    numbers: HashMap<Vec<u8>, u32, FixedState>,
    /// For each question and its input values, pairs of a constant set and its answer, ascending.
    by_inputs: HashMap<Vec<u8>, Vec<(u32, Answer)>, FixedState>,
    spelling: Vec<u8>,
    bytes: usize,
}

/// Appends bytes that identify a value and its type to `key`. Returns false if the key would be too long.
pub(super) fn spell_atomic(value: &Atomic<'_>, key: &mut Vec<u8>) -> bool {
    if key.len() + value.read_bytes() > MAX_KEY_BYTES {
        return false;
    }
    key.push(value.atomic_type() as u8);
    match value {
        Atomic::Double(number) => key.extend_from_slice(&number.to_le_bytes()),
        _ => {
            key.extend_from_slice(value.to_text().as_bytes());
            // UTF-8 never has this byte.
            key.push(u8::MAX);
        }
    }
    true
}

impl<'d> Answers<'d> {
    /// Begins a subexpression, and takes out the answers that were remembered for its input values.
    pub(super) fn take(&mut self, key: Option<&[u8]>) -> Vec<(u32, Answer)> {
        if self.bytes > MAX_BYTES / 2 {
            *self = Answers::default();
        }
        let Some((key, answers)) = key.and_then(|key| self.by_inputs.remove_entry(key)) else { return Vec::new() };
        self.bytes -= ENTRY_BYTES + key.len() + size_of_val(&answers[..]);
        answers
    }

    pub(super) fn remember(&mut self, key: Vec<u8>, mut answers: Vec<(u32, Answer)>) {
        answers.sort_by_key(|(set, _)| *set);
        self.bytes += ENTRY_BYTES + key.len() + size_of_val(&answers[..]);
        self.by_inputs.insert(key, answers);
    }

    /// Stores a sequence, so that equal short sequences are the same answer. Returns `None` if the store is full.
    pub(super) fn add(&mut self, items: Sequence<'d>) -> Option<Answer> {
        let (number, spelling) = (self.sequences.len() as u32, &mut self.spelling);
        spelling.clear();
        let is_spelled = items.iter().all(|item| match item {
            Item::Atomic(value) => spell_atomic(value, spelling),
            Item::Node(node) => {
                spelling.extend([u8::MAX].into_iter().chain(node.to_le_bytes()));
                true
            }
            Item::Constructed(_) => false,
        });
        if is_spelled {
            if let Some(known) = self.numbers.get(&spelling[..]) {
                return Some(Answer::Items(*known));
            }
            self.numbers.insert(spelling.clone(), number);
        }
        let bytes = |item: &Item<'_>| ENTRY_BYTES + if let Item::Atomic(value) = item { value.read_bytes() } else { 0 };
        self.bytes += ENTRY_BYTES + spelling.len() + items.iter().map(bytes).sum::<usize>();
        self.sequences.push(items);
        (self.bytes <= MAX_BYTES).then_some(Answer::Items(number))
    }

    /// The items of an answer, or `None` for an error.
    pub(super) fn items(&self, answer: Answer) -> Option<Sequence<'d>> {
        match answer {
            Answer::Error => None,
            Answer::Boolean(holds) => Some(single(Atomic::Boolean(holds))),
            Answer::Items(number) => Some(self.sequences[number as usize].clone()),
        }
    }
}
