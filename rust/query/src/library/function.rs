//! The table of functions: names, numbers of arguments, and what can be said of a call without evaluating it.

/// The URI of the only collation.
pub const CODEPOINT_COLLATION: &str = "http://www.w3.org/2005/xpath-functions/collation/codepoint";

/// What a function returns under the rules of XPath 3.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Returns {
    /// One `xs:boolean`.
    Boolean,
    /// One `xs:string`.
    String,
    /// One `xs:double`.
    Double,
    /// Nodes of the document, distinct and in document order.
    Nodes,
    /// One number or none.
    Numeric,
    /// Any items but numbers.
    NotNumeric,
    /// Any items.
    Any,
}

/// No greatest number of arguments.
const MANY: usize = usize::MAX;
/// No arguments make it raise a dynamic error.
const TOTAL: u8 = 1;
/// A further argument may name a collation.
const COLLATED: u8 = 2;
/// Only the index calls it.
const INTERNAL: u8 = 4;
/// It reads the current time.
const NOW: u8 = 8;
/// It is known to read only the atomised values of its arguments.
const ATOMISING: u8 = 16;
/// It returns constructed nodes, so only XQuery has it.
const CONSTRUCTING: u8 = 32;

struct Row {
    name: &'static str,
    arity: (usize, usize),
    returns: Returns,
    flags: u8,
}

macro_rules! functions {
    ($($item:ident = $name:literal, $least:literal ..= $most:tt, $returns:ident $(, $flag:ident)*;)*) => {
        /// The functions of all languages. Their numbers are stored in indexes: new ones go last.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum Function { $(#[doc = concat!("`", $name, "`")] $item),* }

        impl Function {
            /// All of them, by number.
            pub const ALL: &[Function] = &[$(Function::$item),*];
        }

        const ROWS: &[Row] =
            &[$(Row { name: $name, arity: ($least, $most), returns: Returns::$returns, flags: 0 $(| $flag)* }),*];
    };
}

