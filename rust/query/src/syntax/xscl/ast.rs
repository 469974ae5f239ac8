//! A parsed join in value-join normal form: blocks of pattern nodes, and equalities between pattern nodes.
//!
//! Hong et al., SIGMOD 2007, section 2: relative paths in equalities have become pattern nodes of their own, so every
//! equality compares two nodes that a pattern binds.

use crate::syntax::xquery::ast::Module;

/// A join subscription.
#[derive(Debug)]
pub struct JoinQuery {
    /// What a notification's result is made of.
    pub select: Select,
    /// The blocks, left to right; at least one.
    pub blocks: Vec<Block>,
    /// The operators between them: one less than there are blocks.
    pub operators: Vec<Operator>,
    /// `GROUP … HAVING`; such a query has one block.
    pub total: Option<Total>,
    /// Its quiet period.
    pub quiet: Option<Quiet>,
    /// The stream on which results are published.
    pub publish: Option<Box<str>>,
}

impl JoinQuery {
    /// Whether its last operator is `NOT FOLLOWED BY`.
    pub fn is_absence(&self) -> bool {
        self.operators.last().is_some_and(|operator| operator.kind == OperatorKind::Absence)
    }
}

/// The `SELECT` clause.
#[derive(Debug)]
pub enum Select {
    /// `*`, or no clause: the roots of all blocks but an absent one, or the keys and the aggregates of a total.
    Roots,
    /// An element constructor in which variables stand for nodes.
    Construct {
        /// The constructor; its variables have the slots 0, 1, ... in the order of `variables`.
        module: Box<Module>,
        /// The pattern nodes whose variables it uses, each once, in the order of their first use. A total has
        /// none, see [`Total::selected`].
        variables: Vec<NodeAt>,
    },
}

/// A pattern node of a query: block and node numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeAt {
    /// Number of the block.
    pub block: u16,
    /// Number of the pattern node in it.
    pub node: u16,
}

/// An XPath pattern on the documents of one stream.
#[derive(Debug)]
pub struct Block {
    /// The stream; None: that of the subscription, or every one.
    pub stream: Option<Box<str>>,
    /// The pattern nodes, parents before children; node 0 is the root.
    pub nodes: Vec<PatternNode>,
}

/// A node of a pattern: where it is bound, seen from its parent.
#[derive(Debug)]
pub struct PatternNode {
    /// The pattern node that its path starts from; None for the root alone.
    pub parent: Option<u16>,
    /// XPath 1.0 text of its path: absolute for the root (`//blog[@lang = 'en']`), else relative to the parent
    /// (`.//author`, `./name`, `./@id`). It holds the conditions that bind nothing, and, only in steps where a
    /// positional predicate makes the order of conditions matter, those that bind, without their variables.
    pub path: Box<str>,
    /// Its variable; None for a node that other pattern nodes hang from, or one made of a path in an operator.
    pub variable: Option<Box<str>>,
}

/// An operator between what is left of it and the block right of it.
#[derive(Debug)]
pub struct Operator {
    /// Which.
    pub kind: OperatorKind,
    /// What must be equal; at least one. An absence without a key compares the roots as [`Normal::Constant`].
    pub equalities: Vec<Equality>,
    /// The arguments of `sx:mentions` on the left and on the right. Their holders are then the only equality.
    pub mentions: Option<[MentionSide; 2]>,
    /// Its `WHERE`.
    pub condition: Option<Condition>,
    /// The lower bound of its window, which is included, in microseconds. It is 0 if none is written, and `None` for
    /// `JOIN` and `NEXT`.
    pub lower_us: Option<i64>,
    /// Its window, in microseconds; None: unlimited.
    pub window_us: Option<i64>,
}

impl Operator {
    /// The pattern nodes whose values it reads.
    pub fn nodes(&self) -> impl Iterator<Item = NodeAt> {
        self.compared().chain(self.references().map(|reference| reference.at))
    }

    /// The nodes that its equalities compare, then the variables of its condition, in the order of the text.
    pub fn variables(&self) -> impl Iterator<Item = NodeAt> {
        self.compared().chain(self.references().map(|reference| reference.variable))
    }

    fn compared(&self) -> impl Iterator<Item = NodeAt> {
        self.equalities.iter().flat_map(|equality| [equality.left.at, equality.right.at])
    }

    fn references(&self) -> impl Iterator<Item = &Reference> {
        self.condition.iter().flat_map(|condition| &condition.references)
    }
}

