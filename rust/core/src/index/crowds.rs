//! Crowds: queries that the index cannot tell apart, so that a document which leads to one is evaluated for each.
//!
//! Filters are in one crowd if they have one form, if their candidates are evaluated row by row, and if they agree in
//! every constant by which they could be looked up. Forms and crowds are hashes that are the same in every segment.

use super::access::accesses;
use super::segment::{Segment, Signature};
use crate::pattern::{Atom, AtomTest, Value};
use crate::xpath::ast::{ConstantRef, Query};
use crate::xpath::symbols::SymbolTable as _;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, PoisonError};

/// A subscription in a crowd. Subscriptions of one variant are evaluated once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The hash of the crowd.
    pub crowd: u64,
    /// What tells its query from the others of the crowd.
    pub variant: u32,
    /// Its number in the segment.
    pub subscription: u32,
}

/// Crowds of one segment.
#[derive(Debug, Default)]
pub struct Crowds {
    members: Vec<Member>,
    largest: usize,
}

impl FromIterator<Member> for Crowds {
    fn from_iter<I: IntoIterator<Item = Member>>(members: I) -> Crowds {
        let mut members: Vec<Member> = members.into_iter().collect();
        members.sort_unstable();
        let crowds = members.chunk_by(|a, b| a.crowd == b.crowd);
        let largest = crowds.map(|crowd| crowd.chunk_by(|a, b| a.variant == b.variant).count()).max().unwrap_or(0);
        Crowds { members, largest }
    }
}

impl Crowds {
    /// How many variants the largest crowd has.
    pub fn largest(&self) -> usize {
        self.largest
    }

    /// How many variants of a crowd have a subscription that `counts`.
    pub fn count(&self, crowd: u64, counts: impl Fn(u32) -> bool) -> usize {
        let later = &self.members[self.members.partition_point(|member| member.crowd < crowd)..];
        let own = &later[..later.partition_point(|member| member.crowd == crowd)];
        let variants = own.chunk_by(|a, b| a.variant == b.variant);
        variants.filter(|variant| variant.iter().any(|member| counts(member.subscription))).count()
    }
}

/// The forms of the signatures of a segment.
#[derive(Debug)]
pub(super) struct Forms {
    of_signature: Vec<u64>,
    /// The signatures that have constants, in the order of their forms.
    in_order: Vec<u32>,
    /// The crowds of the forms that somebody has asked for.
    crowds: Mutex<HashMap<u64, Arc<Crowds>, FixedState>>,
}

impl Forms {
    fn new(segment: &Segment) -> Forms {
        let (view, hasher) = (segment.view(), FixedState::default());
        let (mut of_cell, mut of_signature, mut in_order) = (Vec::<u64>::new(), Vec::new(), Vec::new());
        for signature in (0..view.signature_count()).map(|number| view.signature(number)) {
            // Signatures share their cells, and children come before their parents.
            let Query { cells, root } = view.query(&signature);
            for cell in cells.get(of_cell.len()..=root as usize).unwrap_or_default() {
                let mut below = 0;
                let unnamed = cell.map_symbol(|symbol| {
                    below = hasher.hash_one(segment.symbols().resolve(symbol));
                    0
                });
                let bare = unnamed.map_references(|child| {
                    below = hasher.hash_one((below, of_cell[child as usize]));
                    0
                });
                of_cell.push(hasher.hash_one((bare, below)));
            }
            of_signature.push(of_cell[root as usize]);
            in_order.extend((signature.slots > 0).then_some(signature.number));
        }
        in_order.sort_unstable_by_key(|number| of_signature[*number as usize]);
        Forms { of_signature, in_order, crowds: Mutex::default() }
    }
}

/// Finds the crowds of the rows of one signature.
#[derive(Debug)]
pub struct CrowdKey {
    form: u64,
    /// The slots of the constants by which rows can be looked up.
    slots: Vec<u32>,
}

impl Segment {
    fn forms(&self) -> &Forms {
        self.forms.get_or_init(|| Forms::new(self))
    }

    /// The form of a signature.
    pub fn form_of(&self, signature: &Signature) -> u64 {
        self.forms().of_signature[signature.number as usize]
    }

    /// The signatures of a form, if it has constants.
    pub fn signatures_of(&self, form: u64) -> impl Iterator<Item = Signature> + '_ {
        let Forms { of_signature, in_order, .. } = self.forms();
        let later = &in_order[in_order.partition_point(|number| of_signature[*number as usize] < form)..];
        let own = later.iter().take_while(move |number| of_signature[**number as usize] == form);
        own.map(|number| self.view().signature(*number))
    }

    /// The slots of a signature by which rows can be looked up; none if these are all, so that its rows form no crowd.
    pub fn crowd_key(&self, signature: &Signature) -> Option<CrowdKey> {
        let (view, mut constants) = (self.view(), Vec::new());
        view.constants(signature, signature.rows.start, &mut constants);
        let (query, pattern) = (view.query(signature), view.pattern(signature, &constants));
        let chosen: Vec<&Atom> = view.access(signature, &pattern).collect();
        // A value with constants in it is computed for the look-up only where enough rows share these.
        let is_computed = |atom: &&Atom| match atom.value {
            Some(Value::Of(expr)) if query.facts(expr).has_constants() => chosen.contains(atom),
            _ => true,
        };
        let mut slots = Vec::new();
        for access in accesses(&pattern) {
            if access.atoms.iter().all(|atom| atom.test.is_looked_up() && is_computed(atom)) {
                slots.extend(access.atoms.iter().flat_map(|atom| slots_of(atom.test)));
            }
        }
        slots.sort_unstable();
        slots.dedup();
        (slots.len() < signature.slots as usize).then(|| CrowdKey { form: self.form_of(signature), slots })
    }

    /// The crowd of a row, if it is evaluated row by row.
    pub fn crowd_of(&self, key: &CrowdKey, signature: &Signature, row: u32) -> u64 {
        let (view, hasher) = (self.view(), FixedState::default());
        key.slots.iter().fold(key.form, |crowd, slot| match view.constant(signature, row, *slot) {
            ConstantRef::String(text) => hasher.hash_one((crowd, text)),
            ConstantRef::Number(number) => hasher.hash_one((crowd, number.to_bits())),
        })
    }

    /// The crowds of a form. They are found when first needed, and kept.
    pub fn crowds(&self, form: u64) -> Arc<Crowds> {
        let known = || self.forms().crowds.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(crowds) = known().get(&form) {
            return crowds.clone();
        }
        let (view, mut members) = (self.view(), Vec::new());
        for signature in self.signatures_of(form) {
            let Some(key) = self.crowd_key(&signature).filter(|_| view.is_row_wise(&signature)) else { continue };
            for row in signature.rows.clone() {
                let member = Member { crowd: self.crowd_of(&key, &signature, row), variant: row, subscription: 0 };
                members.extend(view.subscriptions_of(row).map(|subscription| Member { subscription, ..member }));
            }
        }
        let crowds = Arc::new(Crowds::from_iter(members));
        known().insert(form, crowds.clone());
        crowds
    }
}

fn slots_of(test: AtomTest) -> std::ops::Range<u32> {
    match test {
        AtomTest::Exists => 0..0,
        AtomTest::OneOf(first, end, _) => first..end,
        AtomTest::StringEqual(slot)
        | AtomTest::NumberEqual(slot)
        | AtomTest::Unequal(slot)
        | AtomTest::Contains(slot)
        | AtomTest::StartsWith(slot)
        | AtomTest::Range(_, slot) => slot..slot + 1,
    }
}
