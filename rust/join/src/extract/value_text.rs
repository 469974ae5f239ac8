//! The text of a witness's value. Most keys and numbers are short, and outlive their document without an allocation.

use crate::collections::number_sets::NumberSet;
use crate::plan::patterns::measures::Measure;
use arrayvec::ArrayString;
use std::borrow::Cow;
use std::ops::Deref;

const INLINE_BYTES: usize = 24;

/// A text that is borrowed from the document, or a copy.
#[derive(Clone, Debug)]
pub enum ValueText<'d> {
    Borrowed(&'d str),
    Inline(ArrayString<INLINE_BYTES>),
    Owned(String),
    /// The measure of a test, whose text is empty.
    Set(NumberSet),
}

impl ValueText<'_> {
    /// A limit is stored as a decimal text, like any other value.
    pub(crate) fn of_measure(measure: &Measure) -> ValueText<'static> {
        match measure {
            Measure::UpTo(limit) => ValueText::copy_of(itoa::Buffer::new().format(*limit)),
            Measure::Among(set) => ValueText::Set(set.clone()),
        }
    }

    pub(crate) fn measure(&self) -> Measure {
        match self {
            ValueText::Set(set) => Measure::Among(set.clone()),
            text => text.parse().map_or(Measure::NONE, Measure::UpTo),
        }
    }

    #[inline]
    pub(crate) fn copy_of(text: &str) -> ValueText<'static> {
        ArrayString::from(text).map_or_else(|_| ValueText::Owned(text.to_owned()), ValueText::Inline)
    }

    #[inline]
    pub(crate) fn into_owned(self) -> ValueText<'static> {
        match self {
            ValueText::Borrowed(text) => ValueText::copy_of(text),
            ValueText::Inline(text) => ValueText::Inline(text),
            ValueText::Owned(text) => ValueText::Owned(text),
            ValueText::Set(set) => ValueText::Set(set),
        }
    }
}

impl Deref for ValueText<'_> {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        match self {
            ValueText::Borrowed(text) => text,
            ValueText::Inline(text) => text,
            ValueText::Owned(text) => text,
            ValueText::Set(_) => "",
        }
    }
}

impl<'d> From<Cow<'d, str>> for ValueText<'d> {
    fn from(text: Cow<'d, str>) -> ValueText<'d> {
        match text {
            Cow::Borrowed(text) => ValueText::Borrowed(text),
            Cow::Owned(text) => ValueText::Owned(text),
        }
    }
}