/// The arguments of `sx:mentions` that read one block. Their paths start at a holder, like those of a [`Reference`].
#[derive(Debug)]
pub struct MentionSide {
    /// Whether `path` selects the texts, and not the names.
    pub has_texts: bool,
    /// XPath 1.0 text of the texts or names.
    pub path: Box<str>,
    /// XPath 1.0 text of the structured references beside the texts.
    pub structured: Option<Box<str>>,
    /// XPath 1.0 text of this block's argument of `sx:reference`, in the equality that follows `OR`.
    pub references: Option<Box<str>>,
}

/// The `WHERE` of an operator.
#[derive(Debug)]
pub struct Condition {
    /// The condition as it is written.
    pub text: Box<str>,
    /// The condition in XPath 1.0, with the name [`Reference::PREFIX`] and its number in place of each reference.
    /// A reference that only `xpath3` can read stands in `unordered()`, so that the operand around it is in `xpath3` too.
    pub expression: Box<str>,
    /// What it reads of documents, each once.
    pub references: Vec<Reference>,
}

/// A variable in a condition, with the steps and predicates that follow it.
#[derive(Debug)]
pub struct Reference {
    /// The variable's node.
    pub variable: NodeAt,
    /// The pattern node at which it is evaluated: that of a variable alone, or else its *holder*. A holder hangs from
    /// the variable and selects the same node, so that a costly path is charged to those queries alone that have it.
    pub at: NodeAt,
    /// XPath 1.0 text of the nodes that are meant, relative to that node.
    pub path: Box<str>,
    /// The reference as it is written.
    pub text: Box<str>,
}

impl Reference {
    /// How the names of references begin in [`Condition::expression`].
    pub const PREFIX: &str = "v";
    /// What stands for the variable in [`Reference::path`].
    pub const VARIABLE: &str = "self::node()";

    /// How the path of a holder begins. The path of its reference follows, which is never evaluated there.
    pub const HOLDER: &str = "self::node()[true() or ";

    /// Whether it is a variable alone, and so exactly one node.
    pub fn is_variable(&self) -> bool {
        self.at == self.variable
    }
}

/// `GROUP{keys, window} HAVING condition`
#[derive(Debug)]
pub struct Total {
    /// The keys; without any, all witnesses count for one total.
    pub keys: Vec<Key>,
    /// The window, in microseconds; None: unlimited.
    pub window_us: Option<i64>,
    /// The condition.
    pub having: Having,
    /// What the variables of the constructor stand for, by slot.
    pub selected: Vec<Selected>,
}

/// What follows `HAVING`.
#[derive(Debug)]
pub struct Having {
    /// What is computed, each once: first what is compared, then what only `SELECT` uses.
    pub aggregates: Vec<Aggregated>,
    /// The comparisons, in the order of the text; at least one.
    pub comparisons: Vec<Comparison>,
    /// How they are joined.
    pub formula: Formula,
    /// The condition as it is written.
    pub text: Box<str>,
}

impl Having {
    /// The comparison, if all that is asked is whether one count or sum rises past a threshold.
    pub fn rising_total(&self) -> Option<&Comparison> {
        let ([aggregated], [comparison]) = (&self.aggregates[..], &self.comparisons[..]) else { return None };
        (aggregated.function.is_total() && !comparison.is_below).then_some(comparison)
    }
}

/// An aggregate with its operand.
#[derive(Debug)]
pub struct Aggregated {
    /// What is computed.
    pub function: Aggregate,
    /// Of what; None for [`Aggregate::Count`].
    pub value: Option<Operand>,
    /// The aggregate as it is written.
    pub text: Box<str>,
}

/// An aggregate against a constant.
#[derive(Debug)]
pub struct Comparison {
    /// The place of the aggregate in [`Having::aggregates`].
    pub aggregate: usize,
    /// Whether the operator is `<` or `<=`.
    pub is_below: bool,
    /// Whether the operator is `<` or `>`.
    pub is_strict: bool,
    /// The constant, as the shortest decimal of its value.
    pub threshold: Box<str>,
}

impl Comparison {
    /// Its operator.
    pub fn operator(&self) -> &'static str {
        [[">=", ">"], ["<=", "<"]][usize::from(self.is_below)][usize::from(self.is_strict)]
    }
}

/// Comparisons that are joined by `and` and `or`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Formula {
    /// The one at this place in [`Having::comparisons`].
    Comparison(usize),
    /// `and`
    All(Box<[Formula]>),
    /// `or`
    Any(Box<[Formula]>),
}

