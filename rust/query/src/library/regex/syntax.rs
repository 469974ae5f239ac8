//! The syntax of patterns: XML Schema 1.1 part 2, appendix G, with the additions of XPath.

use super::class::{Class, Property};
use crate::library::failure::quoted;
use crate::library::text::SPACES;
use crate::library::{Failure, Outcome, Overflow};

/// The most instructions of a pattern, in which counted repetitions are written out.
const MOST_INSTRUCTIONS: usize = 100_000;
/// The deepest nesting of groups and of class subtractions.
const MOST_DEPTH: usize = 64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Flags {
    /// `s`
    dot_all: bool,
    /// `m`
    multiline: bool,
    /// `i`
    pub ignore_case: bool,
    /// `x`
    ignore_space: bool,
    /// `q`
    pub literal: bool,
}

impl Flags {
    pub fn parse(text: &str) -> Outcome<Flags> {
        let mut flags = Flags::default();
        for flag in text.chars() {
            *match flag {
                's' => &mut flags.dot_all,
                'm' => &mut flags.multiline,
                'i' => &mut flags.ignore_case,
                'x' => &mut flags.ignore_space,
                'q' => &mut flags.literal,
                _ => {
                    let message = format!("{flag:?} is no flag of regular expressions; they are s, m, i, x and q");
                    return Err(Failure::dynamic("FORX0001", message));
                }
            } = true;
        }
        Ok(flags)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Anchor {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
}

#[derive(Debug)]
pub(super) enum Node {
    /// One or more characters.
    Literal(String),
    /// A character of the class of this number.
    Class(u32),
    Anchor(Anchor),
    /// A capturing group, numbered from 1.
    Group(u32, Box<Node>),
    Concatenation(Vec<Node>),
    Alternation(Vec<Node>),
    Repetition {
        body: Box<Node>,
        least: usize,
        most: Option<usize>,
        is_greedy: bool,
    },
}

impl Node {
    /// Whether it matches the empty string, in which all anchors hold.
    pub fn matches_empty(&self) -> bool {
        match self {
            Node::Literal(_) | Node::Class(_) => false,
            Node::Anchor(_) => true,
            Node::Group(_, body) => body.matches_empty(),
            Node::Concatenation(nodes) => nodes.iter().all(Node::matches_empty),
            Node::Alternation(nodes) => nodes.iter().any(Node::matches_empty),
            Node::Repetition { body, least, .. } => *least == 0 || body.matches_empty(),
        }
    }

    /// The fewest characters of a match.
    pub fn min_length(&self) -> usize {
        match self {
            Node::Literal(text) => text.chars().count(),
            Node::Class(_) => 1,
            Node::Anchor(_) => 0,
            Node::Group(_, body) => body.min_length(),
            Node::Concatenation(nodes) => nodes.iter().map(Node::min_length).fold(0, usize::saturating_add),
            Node::Alternation(nodes) => nodes.iter().map(Node::min_length).min().unwrap_or(0),
            Node::Repetition { body, least, .. } => body.min_length().saturating_mul(*least),
        }
    }

    /// At least as many as its instructions, and as the nodes visited to make them.
    fn size(&self) -> usize {
        match self {
            Node::Literal(text) => text.chars().count(),
            Node::Class(_) | Node::Anchor(_) => 1,
            Node::Group(_, body) => body.size().saturating_add(2),
            Node::Concatenation(nodes) => nodes.iter().map(Node::size).fold(1, usize::saturating_add),
            Node::Alternation(nodes) => nodes.iter().map(Node::size).fold(2 * nodes.len(), usize::saturating_add),
            Node::Repetition { body, least, most, .. } => {
                body.size().saturating_add(2).saturating_mul(most.unwrap_or(*least).max(1))
            }
        }
    }
}

const NO_WORD_BOUNDARY: &str = "XPath has no \\b; write (^|\\W) and (\\W|$), or use sx:contains-words";

/// A parsed pattern.
#[derive(Debug)]
pub(super) struct Pattern {
    pub root: Node,
    pub classes: Vec<Class>,
    /// How many capturing groups it has.
    pub groups: u32,
    pub flags: Flags,
}

impl Pattern {
    pub fn parse(pattern: &str, flags: &str) -> Outcome<Pattern> {
        let flags = Flags::parse(flags)?;
        let mut parser = Parser { pattern, rest: pattern, flags, classes: Vec::new(), groups: 0, in_class: false };
        let too_large = || {
            let limit = format!("more than {MOST_INSTRUCTIONS} instructions with its repetitions written out");
            Failure::dynamic("FORX0002", format!("the pattern {} is too large: {limit}", quoted(pattern)))
                .caused_by(Overflow::Pattern)
        };
        if pattern.len() > 4 * MOST_INSTRUCTIONS {
            return Err(too_large());
        }
        if pattern.contains('\u{8}') {
            let message =
                format!("the pattern {} has a backspace, which no document has: {NO_WORD_BOUNDARY}", quoted(pattern));
            return Err(Failure::dynamic("FORX0002", message));
        }
        let root = if flags.literal && !pattern.is_empty() {
            Node::Literal(pattern.into())
        } else {
            let root = parser.alternation(0)?;
            if parser.next().is_some() {
                return Err(parser.error("this ) closes no group"));
            }
            root
        };
        if root.size() > MOST_INSTRUCTIONS {
            return Err(too_large());
        }
        Ok(Pattern { root, classes: parser.classes, groups: parser.groups, flags })
    }
}

/// What a backslash introduces.
enum Escape {
    Character(char),
    /// With whether its complement is meant.
    Property(Property, bool),
}

struct Parser<'p> {
    pattern: &'p str,
    rest: &'p str,
    flags: Flags,
    classes: Vec<Class>,
    groups: u32,
    /// Between brackets the flag `x` has no effect.
    in_class: bool,
}

impl Parser<'_> {
    /// An error at the character last taken.
    #[cold]
    fn error(&self, cause: &str) -> Failure {
        let place = self.pattern[..self.pattern.len() - self.rest.len()].chars().count();
        Failure::dynamic("FORX0002", format!("in the pattern {}, at character {place}: {cause}", quoted(self.pattern)))
    }

