//! Why an expression was refused, and where.

use std::fmt;

/// What sort of fault an expression has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum XPathErrorKind {
    /// The text is not an expression.
    Syntax,
    /// A prefix has no binding.
    UnboundPrefix,
    /// A function outside the core library.
    UnknownFunction,
    /// A core function with too few or too many arguments.
    WrongArguments,
    /// A value of the wrong type, such as `count('x')`.
    Type,
    /// A variable reference: filters have no variables but `$msg`.
    Variable,
    /// Syntax of a later XPath version.
    NotXPath1,
    /// XPath 3.1, but not of the subset `xpath3`.
    Unsupported,
    /// Larger or deeper than the limits allow.
    Limit,
}

impl XPathErrorKind {
    /// A stable name, for messages and dead letters.
    pub fn name(self) -> &'static str {
        match self {
            XPathErrorKind::Syntax => "syntax",
            XPathErrorKind::UnboundPrefix => "unbound_prefix",
            XPathErrorKind::UnknownFunction => "unknown_function",
            XPathErrorKind::WrongArguments => "wrong_arguments",
            XPathErrorKind::Type => "type",
            XPathErrorKind::Variable => "variable",
            XPathErrorKind::NotXPath1 => "not_xpath_1",
            XPathErrorKind::Unsupported => "unsupported",
            XPathErrorKind::Limit => "limit",
        }
    }
}

/// A refused expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct XPathError {
    /// The sort of fault.
    pub kind: XPathErrorKind,
    /// What was found and what was expected.
    pub message: String,
    /// Byte offset of the fault in the expression.
    pub offset: usize,
    /// Line, from 1.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
}

impl XPathError {
    /// A fault at a byte offset of `text`.
    pub(crate) fn new(kind: XPathErrorKind, message: impl Into<String>, text: &str, offset: usize) -> Self {
        XPathError::unplaced(kind, message, offset).placed(text)
    }

    /// A fault without line and column. To find them takes a scan of the text, and the parser discards many faults.
    pub(super) fn unplaced(kind: XPathErrorKind, message: impl Into<String>, offset: usize) -> Self {
        XPathError { kind, message: message.into(), offset, line: 0, column: 0 }
    }

    /// The same fault with its line and column in `text`.
    pub(super) fn placed(self, text: &str) -> Self {
        let (offset, line, column) = place(text, self.offset);
        XPathError { offset, line, column, ..self }
    }
}

/// Ends the message about `a/[b]`.
pub(crate) const PREDICATE_AFTER_SLASH: &str = "; a predicate follows its step directly: write `a[…]`, not `a/[…]`";

/// What to write for an unexpected word or character that is common in print, as the end of a message; else nothing.
pub(crate) fn respelling(found: &str) -> &'static str {
    match found {
        "AND" | "And" => "; operators have small letters: write `and`",
        "OR" | "Or" => "; operators have small letters: write `or`",
        "“" | "”" | "„" | "‘" | "’" => "; strings have straight quotes: write \"…\" or '…'",
        "≠" => "; write `!=`",
        "≤" => "; write `<=`",
        "≥" => "; write `>=`",
        _ => "",
    }
}

/// A place in the text of a query: byte offset at the start of a character, line and column in characters from 1.
pub(crate) fn place(text: &str, offset: usize) -> (usize, u32, u32) {
    let mut offset = offset.min(text.len());
    while !text.is_char_boundary(offset) {
        offset -= 1;
    }
    let before = &text[..offset];
    let line_start = before.rfind('\n').map_or(0, |at| at + 1);
    let line = before.bytes().filter(|byte| *byte == b'\n').count() as u32 + 1;
    (offset, line, before[line_start..].chars().count() as u32 + 1)
}

impl fmt::Display for XPathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (line {}, column {})", self.message, self.line, self.column)
    }
}

impl std::error::Error for XPathError {}
