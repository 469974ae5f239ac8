//! Describes a plan for the user, as an indented list of operators.
//!
//! Each line says how the segment's strategy computes an operator, and how many other plans share the work. Operators
//! have the names that Diao and Franklin give them. Variables are printed as `$1`, `$2` and so on, by level, since
//! plans do not keep their names.

use super::has_live_subscription;
use crate::plan::Operators;
use crate::plan::conditions::{ConditionId, ConditionKind, Constant};
use crate::plan::streams::{AccessMethod, StreamId};
use crate::plan::template::{AttributePart, ContentPart, StringCall, Template};
use crate::segment::{Plan, PlanId, Segment, Strategy};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_index::population::SnapshotSegment;
use sardonyx_query::ir::alternatives::shown;
use sardonyx_query::ir::cells::Axis;
use sardonyx_query::ir::display::{axis_name, compare_sign};
use sardonyx_query::syntax::xquery::ast::{CompareOp, Expr, NodeTest, Step};

/// One line of an explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorLine {
    /// The operator's name in the paper, or the name of the clause.
    pub operator: &'static str,
    /// The path, condition or tag on which the operator works.
    pub detail: String,
    /// The level of indentation.
    pub depth: usize,
    /// The number of other plans that use the same operator.
    pub shared_with: usize,
    /// How the operator is computed, and for what reason.
    pub why: String,
}

/// The number of live plans that use each operator.
#[derive(Debug, Default)]
struct UseCounts {
    streams: HashMap<StreamId, usize, FixedState>,
    conditions: HashMap<ConditionId, usize, FixedState>,
}

/// Lists the operators of a plan, outermost first. Counting their users reads every plan of the segment.
pub fn explain(entry: &SnapshotSegment<Segment>, plan: PlanId) -> Vec<OperatorLine> {
    let segment = &*entry.segment;
    if segment.plan(plan).program.is_some() {
        let why = "by the exact evaluator, on every document: this strategy shares nothing".to_owned();
        return vec![OperatorLine {
            operator: "evaluate",
            detail: "the query as it is".to_owned(),
            depth: 0,
            shared_with: 0,
            why,
        }];
    }
    let operators = segment.operators();
    let mut uses = UseCounts::default();
    for id in 0..segment.plan_count() as PlanId {
        let plan = segment.plan(id);
        if has_live_subscription(entry, id) {
            let (mut streams, mut conditions) = (HashSet::default(), HashSet::default());
            collect_operators(plan, &plan.template, &mut streams, &mut conditions);
            for stream in streams {
                *uses.streams.entry(stream).or_default() += 1;
            }
            for condition in conditions {
                *uses.conditions.entry(condition).or_default() += 1;
            }
        }
    }
    let mut explainer = Explainer { segment, plan: segment.plan(plan), operators, uses, lines: Vec::new() };
    explainer.explain_template(&segment.plan(plan).template, 0);
    explainer.lines
}

/// Returns the derived filters of a plan as XPath. An empty list means that the plan runs on every document.
pub fn triggers(segment: &Segment, plan: PlanId) -> Vec<String> {
    segment.filters_of(plan).unwrap_or_default()
}

fn collect_operators(
    plan: &Plan,
    template: &Template,
    streams: &mut HashSet<StreamId, FixedState>,
    conditions: &mut HashSet<ConditionId, FixedState>,
) {
    match template {
        Template::Element(element) => {
            for part in element.tag.attributes.iter().flat_map(|(_, parts)| parts) {
                if let AttributePart::Nodes(stream) | AttributePart::String(StringCall { stream, .. }) = part {
                    streams.insert(*stream);
                }
            }
            for part in &element.content {
                if let ContentPart::Template(template) = part {
                    collect_operators(plan, template, streams, conditions);
                }
            }
        }
        Template::Sequence(templates) => {
            templates.iter().for_each(|template| collect_operators(plan, template, streams, conditions))
        }
        Template::Nodes(stream) | Template::String(StringCall { stream, .. }) => {
            streams.insert(*stream);
        }
        Template::Loop(for_loop) => {
            streams.insert(for_loop.stream);
            conditions.extend(plan.conditions.of(for_loop));
            collect_operators(plan, &for_loop.body, streams, conditions);
        }
        Template::Residual(_) => {}
    }
}

