//! The replacement string of `replace` (Functions and Operators 3.1, §5.6.4).

use super::search::UNSET;
use super::syntax::Flags;
use crate::library::failure::quoted;
use crate::library::{Failure, Outcome};
use smallvec::SmallVec;

enum Piece<'r> {
    Literal(&'r str),
    /// What the group of this number has matched; 0 is the whole match.
    Group(usize),
}

pub(super) struct Replacement<'r>(SmallVec<Piece<'r>, 4>);

impl<'r> Replacement<'r> {
    /// The replacement for a pattern of so many groups.
    pub fn parse(replacement: &'r str, groups: u32, flags: &str) -> Outcome<Replacement<'r>> {
        if Flags::parse(flags)?.literal {
            return Ok(Replacement(SmallVec::from([Piece::Literal(replacement)])));
        }
        let (mut pieces, mut rest) = (SmallVec::new(), replacement);
        while !rest.is_empty() {
            let length = match rest.as_bytes() {
                [b'\\', b'\\' | b'$', ..] => {
                    pieces.push(Piece::Literal(&rest[1..2]));
                    2
                }
                [b'$', b'0'..=b'9', ..] => {
                    let (group, digits) = group_number(&rest[1..], groups as usize);
                    pieces.extend((group <= groups as usize).then_some(Piece::Group(group)));
                    1 + digits
                }
                [b'\\' | b'$', ..] => {
                    let cause = "a $ comes before the number of a group; \\$ is a dollar sign and \\\\ a backslash";
                    return Err(Failure::dynamic(
                        "FORX0004",
                        format!("in the replacement {}: {cause}", quoted(replacement)),
                    ));
                }
                _ => {
                    let length = rest.find(['\\', '$']).unwrap_or(rest.len());
                    pieces.push(Piece::Literal(&rest[..length]));
                    length
                }
            };
            rest = &rest[length..];
        }
        Ok(Replacement(pieces))
    }

    /// How many slots a search has to record for it.
    pub fn slots(&self) -> usize {
        let groups = self.0.iter().map(|piece| if let Piece::Group(group) = piece { *group } else { 0 });
        2 * (groups.max().unwrap_or(0) + 1)
    }

    /// The texts that replace a match.
    pub fn pieces<'t>(&'t self, text: &'t str, slots: &'t [usize]) -> impl Iterator<Item = &'t str> {
        self.0.iter().map(|piece| match *piece {
            Piece::Literal(literal) => literal,
            Piece::Group(group) if slots[2 * group] == UNSET => "",
            Piece::Group(group) => &text[slots[2 * group]..slots[2 * group + 1]],
        })
    }
}

/// The number that a text begins with, and its digits: as many as leave it below 10 or the number of a group.
fn group_number(text: &str, groups: usize) -> (usize, usize) {
    let (mut number, mut digits) = (0, 0);
    for digit in text.bytes().take_while(u8::is_ascii_digit) {
        let longer = number * 10 + usize::from(digit - b'0');
        if longer > groups.max(9) {
            break;
        }
        (number, digits) = (longer, digits + 1);
    }
    (number, digits)
}
