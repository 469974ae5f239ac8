//! Explains why a document does not match a block.
//!
//! After checking the stream and the budget, it evaluates the absolute path of each pattern node, parents first. The
//! first path that selects nothing is explained like an XPath filter.

use super::{COST_LIMIT, Explainer};
use crate::plan::patterns::paths::join_paths;
use sardonyx_document::Document;
use sardonyx_query::describe::clauses::explain_clauses;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::alternatives::IGNORING;
use sardonyx_query::ir::cells::Constant;
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use sardonyx_query::syntax::xscl::ast::Reference;

const MAX_CHECKED_NODES: usize = 32;

impl Explainer<'_, '_> {
    /// Returns a sentence for the user. A holder, the parser's placeholder for a path in `WHERE`, adds no step to its
    /// parent's path.
    pub(super) fn why_no_match(&self, block: usize, document: usize) -> String {
        let (block, given) = (&self.blocks[block], &self.documents[document]);
        let wanted = block.stream.as_deref().or(self.subscription.stream.as_deref());
        if let Some(wanted) = wanted.filter(|wanted| given.stream != Some(*wanted)) {
            return format!("the document is not in the stream {wanted}");
        }
        if !self.witnesses[document].unsearched.is_empty() {
            return "searching the document for it exceeds the budget of joins (cost_limit)".to_owned();
        }
        let nodes = &block.nodes[..block.nodes.len().min(MAX_CHECKED_NODES)];
        let mut paths: Vec<String> = Vec::new();
        for node in nodes {
            let path = match node.parent.map(|parent| &paths[usize::from(parent)]) {
                None => node.path.to_string(),
                Some(above) if node.path.starts_with(Reference::HOLDER) => above.clone(),
                Some(above) => join_paths(above, &node.path),
            };
            if let Some(reason) = self.why_empty(&path, given.document, COST_LIMIT / nodes.len() as u64) {
                let variable = node.parent.and(node.variable.as_ref());
                return variable.map(|name| format!("the variable {name} is missing: ")).unwrap_or_default() + &reason;
            }
            paths.push(path);
        }
        "no root in the document has all variables of the block".to_owned()
    }

    /// Explains why a path selects nothing. Returns `None` if it selects something, or exceeds `cost_limit`.
    fn why_empty(&self, path: &str, document: &Document, cost_limit: u64) -> Option<String> {
        let namespaces: Vec<(&str, &str)> =
            self.subscription.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let context = StaticContext { namespaces: &namespaces, ignore_namespaces: false, limits: QueryLimits::STORED };
        let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
        let parsed = parser.parse(path, &context, &mut symbols).ok()?;
        let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
        let names = DocumentSymbols::new(document, &symbols);
        let mut evaluator = Evaluator::new(document, &names, cost_limit);
        let (held, clauses) =
            explain_clauses(&mut evaluator, parsed.query(), &constants, &symbols, Some(&namespaces)).ok()?;
        let outermost = clauses.first().filter(|_| !held)?;
        // With `ignore_namespaces`, names are printed with a prefix that no query can write.
        Some(outermost.reason.replace(&format!("{}:", IGNORING.0), ""))
    }
}