struct Explainer<'p> {
    segment: &'p Segment,
    plan: &'p Plan,
    operators: &'p Operators,
    uses: UseCounts,
    lines: Vec<OperatorLine>,
}

impl Explainer<'_> {
    fn push_line(
        &mut self,
        operator: &'static str,
        detail: String,
        depth: usize,
        shared_with: usize,
        why: impl Into<String>,
    ) {
        self.lines.push(OperatorLine { operator, detail, depth, shared_with, why: why.into() });
    }

    fn is_shared(&self) -> bool {
        self.segment.strategy() == Strategy::Shared
    }

    /// Counts the other plans that reuse the nodes of a stream. Streams that start at the document are shared under
    /// every strategy.
    fn other_user_count(&self, stream: StreamId) -> usize {
        if !self.is_shared() && self.operators.stream(stream).parent.is_some() {
            return 0;
        }
        self.uses.streams.get(&stream).map_or(0, |count| count - 1)
    }

    fn explain_template(&mut self, template: &Template, depth: usize) {
        match template {
            Template::Element(element) => {
                self.push_line("construct", format!("<{}>", element.tag.name.0.local), depth, 0, "");
                for (name, parts) in &element.tag.attributes {
                    for part in parts {
                        match part {
                            AttributePart::Text(_) => {}
                            AttributePart::Nodes(stream) | AttributePart::String(StringCall { stream, .. }) => {
                                self.explain_return_path(*stream, depth + 1, Some(&name.0.local))
                            }
                            AttributePart::Residual(_) => {
                                let detail = format!("@{}", name.0.local);
                                self.push_line("evaluate", detail, depth + 1, 0, RESIDUAL_REASON);
                            }
                        }
                    }
                }
                for part in &element.content {
                    if let ContentPart::Template(template) = part {
                        self.explain_template(template, depth + 1);
                    }
                }
            }
            Template::Sequence(templates) if templates.is_empty() => {
                self.push_line("construct", "()".to_owned(), depth, 0, "")
            }
            Template::Sequence(templates) => {
                templates.iter().for_each(|template| self.explain_template(template, depth))
            }
            Template::Nodes(stream) | Template::String(StringCall { stream, .. }) => {
                self.explain_return_path(*stream, depth, None)
            }
            Template::Loop(for_loop) => {
                let (operator, why) = self.describe_stream(for_loop.stream, Strategy::ForWhere);
                let operator = if self.operators.stream(for_loop.stream).parent.is_none() { "for" } else { operator };
                self.push_line(
                    operator,
                    stream_text(self.operators, for_loop.stream),
                    depth,
                    self.other_user_count(for_loop.stream),
                    why,
                );
                for condition in self.plan.conditions.of(for_loop) {
                    self.explain_condition(*condition, depth + 1);
                }
                if !for_loop.order.is_empty() {
                    self.push_line(
                        "order by",
                        format!("{} keys", for_loop.order.len()),
                        depth + 1,
                        0,
                        "keys by the evaluator",
                    );
                }
                self.push_line("group-by", stream_text(self.operators, for_loop.stream), depth + 1, 0, "");
                self.explain_template(&for_loop.body, depth + 1);
            }
            Template::Residual(residual) => {
                self.push_line("evaluate", residual.description().to_owned(), depth, 0, RESIDUAL_REASON)
            }
        }
    }

    fn explain_return_path(&mut self, stream: StreamId, depth: usize, attribute: Option<&str>) {
        let (_, why) = self.describe_stream(stream, Strategy::ForWhereReturn);
        let mut detail = stream_text(self.operators, stream);
        if let Some(attribute) = attribute {
            detail = format!("@{attribute} = {detail}");
        }
        self.push_line("outer-join-select", detail, depth, self.other_user_count(stream), why);
    }

    fn explain_condition(&mut self, id: ConditionId, depth: usize) {
        let condition = self.operators.condition(id);
        let shared = self.uses.conditions.get(&id).filter(|_| self.is_shared()).map_or(0, |count| count - 1);
        let describe_where_path = |stream: &StreamId| self.describe_stream(*stream, Strategy::ForWhere).1;
        let text = condition_text(self.operators, id);
        let (operator, why) = match &condition.kind {
            ConditionKind::Compare(stream, CompareOp::Equal, _) => {
                let constants = self.segment.selection_constant_count(*stream);
                let how = describe_where_path(stream);
                if self.is_shared() {
                    ("shared selection", format!("an index of {constants} constants at this path; {how}"))
                } else {
                    ("selection", format!("an index of {constants} constants at this path, asked for each plan; {how}"))
                }
            }
            ConditionKind::Exists(stream)
            | ConditionKind::Compare(stream, ..)
            | ConditionKind::Contains(stream, _)
            | ConditionKind::LowerCaseContains(stream, _)
            | ConditionKind::StartsWith(stream, _)
            | ConditionKind::Count(stream, ..)
            | ConditionKind::CompareStreams(stream, ..) => ("semi-join", describe_where_path(stream)),
            ConditionKind::Residual(_) => ("where", RESIDUAL_REASON.to_owned()),
            _ => ("where", "decided for all bindings at once from its parts".to_owned()),
        };
        self.push_line(operator, text, depth, shared, why);
    }

    /// Returns an operator name, and a description of how a stream's nodes are assigned to their bindings.
    /// `sharing_strategy` is the weakest strategy that shares the paths of the stream's clause.
    fn describe_stream(&self, id: StreamId, sharing_strategy: Strategy) -> (&'static str, String) {
        let (operator, mut why) = self.describe_access(id, sharing_strategy);
        if self.operators.stream(id).is_rewritten_by_schema {
            why += "; by the DTD a // here says the same";
        }
        (operator, why)
    }

    fn describe_access(&self, id: StreamId, sharing_strategy: Strategy) -> (&'static str, String) {
        let stream = self.operators.stream(id);
        let bindings_may_nest =
            stream.parent.is_some_and(|parent| {
                self.operators.stream(parent).linear.as_ref().is_none_or(|path| {
                    path.edges.iter().any(|edge| edge.kind() == sardonyx_index::paths::EdgeKind::Gap)
                })
            });
        let order = if bindings_may_nest {
            "by a table: bindings may contain each other"
        } else {
            "by merging: bindings do not contain each other"
        };
        match &stream.access {
            AccessMethod::Absolute(_) => {
                ("path", "delivered by the shared path matcher, each node once and in order".to_owned())
            }
            AccessMethod::FixedDepthJoin(..) | AccessMethod::VariableDepthJoin(..)
                if self.segment.strategy() < sharing_strategy =>
            {
                let strategy = self.segment.strategy().name();
                (
                    "evaluate",
                    format!("followed from each binding by the evaluator: {strategy} does not share these paths"),
                )
            }
            AccessMethod::FixedDepthJoin(_, 1) => ("join", format!("joined with the binding just above, {order}")),
            AccessMethod::FixedDepthJoin(_, levels) => {
                ("join", format!("joined with the binding {levels} levels above, {order}"))
            }
            AccessMethod::VariableDepthJoin(..) => {
                ("join", format!("joined with all bindings above from which its // leads here, {order}"))
            }
            AccessMethod::Navigation(_) => (
                "evaluate",
                "followed by the evaluator: predicates or axes that the path matcher does not know".to_owned(),
            ),
        }
    }
}

