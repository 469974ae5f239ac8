//! Collects the constants of the tests that groups use, gives them their codes, and writes the subjects and tests.

use super::catalog::{Catalog, RowLiteral};
use crate::pattern::conditions::Test;
use crate::segment::constants::{EncodedConstant, StoredConstant};
use crate::segment::groups::{RankWidth, StoredReading, StoredTest, SubjectRecord, TestRecord};
use crate::segment::image::{ImageWriter, Section};
use crate::segment::predicates::StringPool;
use bytemuck::Zeroable;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, CompareOp, NONE};

/// The dictionary of each test of a catalog. [`Self::add`] all literals, and then [`Self::sort`] before asking for codes.
pub(super) struct Dictionaries<'c> {
    catalog: &'c Catalog,
    /// By the catalog's number of a test; `None` if no group uses the test.
    constants: Vec<Option<Vec<StoredConstant>>>,
    positions: HashMap<(u32, StoredConstant), u32, FixedState>,
    /// The tests in use, in their stored order, which keeps the tests of a subject together.
    stored_tests: Vec<u32>,
    final_tests: Vec<u32>,
}

/// Whether the number of a string is its code. Only order comparisons need ranks.
fn has_string_codes(test: Test) -> bool {
    test.is_search() || matches!(test, Test::Text(_)) && test.order().is_none()
}

impl<'c> Dictionaries<'c> {
    pub(super) fn new(catalog: &'c Catalog) -> Dictionaries<'c> {
        Dictionaries {
            catalog,
            constants: vec![None; catalog.tests.len()],
            positions: HashMap::default(),
            stored_tests: Vec::new(),
            final_tests: vec![0; catalog.tests.len()],
        }
    }

    fn test(&self, number: u32) -> Test {
        self.catalog.tests[number as usize].test
    }

    pub(super) fn add(&mut self, literal: &RowLiteral) {
        let test = self.test(literal.test);
        let constants = self.constants[literal.test as usize].get_or_insert_default();
        // A substring test needs its constants for the searcher.
        let is_listed = test.is_search() || test != Test::Truth && !has_string_codes(test);
        if is_listed && self.positions.insert((literal.test, literal.constant), 0).is_none() {
            constants.push(literal.constant);
        }
    }

    pub(super) fn sort(&mut self, strings: &StringPool) {
        for (number, constants) in (0..).zip(&mut self.constants) {
            let Some(constants) = constants else { continue };
            constants.sort_unstable_by(|a, b| match a.as_string().zip(b.as_string()) {
                Some((a, b)) => strings.bytes_of(a).cmp(strings.bytes_of(b)),
                None => a.as_number().total_cmp(&b.as_number()),
            });
            // The greatest upper bound is the one that most values pass.
            if let Some(CompareOp::Less | CompareOp::LessEqual) = self.catalog.tests[number as usize].test.order() {
                constants.reverse();
            }
            self.positions.extend(constants.iter().map(|constant| (number, *constant)).zip(0..));
            self.stored_tests.push(number);
        }
        self.stored_tests.sort_by_key(|number| self.catalog.tests[*number as usize].subject);
        for (stored, number) in (0..).zip(&self.stored_tests) {
            self.final_tests[*number as usize] = stored;
        }
    }

    pub(super) fn code(&self, test: u32, constant: StoredConstant) -> u32 {
        match self.test(test) {
            Test::Truth => 0,
            kind if has_string_codes(kind) => constant.as_string().expect("a test of text has a string"),
            _ => self.positions[&(test, constant)],
        }
    }

    /// The number of a test in the segment.
    pub(super) fn final_test(&self, test: u32) -> u32 {
        self.final_tests[test as usize]
    }

    fn dictionary(&self, test: u32) -> &[StoredConstant] {
        self.constants[test as usize].as_deref().unwrap_or_default()
    }

    pub(super) fn width(&self, test: u32) -> RankWidth {
        RankWidth::of_dictionary(self.dictionary(test).len())
    }

    pub(super) fn write(&self, writer: &mut ImageWriter) {
        let mut subjects: Vec<SubjectRecord> = Vec::new();
        let mut cells: Vec<Cell> = Vec::new();
        // Subjects that differ only in their constants share their cells.
        let mut first_cells: HashMap<u32, u32, FixedState> = HashMap::default();
        let mut subject_constants: Vec<StoredConstant> = Vec::new();
        let mut tests: Vec<TestRecord> = Vec::new();
        let mut test_constants: Vec<StoredConstant> = Vec::new();
        let subject_number = |test: &u32| self.catalog.tests[*test as usize].subject;
        for subject_tests in self.stored_tests.chunk_by(|a, b| subject_number(a) == subject_number(b)) {
            let subject = self.catalog.subject_of(subject_tests[0]);
            let shape = self.catalog.shape_of(subject_tests[0]);
            let first_cell = *first_cells.entry(subject.shape).or_insert_with(|| {
                let first = cells.len() as u32;
                cells.extend(shape.cells.iter().map(|cell| cell.map_references(|child| first + child)));
                first
            });
            let moved = |root: u32| if root == NONE { NONE } else { first_cell + root };
            let first_test = tests.len() as u32;
            for test in subject_tests {
                let first_constant = test_constants.len() as u32;
                tests.push(TestRecord {
                    subject: subjects.len() as u32,
                    test: StoredTest::new(self.test(*test)),
                    first_constant,
                });
                test_constants.extend_from_slice(self.dictionary(*test));
            }
            subjects.push(SubjectRecord {
                owner: moved(shape.owner),
                owner_number: subject.owner,
                path: moved(shape.path),
                value: moved(shape.value),
                reading: StoredReading::new(shape.reading),
                anchor_levels: shape.anchor_levels(),
                first_constant: subject_constants.len() as u32,
                first_test,
            });
            subject_constants.extend_from_slice(&subject.constants);
        }
        let first_constant = subject_constants.len() as u32;
        subjects.push(SubjectRecord { first_constant, first_test: tests.len() as u32, ..SubjectRecord::zeroed() });
        tests.push(TestRecord { first_constant: test_constants.len() as u32, ..TestRecord::zeroed() });
        writer.add(Section::Subjects, subjects);
        writer.add(Section::SubjectCells, cells);
        writer.add(Section::SubjectConstants, subject_constants);
        writer.add(Section::SubjectTests, tests);
        writer.add(Section::TestConstants, test_constants);
    }
}
