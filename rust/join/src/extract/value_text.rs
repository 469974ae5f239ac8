//! The text of a witness's value. Most keys and numbers are short, and outlive their document without an allocation.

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
}

impl ValueText<'_> {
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