    fn peek(&mut self) -> Option<char> {
        if self.flags.ignore_space && !self.in_class {
            self.rest = self.rest.trim_start_matches(SPACES);
        }
        self.rest.chars().next()
    }

    fn next(&mut self) -> Option<char> {
        let found = self.peek()?;
        self.rest = &self.rest[found.len_utf8()..];
        Some(found)
    }

    fn take(&mut self, wanted: char) -> bool {
        self.peek() == Some(wanted) && self.next().is_some()
    }

    fn alternation(&mut self, depth: usize) -> Outcome<Node> {
        let first = self.concatenation(depth)?;
        if self.peek() != Some('|') {
            return Ok(first);
        }
        let mut branches = vec![first];
        while self.take('|') {
            branches.push(self.concatenation(depth)?);
        }
        Ok(Node::Alternation(branches))
    }

    fn concatenation(&mut self, depth: usize) -> Outcome<Node> {
        let mut nodes = Vec::new();
        while let Some(first) = self.peek().filter(|next| !matches!(next, '|' | ')')) {
            self.next();
            let atom = match first {
                '(' => self.group(depth + 1)?,
                '[' => self.bracketed(depth + 1).map(|class| self.class(class))?,
                '.' => {
                    let excluded = if self.flags.dot_all { Vec::new() } else { vec![('\n', '\n'), ('\r', '\r')] };
                    self.class(Class::new(excluded, Vec::new(), None, true, false))
                }
                '^' => Node::Anchor(if self.flags.multiline { Anchor::LineStart } else { Anchor::TextStart }),
                '$' => Node::Anchor(if self.flags.multiline { Anchor::LineEnd } else { Anchor::TextEnd }),
                '?' | '*' | '+' | '{' => return Err(self.error(&format!("this {first} has nothing to repeat"))),
                ']' | '}' => {
                    return Err(self.error(&format!("this {first} closes nothing; write \\{first} to find it")));
                }
                _ => match if first == '\\' { self.escape()? } else { Escape::Character(first) } {
                    Escape::Property(property, is_complement) => {
                        self.class(Class::new(Vec::new(), vec![(property, is_complement)], None, false, false))
                    }
                    Escape::Character(letter) => match nodes.last_mut() {
                        Some(Node::Literal(text)) if !matches!(self.peek(), Some('?' | '*' | '+' | '{')) => {
                            text.push(letter);
                            continue;
                        }
                        _ => Node::Literal(letter.into()),
                    },
                },
            };
            nodes.push(self.quantified(atom)?);
        }
        Ok(if nodes.len() == 1 { nodes.remove(0) } else { Node::Concatenation(nodes) })
    }

    fn class(&mut self, class: Class) -> Node {
        self.classes.push(class);
        Node::Class(self.classes.len() as u32 - 1)
    }

    fn check_depth(&self, depth: usize) -> Outcome<()> {
        if depth > MOST_DEPTH {
            Err(self.error(&format!("more than {MOST_DEPTH} levels of nesting")).caused_by(Overflow::Pattern))
        } else {
            Ok(())
        }
    }

    fn group(&mut self, depth: usize) -> Outcome<Node> {
        self.check_depth(depth)?;
        let captures = !self.take('?');
        if !captures && !self.take(':') {
            return Err(self.error("(? must be (?:; XPath has no look-around, and flags are a separate argument"));
        }
        self.groups += u32::from(captures);
        let number = self.groups;
        let body = self.alternation(depth)?;
        if !self.take(')') {
            return Err(self.error("a group lacks its )"));
        }
        Ok(if captures { Node::Group(number, Box::new(body)) } else { body })
    }

