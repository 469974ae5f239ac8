//! Compiles a subscription into its steps: one query for each operator, or one query for a single block.

use super::compile::{Blocks, Prepared, found, pair, quiet_readings, single, total, total_readings};
use super::parts::QueryId;
use super::population::{Population, Registration};
use super::query::{Held, Output};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{QueryLimits, StaticContext};
use sardonyx_query::syntax::xscl::ast::{JoinQuery, NodeAt};
use std::sync::Arc;

impl Population {
    /// Compiles a subscription that was registered before, and gives the parts of each step in the order of its text.
    pub(crate) fn parts_of(&mut self, registration: &Registration) -> Vec<Held> {
        let Registration { parsed, stream, namespaces, .. } = registration;
        let mut parts = Vec::new();
        let steps = self.steps(parsed, stream.as_ref(), namespaces, &mut |held| parts.push(held.clone()));
        steps.expect("a query that was compiled before");
        parts
    }

    /// The queries of a subscription; `each` sees the parts of each of them.
    pub(super) fn steps(
        &mut self,
        parsed: &JoinQuery,
        stream: Option<&Arc<str>>,
        namespaces: &Arc<[(String, String)]>,
        each: &mut dyn FnMut(&Held),
    ) -> Result<Vec<QueryId>, XPathError> {
        let borrowed: Vec<(&str, &str)> = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        // The pieces were within the limits; put together they may be longer.
        let limits = QueryLimits { length_bytes: usize::MAX, cells: usize::MAX, ..self.limits };
        let context = StaticContext { namespaces: &borrowed, ignore_namespaces: false, limits };
        let blocks = Blocks::new(parsed, stream);
        let operators =
            (0..parsed.operators.len()).map(|number| Prepared::new(&blocks, number, &mut self.paths, &context));
        let operators = operators.collect::<Result<Vec<_>, _>>()?;
        let readings = parsed.total.as_ref().map(|own| total_readings(own, &mut self.paths, &context)).transpose()?;
        let quiet = parsed.quiet.as_ref().map(|own| quiet_readings(own, &mut self.paths, &context)).transpose()?;
        let mut held: Vec<Held> = Vec::new();
        let mut tuples = Vec::new();
        for number in 0..parsed.blocks.len() {
            let mut own = Held::default();
            match blocks.tuple(number, &mut self.parts, &mut self.paths, &context, &mut own) {
                Ok(tuple) => tuples.push(tuple),
                Err(error) => {
                    held.iter().for_each(|held| self.drop_parts(held));
                    return Err(error);
                }
            }
            held.push(own);
        }
        let mut held = held.into_iter();
        let mut tuples = tuples.into_iter();
        let (Some(mut left), Some(mut own)) = (tuples.next(), held.next()) else { return Ok(Vec::new()) };
        let mut steps = Vec::new();
        if parsed.operators.is_empty() {
            let given = blocks.outputs();
            let mut compiled = match parsed.total.as_ref().zip(readings) {
                Some((asked, readings)) => total(asked, &readings, &left, &given, &mut self.parts, own),
                None => single(&left, &given, &self.parts, own),
            };
            if let Some(readings) = &quiet {
                compiled.add_quiet(readings, &given, &mut self.parts, &|_| Vec::new());
            }
            each(&compiled.held);
            steps.push(self.step(compiled));
            return Ok(steps);
        }
        for (number, (operator, (right, more))) in operators.into_iter().zip(tuples.zip(held)).enumerate() {
            let is_last = number + 1 == parsed.operators.len();
            let given: Vec<NodeAt> = if is_last { blocks.outputs() } else { blocks.needed_after(number) };
            own.sources.extend(more.sources);
            own.definitions.extend(more.definitions);
            own.operands.extend(more.operands);
            let queries = &self.queries;
            let outputs_of = |query: QueryId| -> Vec<Output> { queries[query].key.outputs.to_vec() };
            let mut compiled =
                pair(operator, &left, &right, &given, &mut self.parts, &outputs_of, std::mem::take(&mut own));
            if let Some(readings) = quiet.as_ref().filter(|_| is_last) {
                compiled.add_quiet(readings, &given, &mut self.parts, &outputs_of);
            }
            each(&compiled.held);
            let query = self.step(compiled);
            steps.push(query);
            if !is_last {
                left = found(query, &given, &mut self.parts, &mut own);
                self.queries[query].found = Some(left.source);
            }
        }
        Ok(steps)
    }
}