impl Formula {
    /// Whether it holds, given which comparisons do.
    pub fn holds(&self, comparison: &impl Fn(usize) -> bool) -> bool {
        match self {
            Formula::Comparison(place) => comparison(*place),
            Formula::All(operands) => operands.iter().all(|operand| operand.holds(comparison)),
            Formula::Any(operands) => operands.iter().any(|operand| operand.holds(comparison)),
        }
    }
}

/// `QUIET{keys, period}`
#[derive(Debug)]
pub struct Quiet {
    /// The keys; without any, the subscription has one quiet period.
    pub keys: Vec<Key>,
    /// The period, in microseconds; None: unlimited.
    pub period_us: Option<i64>,
}

/// A key of a total or of a quiet period.
#[derive(Debug)]
pub struct Key {
    /// Its value.
    pub operand: Operand,
    /// Its variable, with the path behind that.
    pub name: Box<str>,
}

/// What a total computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Aggregate {
    /// `count()`
    Count,
    /// `count(distinct v)`
    CountDistinct,
    /// `sum(v)`
    Sum,
    /// `avg(v)`
    Avg,
    /// `min(v)`
    Min,
    /// `max(v)`
    Max,
}

impl Aggregate {
    /// The function with a name.
    pub(super) fn named(name: &str) -> Option<Aggregate> {
        let all = [Aggregate::Count, Aggregate::Sum, Aggregate::Avg, Aggregate::Min, Aggregate::Max];
        all.into_iter().find(|own| own.name() == name)
    }

    /// The name of its function.
    pub fn name(self) -> &'static str {
        match self {
            Aggregate::Count | Aggregate::CountDistinct => "count",
            Aggregate::Sum => "sum",
            Aggregate::Avg => "avg",
            Aggregate::Min => "min",
            Aggregate::Max => "max",
        }
    }

    /// Whether its operand is read as a number.
    pub fn reads_numbers(self) -> bool {
        !matches!(self, Aggregate::Count | Aggregate::CountDistinct)
    }

    /// Whether it is a count or a sum, and so zero in an empty window. The others have no value there.
    pub fn is_total(self) -> bool {
        matches!(self, Aggregate::Count | Aggregate::CountDistinct | Aggregate::Sum)
    }

    /// Whether a comparison says something about all of a window, as "fewer than 300" and "always above 100" do. Such a
    /// comparison does not hold until a whole window has been seen.
    pub fn needs_whole_window(self, is_below: bool) -> bool {
        self != Aggregate::Avg && is_below != (self == Aggregate::Min)
    }
}

/// What a variable in the `SELECT` of a total stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selected {
    /// The key with this number.
    Key(usize),
    /// The aggregate at this place in [`Having::aggregates`].
    Aggregate(usize),
}

/// Operators by what they ask of the timestamps left (t1) and right (t2), with T the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum OperatorKind {
    /// |t1 - t2| <= T
    Join,
    /// 0 < t2 - t1 <= T
    FollowedBy,
    /// 0 < t2 - t1 <= T, for the smallest such t2
    Next,
    /// There is no t2 with 0 < t2 - t1 <= T.
    Absence,
}

impl OperatorKind {
    /// Its keywords.
    pub fn name(self) -> &'static str {
        match self {
            OperatorKind::Join => "JOIN",
            OperatorKind::FollowedBy => "FOLLOWED BY",
            OperatorKind::Next => "NEXT",
            OperatorKind::Absence => "NOT FOLLOWED BY",
        }
    }
}

/// Two pattern nodes whose values must be equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Equality {
    /// A node of an earlier block.
    pub left: Operand,
    /// A node of the block right of the operator.
    pub right: Operand,
}

/// A value of a pattern node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Operand {
    /// The node.
    pub at: NodeAt,
    /// What is done to its string-value.
    pub normal: Normal,
}

/// Functions around an operand, from the inside to the outside; equal ones in a row are one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Normal {
    /// The string-value itself.
    Exact,
    /// `normalize-space()`.
    Spaces,
    /// `lower-case()`.
    Lower,
    /// `lower-case(normalize-space())`, which equals `normalize-space(lower-case())`.
    SpacesLower,
    /// The empty string, whatever the value is: the key of what has no key.
    Constant,
    /// `sx:reference()`, which includes the effects of the other two functions.
    Reference,
}