const RESIDUAL_REASON: &str = "by the evaluator: no operator for it";

fn stream_text(operators: &Operators, id: StreamId) -> String {
    let stream = operators.stream(id);
    let start = match stream.parent {
        None => String::new(),
        Some(parent) => format!("${}", operators.stream(parent).level + 1),
    };
    match &*stream.expr {
        Expr::Path(path) => start + &steps_text(&path.steps),
        _ if start.is_empty() => "/".to_owned(),
        _ => start,
    }
}

fn steps_text(steps: &[Step]) -> String {
    let mut text = String::new();
    let mut separator = "/";
    for step in steps {
        match step {
            Step::Axis { axis: Axis::DescendantOrSelf, test: NodeTest::Node, predicates } if predicates.is_empty() => {
                separator = "//";
                continue;
            }
            Step::Axis { axis, test, predicates } => {
                text += separator;
                match axis {
                    Axis::Child => {}
                    Axis::Attribute => text.push('@'),
                    other => text += &format!("{}::", axis_name(*other)),
                }
                text += &test_text(test);
                text += &"[…]".repeat(predicates.len());
            }
            Step::Expr(_) => text += &format!("{separator}(…)"),
        }
        separator = "/";
    }
    text
}

fn test_text(test: &NodeTest) -> String {
    let name_text = |name: &sardonyx_query::syntax::xquery::ast::Name| {
        if name.uri.is_empty() { name.local.to_string() } else { format!("Q{{{}}}{}", shown(&name.uri), name.local) }
    };
    match test {
        NodeTest::Node => "node()".into(),
        NodeTest::Any => "*".into(),
        NodeTest::Name(name) => name_text(name),
        NodeTest::Namespace(uri) => format!("Q{{{}}}*", shown(uri)),
        NodeTest::Local(local) => format!("*:{local}"),
        NodeTest::Text => "text()".into(),
        NodeTest::Comment => "comment()".into(),
        NodeTest::ProcessingInstruction(target) => {
            format!("processing-instruction({})", target.as_deref().unwrap_or(""))
        }
        NodeTest::Element(name) => format!("element({})", name.as_ref().map_or(String::new(), name_text)),
        NodeTest::Attribute(name) => format!("attribute({})", name.as_ref().map_or(String::new(), name_text)),
        NodeTest::Document => "document-node()".into(),
    }
}

