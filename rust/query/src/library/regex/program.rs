//! Patterns compiled to Thompson NFAs.

use super::class::Class;
use super::literals::required;
use super::prefilter::Prefilter;
use super::syntax::{Anchor, Node, Pattern};
use crate::library::text::fold_char;

/// An instruction. Unless it says otherwise, the next one follows. `set.rs` relies on the order of the first four.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Instruction {
    /// Reads this character.
    Character(char),
    /// Reads a character that folds to this one.
    Folded(char),
    /// Reads a character of the class of this number.
    Class(u32),
    Anchor(Anchor),
    /// Goes on at both instructions; matches of the first are preferred.
    Split(u32, u32),
    Jump(u32),
    /// Records the position in a slot: group n begins at slot 2n and ends at slot 2n + 1.
    Save(u32),
    Match,
}

/// A compiled pattern.
#[derive(Debug)]
pub(super) struct Program {
    pub instructions: Box<[Instruction]>,
    pub classes: Box<[Class]>,
    /// How many capturing groups it has.
    pub groups: u32,
    pub matches_empty: bool,
    /// The fewest characters of a match.
    pub min_length: usize,
    /// Whether it matches only at the start of a text.
    pub is_anchored: bool,
    /// A bit for each ASCII character before which a match may begin.
    pub first: u128,
    pub prefilter: Option<Prefilter>,
}

impl Program {
    pub fn compile(pattern: Pattern) -> Program {
        let mut compiler = Compiler { instructions: Vec::with_capacity(32), ignores_case: pattern.flags.ignore_case };
        compiler.node(&pattern.root);
        compiler.push(Instruction::Match);
        let (matches_empty, is_anchored) = (pattern.root.matches_empty(), is_anchored(&pattern.root));
        Program {
            instructions: compiler.instructions.into(),
            groups: pattern.groups,
            matches_empty,
            min_length: pattern.root.min_length(),
            is_anchored,
            first: if matches_empty { u128::MAX } else { first(&pattern.root, &pattern.classes) },
            prefilter: if is_anchored { None } else { required(&pattern).map(Prefilter::new) },
            classes: pattern.classes.into(),
        }
    }

    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.instructions)
            + self.classes.iter().map(|class| size_of::<Class>() + class.heap_bytes()).sum::<usize>()
            + self.prefilter.as_ref().map_or(0, Prefilter::heap_bytes)
    }
}

fn is_anchored(node: &Node) -> bool {
    match node {
        Node::Anchor(anchor) => *anchor == Anchor::TextStart,
        Node::Group(_, body) => is_anchored(body),
        Node::Concatenation(nodes) => nodes.first().is_some_and(is_anchored),
        Node::Alternation(nodes) => nodes.iter().all(is_anchored),
        Node::Literal(_) | Node::Class(_) | Node::Repetition { .. } => false,
    }
}

/// A bit for each ASCII character that is a case variant of this one.
pub(super) fn ascii_variants(letter: char) -> u128 {
    let folded = fold_char(letter);
    if folded.is_ascii() { 1 << folded as u32 | 1 << folded.to_ascii_uppercase() as u32 } else { 0 }
}

/// The ASCII characters with which a match that is not empty may begin, and perhaps more.
fn first(node: &Node, classes: &[Class]) -> u128 {
    match node {
        Node::Literal(text) => text.chars().next().map_or(0, ascii_variants),
        Node::Class(class) => classes[*class as usize].ascii,
        Node::Anchor(_) => 0,
        Node::Group(_, body) | Node::Repetition { body, .. } => first(body, classes),
        Node::Concatenation(nodes) => {
            let optional = nodes.iter().take_while(|node| node.matches_empty()).count();
            nodes.iter().take(optional + 1).fold(0, |set, node| set | first(node, classes))
        }
        Node::Alternation(nodes) => nodes.iter().fold(0, |set, node| set | first(node, classes)),
    }
}

struct Compiler {
    instructions: Vec<Instruction>,
    ignores_case: bool,
}

impl Compiler {
    /// The number of the next instruction.
    fn here(&self) -> u32 {
        self.instructions.len() as u32
    }

    fn push(&mut self, instruction: Instruction) {
        self.instructions.push(instruction);
    }

    /// Makes room for an instruction whose targets are not yet known.
    fn reserve(&mut self) -> u32 {
        self.push(Instruction::Match);
        self.here() - 1
    }

    fn node(&mut self, node: &Node) {
        match node {
            Node::Literal(text) if self.ignores_case => {
                self.instructions.extend(text.chars().map(fold_char).map(Instruction::Folded));
            }
            Node::Literal(text) => self.instructions.extend(text.chars().map(Instruction::Character)),
            Node::Class(class) => self.push(Instruction::Class(*class)),
            Node::Anchor(anchor) => self.push(Instruction::Anchor(*anchor)),
            Node::Group(number, body) => {
                self.push(Instruction::Save(2 * number));
                self.node(body);
                self.push(Instruction::Save(2 * number + 1));
            }
            Node::Concatenation(nodes) => nodes.iter().for_each(|node| self.node(node)),
            Node::Alternation(branches) => self.alternation(branches),
            Node::Repetition { body, least, most, is_greedy } => self.repetition(body, *least, *most, *is_greedy),
        }
    }

    fn alternation(&mut self, branches: &[Node]) {
        let Some((last, others)) = branches.split_last() else { return };
        let mut jumps = Vec::with_capacity(others.len());
        for branch in others {
            let split = self.reserve();
            self.node(branch);
            jumps.push(self.reserve());
            self.instructions[split as usize] = Instruction::Split(split + 1, self.here());
        }
        self.node(last);
        for jump in jumps {
            self.instructions[jump as usize] = Instruction::Jump(self.here());
        }
    }

    fn repetition(&mut self, body: &Node, least: usize, most: Option<usize>, is_greedy: bool) {
        let split =
            |again, done| if is_greedy { Instruction::Split(again, done) } else { Instruction::Split(done, again) };
        // `x*` is `(x+)?`, so that a body which matches the empty string is entered once.
        let mut skips = Vec::new();
        let mut start = self.here();
        for copy in 0..most.unwrap_or(least.max(1)) {
            if copy >= least {
                skips.push(self.reserve());
            }
            start = self.here();
            self.node(body);
        }
        if most.is_none() {
            self.push(split(start, self.here() + 1));
        }
        for skip in skips {
            self.instructions[skip as usize] = split(skip + 1, self.here());
        }
    }
}