functions! {
    Last = "last", 0..=0, Numeric, TOTAL;
    Position = "position", 0..=0, Numeric, TOTAL;
    Count = "count", 1..=1, Numeric, TOTAL;
    Id = "id", 1..=1, Nodes;
    LocalName = "local-name", 0..=1, String;
    NamespaceUri = "namespace-uri", 0..=1, String;
    Name = "name", 0..=1, String;
    String = "string", 0..=1, String, ATOMISING;
    Concat = "concat", 2..=MANY, String, ATOMISING;
    StartsWith = "starts-with", 2..=2, Boolean, COLLATED, ATOMISING;
    Contains = "contains", 2..=2, Boolean, COLLATED, ATOMISING;
    SubstringBefore = "substring-before", 2..=2, String, COLLATED, ATOMISING;
    SubstringAfter = "substring-after", 2..=2, String, COLLATED, ATOMISING;
    Substring = "substring", 2..=3, String, ATOMISING;
    StringLength = "string-length", 0..=1, Numeric;
    NormalizeSpace = "normalize-space", 0..=1, String, ATOMISING;
    Translate = "translate", 3..=3, String, ATOMISING;
    Boolean = "boolean", 1..=1, Boolean;
    Not = "not", 1..=1, Boolean;
    True = "true", 0..=0, Boolean, TOTAL;
    False = "false", 0..=0, Boolean, TOTAL;
    Lang = "lang", 1..=1, Boolean;
    Number = "number", 0..=1, Double, ATOMISING;
    Sum = "sum", 1..=2, Any;
    Floor = "floor", 1..=1, Numeric, ATOMISING;
    Ceiling = "ceiling", 1..=1, Numeric, ATOMISING;
    Round = "round", 1..=2, Numeric, ATOMISING;
    LowerCase = "lower-case", 1..=1, String, ATOMISING;
    UpperCase = "upper-case", 1..=1, String, ATOMISING;
    EndsWith = "ends-with", 2..=2, Boolean, COLLATED, ATOMISING;
    Exists = "exists", 1..=1, Boolean, TOTAL;
    Empty = "empty", 1..=1, Boolean, TOTAL;
    Matches = "matches", 2..=3, Boolean;
    Replace = "replace", 3..=4, String;
    Tokenize = "tokenize", 1..=3, NotNumeric;
    ContainsWords = "sx:contains-words", 2..=2, Boolean;
    Words = "sx:words", 1..=1, String, INTERNAL;
    Fold = "sx:fold", 1..=1, String, INTERNAL;
    Compare = "compare", 2..=2, Numeric, COLLATED;
    CodepointEqual = "codepoint-equal", 2..=2, NotNumeric;
    ContainsToken = "contains-token", 2..=2, Boolean, COLLATED;
    StringJoin = "string-join", 1..=2, String;
    StringToCodepoints = "string-to-codepoints", 1..=1, Any;
    CodepointsToString = "codepoints-to-string", 1..=1, String;
    NormalizeUnicode = "normalize-unicode", 1..=2, String;
    EncodeForUri = "encode-for-uri", 1..=1, String;
    IriToUri = "iri-to-uri", 1..=1, String;
    EscapeHtmlUri = "escape-html-uri", 1..=1, String;
    Abs = "abs", 1..=1, Numeric, ATOMISING;
    RoundHalfToEven = "round-half-to-even", 1..=2, Numeric;
    Avg = "avg", 1..=1, Any;
    Max = "max", 1..=1, Any, COLLATED;
    Min = "min", 1..=1, Any, COLLATED;
    Data = "data", 0..=1, Any, TOTAL, ATOMISING;
    DeepEqual = "deep-equal", 2..=2, Boolean, TOTAL, COLLATED;
    DistinctValues = "distinct-values", 1..=1, Any, TOTAL, COLLATED;
    IndexOf = "index-of", 2..=2, Any, COLLATED;
    Head = "head", 1..=1, Any, TOTAL;
    Tail = "tail", 1..=1, Any, TOTAL;
    InsertBefore = "insert-before", 3..=3, Any;
    Remove = "remove", 2..=2, Any;
    Reverse = "reverse", 1..=1, Any, TOTAL;
    Subsequence = "subsequence", 2..=3, Any;
    Unordered = "unordered", 1..=1, Any, TOTAL;
    ZeroOrOne = "zero-or-one", 1..=1, Any;
    OneOrMore = "one-or-more", 1..=1, Any;
    ExactlyOne = "exactly-one", 1..=1, Any;
    Error = "error", 0..=3, Any;
    Root = "root", 0..=1, Nodes;
    HasChildren = "has-children", 0..=1, Boolean;
    Innermost = "innermost", 1..=1, Nodes;
    Outermost = "outermost", 1..=1, Nodes;
    CurrentDateTime = "current-dateTime", 0..=0, NotNumeric, TOTAL, NOW;
    CurrentDate = "current-date", 0..=0, NotNumeric, TOTAL, NOW;
    CurrentTime = "current-time", 0..=0, NotNumeric, TOTAL, NOW;
    ImplicitTimezone = "implicit-timezone", 0..=0, NotNumeric, TOTAL;
    DateTime = "dateTime", 2..=2, NotNumeric;
    ParseIetfDate = "parse-ietf-date", 1..=1, NotNumeric;
    AdjustDateTimeToTimezone = "adjust-dateTime-to-timezone", 1..=2, NotNumeric;
    AdjustDateToTimezone = "adjust-date-to-timezone", 1..=2, NotNumeric;
    AdjustTimeToTimezone = "adjust-time-to-timezone", 1..=2, NotNumeric;
    YearFromDateTime = "year-from-dateTime", 1..=1, Numeric;
    MonthFromDateTime = "month-from-dateTime", 1..=1, Numeric;
    DayFromDateTime = "day-from-dateTime", 1..=1, Numeric;
    HoursFromDateTime = "hours-from-dateTime", 1..=1, Numeric;
    MinutesFromDateTime = "minutes-from-dateTime", 1..=1, Numeric;
    SecondsFromDateTime = "seconds-from-dateTime", 1..=1, Numeric;
    TimezoneFromDateTime = "timezone-from-dateTime", 1..=1, NotNumeric;
    YearFromDate = "year-from-date", 1..=1, Numeric;
    MonthFromDate = "month-from-date", 1..=1, Numeric;
    DayFromDate = "day-from-date", 1..=1, Numeric;
    TimezoneFromDate = "timezone-from-date", 1..=1, NotNumeric;
    HoursFromTime = "hours-from-time", 1..=1, Numeric;
    MinutesFromTime = "minutes-from-time", 1..=1, Numeric;
    SecondsFromTime = "seconds-from-time", 1..=1, Numeric;
    TimezoneFromTime = "timezone-from-time", 1..=1, NotNumeric;
    YearsFromDuration = "years-from-duration", 1..=1, Numeric;
    MonthsFromDuration = "months-from-duration", 1..=1, Numeric;
    DaysFromDuration = "days-from-duration", 1..=1, Numeric;
    HoursFromDuration = "hours-from-duration", 1..=1, Numeric;
    MinutesFromDuration = "minutes-from-duration", 1..=1, Numeric;
    SecondsFromDuration = "seconds-from-duration", 1..=1, Numeric;
    ParseDateTime = "sx:parse-dateTime", 1..=1, NotNumeric;
    Search = "sx:search", 2..=3, Boolean;
    SearchedWords = "sx:searched-words", 1..=1, String, INTERNAL;
    FormatNumber = "format-number", 2..=3, String;
    FormatDate = "format-date", 2..=2, NotNumeric;
    FormatTime = "format-time", 2..=2, NotNumeric;
    FormatDateTime = "format-dateTime", 2..=2, NotNumeric;
    HasPattern = "sx:has-pattern", 2..=2, Boolean, INTERNAL;
    Fails = "sx:fails", 1..=1, Boolean, INTERNAL;
    GroupLeaders = "sx:group-leaders", 1..=MANY, Any, INTERNAL;
    SortedPositions = "sx:sorted-positions", 2..=MANY, Any, INTERNAL;
    Without = "sx:without", 2..=2, Any, CONSTRUCTING;
}