fn condition_text(operators: &Operators, id: ConditionId) -> String {
    let path = |stream: &StreamId| stream_text(operators, *stream);
    let join_operands = |members: &[ConditionId], word: &str| {
        members.iter().map(|member| condition_text(operators, *member)).collect::<Vec<_>>().join(word)
    };
    match &operators.condition(id).kind {
        ConditionKind::Exists(stream) => path(stream),
        ConditionKind::Compare(stream, op, Constant::String(text)) => {
            format!("{}{}{text:?}", path(stream), compare_sign(*op))
        }
        ConditionKind::Compare(stream, op, Constant::Number(number)) => {
            format!("{}{}{}", path(stream), compare_sign(*op), number.0)
        }
        ConditionKind::CompareStreams(a, op, b) => format!("{}{}{}", path(a), compare_sign(*op), path(b)),
        ConditionKind::Contains(stream, text) => format!("contains({}, {text:?})", path(stream)),
        ConditionKind::LowerCaseContains(stream, text) => format!("contains(lower-case({}), {text:?})", path(stream)),
        ConditionKind::StartsWith(stream, text) => format!("starts-with({}, {text:?})", path(stream)),
        ConditionKind::Count(stream, op, number) => format!("count({}){}{number}", path(stream), compare_sign(*op)),
        ConditionKind::Not(inner) => format!("not({})", condition_text(operators, *inner)),
        ConditionKind::And(members) => join_operands(members, " and "),
        ConditionKind::Or(members) => format!("({})", join_operands(members, " or ")),
        ConditionKind::Lifted(inner) => condition_text(operators, *inner),
        ConditionKind::Residual(_) => "a condition".to_owned(),
        ConditionKind::Fails(_) => "an error in what is written around".to_owned(),
    }
}
