//! The Pike VM: all threads of an NFA advance through the text together, in order of preference.

use super::prefilter::Scan;
use super::program::{Instruction, Program};
use super::syntax::Anchor;
use crate::library::text::fold_char;
use crate::library::{Meter, Outcome};

/// The value of a slot whose group has not matched.
pub(super) const UNSET: usize = usize::MAX;
/// Between searches a thread keeps room for at most so many slots.
const KEPT_SLOTS: usize = 1 << 14;

/// The threads at one position.
#[derive(Default)]
struct Threads {
    /// The instruction of each: one that reads, or the match.
    at: Vec<u32>,
    /// The slots of each, one after the other.
    slots: Vec<usize>,
}

/// What is left to do when following the instructions that read nothing.
enum Task {
    Follow(u32),
    Restore(u32, usize),
}

/// Memory that searches reuse.
#[derive(Default)]
pub(super) struct Scratch {
    current: Threads,
    next: Threads,
    /// For each instruction, the round in which it was last reached.
    reached: Vec<u64>,
    /// Rises with each position of each search.
    round: u64,
    tasks: Vec<Task>,
    /// The slots of the thread that is being followed.
    slots: Vec<usize>,
}

impl Scratch {
    /// Gives back the memory of an unusually large search.
    pub fn shrink(&mut self) {
        if self.current.slots.capacity() + self.next.slots.capacity() > KEPT_SLOTS {
            *self = Scratch::default();
        }
    }
}

/// Searches for one pattern in one text.
pub(super) struct Search<'s> {
    program: &'s Program,
    text: &'s str,
    scan: Option<Scan<'s>>,
    scratch: &'s mut Scratch,
    /// The cost of a thread at one position.
    thread_cost: u64,
    /// Cost that is not yet charged.
    cost: u64,
    pub meter: &'s mut Meter,
}