impl Function {
    /// Whether the result is known to depend only on the atomised values of the arguments.
    pub(crate) fn reads_only_values(self) -> bool {
        ROWS[self as usize].flags & ATOMISING != 0
    }

    #[inline]
    fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }

    /// The function of a number.
    ///
    /// # Panics
    /// If no function has it.
    #[inline]
    pub fn from_u8(number: u8) -> Function {
        Function::ALL[usize::from(number)]
    }

    /// The public function of a name, as [`Self::name`] gives it.
    pub fn named(name: &str) -> Option<Function> {
        Function::ALL.iter().copied().find(|function| function.name() == name && function.is_public())
    }

    /// Its name; extension functions have the prefix `sx`.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Least and greatest number of arguments in XPath 3.1 (`usize::MAX` for any number), a collation not counted.
    pub fn arity(self) -> (usize, usize) {
        self.row().arity
    }

    /// Whether one argument more than the greatest number may name a collation. Parsers accept
    /// [`CODEPOINT_COLLATION`] there and drop it.
    pub fn takes_collation(self) -> bool {
        self.row().flags & COLLATED != 0
    }

    /// Whether a call without arguments is one with the context item (for `string-length` and `normalize-space`, with
    /// its string value).
    pub fn defaults_to_context(self) -> bool {
        self.arity() == (0, 1)
    }

    /// What it returns.
    #[inline]
    pub fn returns(self) -> Returns {
        self.row().returns
    }

    /// Whether some arguments make it raise a dynamic error.
    pub fn can_fail(self) -> bool {
        self.row().flags & TOTAL == 0
    }

    /// Whether it reads the current time.
    pub fn uses_now(self) -> bool {
        self.row().flags & NOW != 0
    }

    /// Whether it returns constructed nodes. Filters cannot call such a function.
    pub fn constructs(self) -> bool {
        self.row().flags & CONSTRUCTING != 0
    }

    /// Whether queries may call it.
    pub fn is_public(self) -> bool {
        self.row().flags & INTERNAL == 0
    }
}