    fn quantified(&mut self, atom: Node) -> Outcome<Node> {
        let (least, most) = if self.take('?') {
            (0, Some(1))
        } else if self.take('*') {
            (0, None)
        } else if self.take('+') {
            (1, None)
        } else if self.take('{') {
            let least = self.count();
            let most = if self.take(',') { self.count() } else { least };
            match least {
                Some(least) if self.take('}') && most.is_none_or(|most| least <= most) => (least, most),
                _ => return Err(self.error("a quantifier is {n}, {n,} or {n,m} with n <= m")),
            }
        } else {
            return Ok(atom);
        };
        Ok(Node::Repetition { body: Box::new(atom), least, most, is_greedy: !self.take('?') })
    }

    fn count(&mut self) -> Option<usize> {
        let mut count: Option<usize> = None;
        while let Some(digit) = self.peek().and_then(|next| next.to_digit(10)) {
            self.next();
            count = Some(count.unwrap_or(0).saturating_mul(10).saturating_add(digit as usize));
        }
        count
    }

    /// What follows a backslash.
    fn escape(&mut self) -> Outcome<Escape> {
        let Some(letter) = self.next() else { return Err(self.error("a backslash ends it")) };
        let property = match letter {
            'n' => return Ok(Escape::Character('\n')),
            'r' => return Ok(Escape::Character('\r')),
            't' => return Ok(Escape::Character('\t')),
            _ if r"\|.?*+(){}-[]^$".contains(letter) => return Ok(Escape::Character(letter)),
            's' | 'S' => Property::Space,
            'i' | 'I' => Property::NameStart,
            'c' | 'C' => Property::Name,
            'd' | 'D' => Property::DIGIT,
            'w' | 'W' => Property::word(),
            'p' | 'P' => self.property()?,
            '1'..='9' if !self.in_class => {
                return Err(
                    self.error("back-references are not supported, since they can not be matched in linear time")
                );
            }
            'b' => return Err(self.error(NO_WORD_BOUNDARY)),
            _ => return Err(self.error(&format!("\\{letter} is no escape in XPath"))),
        };
        Ok(Escape::Property(property, letter.is_ascii_uppercase()))
    }

    fn property(&mut self) -> Outcome<Property> {
        if !self.take('{') {
            return Err(self.error("a name in braces follows \\p, as in \\p{Lu}"));
        }
        let mut name = String::new();
        while !self.take('}') {
            name.push(self.next().ok_or_else(|| self.error("\\p{ lacks its }"))?);
        }
        Property::named(&name)
            .ok_or_else(|| self.error(&format!("{} is no category or block of Unicode", quoted(&name))))
    }

    /// What follows an opening bracket.
    fn bracketed(&mut self, depth: usize) -> Outcome<Class> {
        self.check_depth(depth)?;
        let was_in_class = std::mem::replace(&mut self.in_class, true);
        let is_negated = self.take('^');
        let (mut ranges, mut properties, mut subtracted) = (Vec::new(), Vec::new(), None);
        loop {
            let is_empty = ranges.is_empty() && properties.is_empty();
            if !is_empty && self.take(']') {
                break;
            }
            if let Some(rest) = self.rest.strip_prefix("-[").filter(|_| !is_empty) {
                self.rest = rest;
                subtracted = Some(self.bracketed(depth + 1)?);
                if !self.take(']') {
                    return Err(self.error("a subtraction comes last in its class"));
                }
                break;
            }
            let is_hyphen = self.rest.starts_with('-');
            match self.member()? {
                Escape::Property(property, is_complement) => properties.push((property, is_complement)),
                Escape::Character(first) => ranges.push((first, self.range_end(first, is_hyphen)?)),
            }
        }
        self.in_class = was_in_class;
        Ok(Class::new(ranges, properties, subtracted, is_negated, self.flags.ignore_case))
    }

    fn member(&mut self) -> Outcome<Escape> {
        match self.next() {
            None => Err(self.error("a class lacks its ]")),
            Some('\\') => self.escape(),
            Some(bracket @ ('[' | ']')) => Err(self.error(&format!("write \\{bracket} for this bracket in a class"))),
            Some(letter) => Ok(Escape::Character(letter)),
        }
    }

    /// The last character of the range that begins with `first`: itself if no hyphen makes a range.
    fn range_end(&mut self, first: char, is_hyphen: bool) -> Outcome<char> {
        if ["-]", "-[", "--["].iter().any(|end| self.rest.starts_with(end)) || !self.take('-') {
            return Ok(first);
        }
        if is_hyphen || self.rest.starts_with('-') {
            return Err(self.error("write \\- for a hyphen at an end of a range"));
        }
        match self.member()? {
            Escape::Character(last) if first <= last => Ok(last),
            _ => Err(self.error("a range ends in a character that does not come before its first")),
        }
    }
}