impl<'s> Search<'s> {
    /// Prepares searches that record so many slots: none, or two for the match and for each of the first groups.
    pub fn new(
        program: &'s Program,
        text: &'s str,
        slots: usize,
        scratch: &'s mut Scratch,
        meter: &'s mut Meter,
    ) -> Outcome<Search<'s>> {
        // The most memory that the threads may take, unless it is kept between searches anyway.
        let most_slots = slots as u64 * program.instructions.len() as u64;
        meter.charge(if most_slots > KEPT_SLOTS as u64 { most_slots } else { slots as u64 })?;
        let scan = program.prefilter.as_ref().map(|prefilter| prefilter.scan(text, meter)).transpose()?.flatten();
        scratch.reached.resize(scratch.reached.len().max(program.instructions.len()), 0);
        scratch.slots.resize(slots, UNSET);
        Ok(Search { program, text, scan, scratch, thread_cost: 1 + slots as u64 / 4, cost: 0, meter })
    }

    /// Whether there is a match from a byte position on. The slots are set to those of the first match.
    pub fn find(&mut self, from: usize, slots: &mut [usize]) -> Outcome<bool> {
        let mut at = from;
        // Up to here matches may begin without asking the prefilter again.
        let mut last_start = if self.scan.is_some() { None } else { Some(usize::MAX) };
        let mut is_found = false;
        self.scratch.next.at.clear();
        self.scratch.next.slots.clear();
        loop {
            if self.scratch.next.at.is_empty() {
                if is_found || !self.has_room(at) {
                    return Ok(is_found);
                }
                if let Some(scan) = self.scan.as_mut().filter(|_| last_start < Some(at)) {
                    let Some((first, last)) = scan.next(at, self.meter)? else { return Ok(false) };
                    (at, last_start) = (first, Some(last));
                }
                at = self.skip(at, last_start.unwrap_or(usize::MAX));
                self.scratch.round += 1;
            }
            if !is_found && self.may_begin(at) {
                self.scratch.slots.fill(UNSET);
                if let Some(start) = self.scratch.slots.first_mut() {
                    *start = at;
                }
                self.follow(0, at);
            }
            let letter = self.text[at..].chars().next();
            is_found |= self.step(at, letter, slots);
            self.meter.charge(1 + std::mem::take(&mut self.cost))?;
            match letter {
                Some(letter) if !(is_found && slots.is_empty()) => at += letter.len_utf8(),
                _ => return Ok(is_found),
            }
        }
    }

    fn excludes(&self, byte: u8) -> bool {
        byte.is_ascii() && self.program.first >> byte & 1 == 0
    }

    /// Whether the anchor and the remaining length of the text allow a match at this position or later.
    #[inline]
    fn has_room(&self, at: usize) -> bool {
        (at == 0 || !self.program.is_anchored) && self.text.len() - at >= self.program.min_length
    }

    fn may_begin(&self, at: usize) -> bool {
        self.has_room(at) && !self.text.as_bytes().get(at).is_some_and(|byte| self.excludes(*byte))
    }

    /// Passes over ASCII characters with which no match begins, up to `last`.
    fn skip(&mut self, at: usize, last: usize) -> usize {
        let end = if self.program.is_anchored { at } else { last.min(self.text.len()) };
        let skipped = self.text.as_bytes()[at..end].iter().take_while(|byte| self.excludes(**byte)).count();
        self.cost += skipped as u64 / 4;
        at + skipped
    }

    /// Lets the threads read the character at a position; gives whether one of them has matched before it.
    fn step(&mut self, at: usize, letter: Option<char>, slots: &mut [usize]) -> bool {
        let scratch = &mut *self.scratch;
        std::mem::swap(&mut scratch.current, &mut scratch.next);
        scratch.next.at.clear();
        scratch.next.slots.clear();
        scratch.round += 1;
        let width = slots.len();
        let mut folded = None;
        for thread in 0..scratch.current.at.len() {
            let number = self.scratch.current.at[thread];
            let own = thread * width..(thread + 1) * width;
            let reads = match (self.program.instructions[number as usize], letter) {
                (Instruction::Match, _) => {
                    if width > 0 {
                        slots.copy_from_slice(&self.scratch.current.slots[own]);
                        slots[1] = at;
                    }
                    // The remaining threads are less preferred.
                    return true;
                }
                (Instruction::Character(wanted), Some(letter)) => letter == wanted,
                (Instruction::Folded(wanted), Some(letter)) => {
                    *folded.get_or_insert_with(|| fold_char(letter)) == wanted
                }
                (Instruction::Class(class), Some(letter)) => {
                    let class = &self.program.classes[class as usize];
                    if !letter.is_ascii() {
                        self.cost += class.cost();
                        // Large classes make one position costly; the caller finds the limit passed.
                        if self.cost > self.meter.limit {
                            return false;
                        }
                    }
                    class.contains(letter)
                }
                _ => false,
            };
            if reads {
                if width > 0 {
                    self.scratch.slots.copy_from_slice(&self.scratch.current.slots[own]);
                }
                self.follow(number + 1, at + letter.map_or(0, char::len_utf8));
            }
        }
        false
    }

    /// Adds to the next threads those that an instruction leads to at a position without reading.
    fn follow(&mut self, mut number: u32, at: usize) {
        let scratch = &mut *self.scratch;
        loop {
            while std::mem::replace(&mut scratch.reached[number as usize], scratch.round) != scratch.round {
                self.cost += 1;
                number = match self.program.instructions[number as usize] {
                    Instruction::Jump(target) => target,
                    Instruction::Split(preferred, other) => {
                        scratch.tasks.push(Task::Follow(other));
                        preferred
                    }
                    Instruction::Save(slot) => {
                        if let Some(value) = scratch.slots.get_mut(slot as usize) {
                            scratch.tasks.push(Task::Restore(slot, std::mem::replace(value, at)));
                        }
                        number + 1
                    }
                    Instruction::Anchor(anchor) if holds(anchor, self.text.as_bytes(), at) => number + 1,
                    Instruction::Anchor(_) => break,
                    _ => {
                        self.cost += self.thread_cost;
                        scratch.next.at.push(number);
                        if !scratch.slots.is_empty() {
                            scratch.next.slots.extend_from_slice(&scratch.slots);
                        }
                        break;
                    }
                };
            }
            number = loop {
                match scratch.tasks.pop() {
                    None => return,
                    Some(Task::Follow(number)) => break number,
                    Some(Task::Restore(slot, value)) => scratch.slots[slot as usize] = value,
                }
            };
        }
    }
}

/// A newline that ends the text begins no further line.
pub(super) fn holds(anchor: Anchor, text: &[u8], at: usize) -> bool {
    match anchor {
        Anchor::TextStart => at == 0,
        Anchor::TextEnd => at == text.len(),
        Anchor::LineStart => at == 0 || (text[at - 1] == b'\n' && at < text.len()),
        Anchor::LineEnd => text.get(at).map_or(!text.ends_with(b"\n"), |byte| *byte == b'\n'),
    }
}
