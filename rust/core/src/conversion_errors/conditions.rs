//! The conversions in the `WHERE` of a join, as filters that make the same conversions of the same nodes.

use sardonyx_join::path_of;
use sardonyx_query::lint::converter::Converter;
use sardonyx_query::lint::join_conditions::{converted_operands, reference};
use sardonyx_query::syntax::xscl::ast::{Block, Condition, NodeAt, Reference};

/// A filter on the documents of one block of a join.
pub(super) struct BlockFilter {
    pub(super) block: usize,
    pub(super) query: String,
    /// Whether the join reads ISO dates and times where this filter needs numbers.
    pub(super) reads_times: bool,
}

/// A filter for each text of one document that a condition converts.
pub(super) fn filters(condition: &Condition, blocks: &[Block]) -> Vec<BlockFilter> {
    let at = |variable: NodeAt, test: String| {
        let block = usize::from(variable.block);
        let query = format!("{}[{test}]", path_of(&blocks[block], variable.node));
        BlockFilter { block, query, reads_times: false }
    };
    let filter = |(operand, converter): &(String, Converter)| {
        let (text, references) = with_paths(operand, condition);
        let variable = references.first()?.variable;
        let test = match converter {
            Converter::XPath1 | Converter::Ordered => format!("{text} < 0"),
            Converter::Number => format!("exists(({text}) ! number(.))"),
            Converter::Cast(to) => format!("exists(({text}) ! {}(.))", to.qualified_name()),
            Converter::Call(function) => format!("exists(({text}) ! {}(.))", function.name()),
            Converter::AllDigits => return None,
        };
        let filter = BlockFilter { reads_times: *converter == Converter::Ordered, ..at(variable, test) };
        references.iter().all(|reference| reference.variable == variable).then_some(filter)
    };
    let paths = condition.references.iter().filter(|reference| !reference.is_variable());
    let inside = paths.map(|reference| at(reference.variable, format!("exists({})", reference.path)));
    converted_operands(condition).iter().filter_map(filter).chain(inside).collect()
}

/// An operand with the paths of its references in place of their names, and these references.
fn with_paths<'c>(operand: &str, condition: &'c Condition) -> (String, Vec<&'c Reference>) {
    let (mut text, mut references, mut quote) = (String::new(), Vec::new(), None);
    let is_separator = |c: char| !c.is_alphanumeric();
    for piece in operand.split_inclusive(is_separator) {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        match reference(word, condition).filter(|_| quote.is_none()) {
            Some(found) => {
                text.push_str(&format!("({}){separator}", found.path));
                references.push(found);
            }
            None => text.push_str(piece),
        }
        quote = match quote {
            None => matches!(separator, "'" | "\"").then_some(separator),
            Some(open) => (open != separator).then_some(open),
        };
    }
    (text, references)
}
