//! Describes a set of points in a k-d tree by a formula over their coordinates, without listing the points.

use super::kd_tree::Corners;
use super::number_sets::NumberSet;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::ops::{Not, RangeInclusive};

/// A stored formula is nested at most this deeply.
const MAX_DEPTH: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PointSet {
    Range { axis: u32, min: i64, max: i64 },
    Among { axis: u32, set: NumberSet },
    Complement(Box<PointSet>),
    Intersection(Box<[PointSet]>),
    Union(Box<[PointSet]>),
}

impl Not for PointSet {
    type Output = PointSet;

    fn not(self) -> PointSet {
        match self {
            PointSet::Complement(inner) => *inner,
            PointSet::Range { axis, min: i64::MIN, max } if max < i64::MAX => {
                PointSet::Range { axis, min: max + 1, max: i64::MAX }
            }
            PointSet::Range { axis, min, max: i64::MAX } if min > i64::MIN => {
                PointSet::Range { axis, min: i64::MIN, max: min - 1 }
            }
            other => PointSet::Complement(Box::new(other)),
        }
    }
}

impl PointSet {
    /// All points, or none.
    pub(crate) fn constant(has_all: bool) -> PointSet {
        PointSet::combine(!has_all, [])
    }

    pub(crate) fn range(axis: usize, range: RangeInclusive<i64>) -> PointSet {
        PointSet::Range { axis: axis as u32, min: *range.start(), max: *range.end() }
    }

    /// The points that exceed none of `limits`, which apply to consecutive axes.
    pub(crate) fn below(first_axis: usize, limits: &[i64]) -> PointSet {
        let limited = (first_axis..).zip(limits).filter(|(_, limit)| **limit < i64::MAX);
        PointSet::intersection(limited.map(|(axis, limit)| PointSet::range(axis, i64::MIN..=*limit)))
    }

    pub(crate) fn intersection(parts: impl IntoIterator<Item = PointSet>) -> PointSet {
        PointSet::combine(false, parts)
    }

    pub(crate) fn union(parts: impl IntoIterator<Item = PointSet>) -> PointSet {
        PointSet::combine(true, parts)
    }

    /// Returns the union or the intersection of `parts`.
    pub(crate) fn combine(is_union: bool, parts: impl IntoIterator<Item = PointSet>) -> PointSet {
        let mut flat = Vec::new();
        for part in parts {
            match (is_union, part) {
                (true, PointSet::Union(inner)) | (false, PointSet::Intersection(inner)) => flat.extend(inner),
                (_, other) => flat.push(other),
            }
        }
        match <[PointSet; 1]>::try_from(flat) {
            Ok([single]) => single,
            Err(flat) if is_union => PointSet::Union(flat.into()),
            Err(flat) => PointSet::Intersection(flat.into()),
        }
    }

