//! Finds the queries of a shape for which twins keep a reply from being a partner (`state/tuples/twins.rs`).
//!
//! A watch keeps the evidence among its partners: the left tuples of the reply's document, and for a mutual pair the
//! right tuples of the request's document.

use super::AbsenceOperator;
use super::cases::unrestricted_point;
use super::regions::Region;
use super::rows::{Allowance, TupleRow};
use super::watches::Partner;
use crate::ids::ValueId;
use crate::plan::absences::member_tree::FIRST_BOUND_AXIS;
use crate::plan::absences::shapes::Shape;
use crate::plan::patterns::measures::Reach;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::twins::is_twin;
use smallvec::SmallVec;

const MUTUAL_PAIR_COST: u64 = 10;
const ANY_VERSION: u64 = i64::MAX.cast_unsigned();

impl AbsenceOperator<'_> {
    /// Returns the queries whose left block the document of `right` matches with this key. `partners` includes `right`.
    pub(super) fn twin_regions(
        &self,
        shape: &Shape,
        left: &Tuple,
        right: &Tuple,
        partners: &[Partner],
        key: &[ValueId],
        allowance: &mut Allowance,
    ) -> Option<Vec<Region<'static>>> {
        let rows = self.twin_rows(shape, left, right, partners, key, allowance)?;
        Some(rows.iter().map(|row| self.twin_point(shape, row).into()).collect())
    }

    /// Returns the queries for which the document of the left row would answer that of the right row, with their key.
    pub(super) fn mutual_regions<'c>(
        &'c self,
        shape: &'c Shape,
        [(left, left_row), (right, right_row)]: [(&Tuple, &TupleRow); 2],
        partners: &[Partner],
        allowance: &mut Allowance,
    ) -> Option<Vec<Region<'c>>> {
        if let Some(inputs) = &shape.mirrored_inputs {
            let texts = inputs.iter().map(|input| {
                let (layout, tuple, row) =
                    if input.is_left { (&shape.left, left, left_row) } else { (&shape.right, right, right_row) };
                let value = tuple.value(input.operand, layout.binding_position(row, input.pattern_node) as u32)?;
                Some(self.state.values.verbatim(value))
            });
            let Some(texts) = texts.collect::<Option<SmallVec<&str, 4>>>() else { return Some(Vec::new()) };
            let point = unrestricted_point(shape, 0, ANY_VERSION);
            return Some(Region::of_condition(shape, &point, &texts, false, allowance)?.0.into_iter().collect());
        }
        let key = shape.right.key(right_row);
        let twin_rows = self.twin_rows(shape, left, right, partners, key, allowance)?;
        let tuples = partners.iter().map(|partner| &self.state.tuples[partner.tuple]).chain([left]);
        let mut regions = Vec::new();
        for reply in tuples.filter(|tuple| !twin_rows.is_empty() && is_twin(tuple, right.source, left)) {
            for reply_row in shape.right.rows(reply, allowance)?.iter().filter(|row| shape.right.key(row) == key) {
                for twin_row in &twin_rows {
                    allowance.charge(MUTUAL_PAIR_COST)?;
                    let mut point = self.twin_point(shape, twin_row);
                    let first_right = FIRST_BOUND_AXIS + shape.left.measure_count();
                    point.restrict(first_right, shape.right.measures(reply_row, &self.state.values));
                    let texts = self.input_texts(shape, twin_row, reply_row);
                    regions.extend(Region::of_condition(shape, &point, &texts, false, allowance)?.0);
                }
            }
        }
        Some(regions)
    }

    fn twin_rows(
        &self,
        shape: &Shape,
        left: &Tuple,
        right: &Tuple,
        partners: &[Partner],
        key: &[ValueId],
        allowance: &mut Allowance,
    ) -> Option<SmallVec<TupleRow, 1>> {
        let mut rows = SmallVec::new();
        let partners = if shape.left.mention_position.is_some() { &[] } else { partners };
        let tuples = partners.iter().map(|partner| &self.state.tuples[partner.tuple]);
        for twin in tuples.filter(|tuple| is_twin(tuple, left.source, right)) {
            rows.extend(shape.left.rows(twin, allowance)?.into_iter().filter(|row| shape.left.key(row) == key));
        }
        Some(rows)
    }

    /// Reaches the queries whose left block a row satisfies.
    fn twin_point(&self, shape: &Shape, row: &TupleRow) -> Reach {
        let mut point = unrestricted_point(shape, 0, ANY_VERSION);
        point.restrict(FIRST_BOUND_AXIS, shape.left.measures(row, &self.state.values));
        point
    }
}