    /// Returns whether the set has all points of a box or none, or `None` if that is undecided. A single point is always
    /// decided.
    pub(crate) fn decide(&self, corners: Corners<'_>) -> Option<bool> {
        let ends = |axis: &u32| (corners.0[*axis as usize], corners.1[*axis as usize]);
        match self {
            PointSet::Range { axis, min, max } => {
                let (low, high) = ends(axis);
                if high < *min || *max < low { Some(false) } else { (*min <= low && high <= *max).then_some(true) }
            }
            PointSet::Among { axis, set } => {
                let (low, high) = ends(axis);
                set.decide(low, high)
            }
            PointSet::Complement(inner) => inner.decide(corners).map(bool::not),
            PointSet::Intersection(parts) | PointSet::Union(parts) => {
                let decisive = matches!(self, PointSet::Union(_));
                let mut result = Some(!decisive);
                for part in parts {
                    match part.decide(corners) {
                        Some(truth) if truth == decisive => return Some(truth),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                result
            }
        }
    }

    /// Returns a simpler set that has the same points inside a box.
    pub(crate) fn simplified(&self, corners: Corners<'_>) -> PointSet {
        if let Some(has_all) = self.decide(corners) {
            return PointSet::constant(has_all);
        }
        match self {
            &PointSet::Range { axis, min, max } => PointSet::Range {
                axis,
                min: if min <= corners.0[axis as usize] { i64::MIN } else { min },
                max: if max >= corners.1[axis as usize] { i64::MAX } else { max },
            },
            PointSet::Among { .. } => self.clone(),
            PointSet::Complement(inner) => !inner.simplified(corners),
            PointSet::Intersection(parts) => PointSet::intersection(parts.iter().map(|part| part.simplified(corners))),
            PointSet::Union(parts) => PointSet::union(parts.iter().map(|part| part.simplified(corners))),
        }
    }

    /// Shrinks a box without losing a point of the set.
    pub(crate) fn clip(&self, low: &mut [i64], high: &mut [i64]) {
        match self {
            &PointSet::Range { axis, min, max } => {
                let axis = axis as usize;
                (low[axis], high[axis]) = (low[axis].max(min), high[axis].min(max));
            }
            PointSet::Intersection(parts) => parts.iter().for_each(|part| part.clip(low, high)),
            _ => {}
        }
    }

    /// Returns true only if `other` is a subset. This compares the formulas, and so misses some subsets.
    #[inline]
    pub(crate) fn includes(&self, other: &PointSet) -> bool {
        match (self, other) {
            (PointSet::Range { axis, min, max }, PointSet::Range { axis: other_axis, min: low, max: high }) => {
                axis == other_axis && min <= low && high <= max
            }
            _ => self.includes_nested(other),
        }
    }

    /// The recursive part of [`Self::includes`]. It is separate so that ranges are compared without a call.
    #[inline(never)]
    fn includes_nested(&self, other: &PointSet) -> bool {
        use PointSet::{Complement, Intersection, Union};
        match (self, other) {
            (Intersection(parts), _) => parts.iter().all(|part| part.includes(other)),
            (_, Union(parts)) => parts.iter().all(|part| self.includes(part)),
            (Union(_), Intersection(parts)) if parts.iter().any(|part| matches!(part, Union(_))) => {
                parts.iter().any(|part| self.includes(part))
            }
            (Union(parts), _) => parts.iter().any(|part| part.includes(other)),
            (_, Intersection(parts)) => parts.iter().any(|part| self.includes(part)),
            (Complement(outer), Complement(inner)) => inner.includes(outer),
            _ => self == other,
        }
    }

    fn parts(&self) -> &[PointSet] {
        match self {
            PointSet::Range { .. } | PointSet::Among { .. } => &[],
            PointSet::Complement(inner) => std::slice::from_ref(inner),
            PointSet::Intersection(parts) | PointSet::Union(parts) => parts,
        }
    }

    /// The number of coordinates that a point must have.
    pub(crate) fn width(&self) -> usize {
        match self {
            PointSet::Range { axis, .. } | PointSet::Among { axis, .. } => *axis as usize + 1,
            _ => self.parts().iter().map(PointSet::width).fold(0, usize::max),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            PointSet::Among { set, .. } => set.memory_bytes(),
            _ => self.parts().iter().map(|part| size_of::<PointSet>() + part.heap_bytes()).sum(),
        }
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        match self {
            PointSet::Range { axis, min, max } => {
                writer.bytes.push(0);
                writer.write_u32(*axis);
                writer.write_i64(*min);
                writer.write_i64(*max);
            }
            PointSet::Among { axis, set } => {
                writer.bytes.push(5);
                writer.write_u32(*axis);
                set.write(writer);
            }
            PointSet::Complement(_) => writer.bytes.push(2),
            PointSet::Intersection(parts) | PointSet::Union(parts) => {
                writer.bytes.push(if matches!(self, PointSet::Union(_)) { 4 } else { 3 });
                writer.length(parts.len());
            }
        }
        self.parts().iter().for_each(|part| part.write(writer));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<PointSet> {
        PointSet::read_nested(reader, 0)
    }

    fn read_nested(reader: &mut Reader<'_>, depth: usize) -> Read<PointSet> {
        let read_part = |reader: &mut Reader<'_>| PointSet::read_nested(reader, depth + 1);
        Ok(match reader.take(1)?[0] {
            _ if depth == MAX_DEPTH => return Err(Malformed("a set of subscriptions is nested too deeply")),
            0 => PointSet::Range { axis: reader.read_u32()?, min: reader.read_i64()?, max: reader.read_i64()? },
            1 => {
                let (axis, set) =
                    (reader.read_u32()?, NumberSet::from_bitmap(reader.read_u32()? as u16, reader.block()?));
                set.map_or(PointSet::constant(false), |set| PointSet::Among { axis, set })
            }
            2 => !read_part(reader)?,
            3 => PointSet::intersection(reader.list(read_part)?),
            4 => PointSet::union(reader.list(read_part)?),
            5 => PointSet::Among { axis: reader.read_u32()?, set: NumberSet::read(reader)? },
            _ => return Err(Malformed("a set of subscriptions has an unknown kind")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generate(draw: &mut impl FnMut(u64) -> i64, depth: u32) -> PointSet {
        match draw(if depth == 0 { 3 } else { 7 }) {
            0 => PointSet::Among { axis: 0, set: NumberSet::from_words(&[(draw(256) as u64 | 0xff00) << 2]).unwrap() },
            1 | 2 => PointSet::range(draw(2) as usize, draw(10)..=10 + draw(10)),
            3 => !generate(draw, depth - 1),
            kind => PointSet::combine(kind == 4, (0..draw(4)).map(|_| generate(draw, depth - 1))),
        }
    }

    #[test]
    fn boxes_simplification_inclusion_and_encoding_agree_with_single_points() {
        let mut state = 1_u64;
        let mut draw = |count: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((state >> 33) % count).cast_signed()
        };
        for _ in 0..5000 {
            let (set, other) = (generate(&mut draw, 3), generate(&mut draw, 3));
            let min = [draw(16), draw(16)];
            let max = min.map(|low| low + draw(10));
            let (of_box, simplified) = (set.decide((&min, &max)), set.simplified((&min, &max)));
            for point in (min[0]..=max[0]).flat_map(|x| (min[1]..=max[1]).map(move |y| [x, y])) {
                let has = |set: &PointSet| set.decide((&point, &point)).unwrap();
                assert!(of_box.is_none_or(|truth| truth == has(&set)), "{set:?} {point:?}");
                assert_eq!(has(&simplified), has(&set), "{set:?} {point:?}");
                assert!(has(&set) || !has(&other) || !set.includes(&other), "{set:?} {other:?}");
            }
            let mut writer = Writer::default();
            set.write(&mut writer);
            assert_eq!(PointSet::read(&mut Reader::new(&writer.bytes)).unwrap(), set);
        }
    }
}
