//! From JSON text to tree, in one pass and without recursion.

use std::iter::repeat_n;

use smallvec::SmallVec;

use super::super::builder::TreeBuilder;
use super::super::chars::{is_char, is_space};
use super::super::error::{DocumentError, DocumentErrorKind};
use super::super::expansion::Expansion;
use super::super::limits::Limits;
use super::super::names::{Context, Link, NO_PREFIX, NameCache, Usage};
use super::super::search::{Class, Padded, Tail, block_in};
use super::super::simd::{Backend, Kernel, Simd, push_range};
use super::super::tree::{Document, XML_SCOPE};
use super::{JSON_ROOT, keys};

/// The name of the members of an array that has no key.
const ITEM: &str = "item";
/// The attribute of a `null` in an array, and the processing instruction that stands for a key whose value is `null`.
const NULL: &str = "null";
/// The attribute of a string in which characters that XML forbids were replaced.
const REPLACED: &str = "replaced";

/// An exponent may stand for so many zeros. Every double needs fewer.
const MOST_ZEROS: usize = 400;
/// So many bytes of a repeated name or of zeros are bounded by the limit on nodes; the rest counts as expansion.
const FREE_BYTES: usize = 64;
/// The first of the pictures of control characters, in their order.
const CONTROL_PICTURES: u32 = 0x2400;

/// Where copying a string stops. U+FFFE and U+FFFF begin with 0xEF.
const STRING: Class<3> = Class { bytes: [b'"', b'\\', 0xEF], through: 0x1F };

type Outcome<T = ()> = Result<T, DocumentError>;

/// An open object or array.
#[derive(Clone, Copy)]
enum Open {
    Object,
    /// An array that is the value of a key has no element: its members repeat that key's.
    Array {
        member: u32,
        has_element: bool,
    },
}

struct Reading<'a> {
    input: Padded<'a>,
    at: usize,
    limits: &'a Limits,
    names: &'a mut NameCache,
    builder: TreeBuilder,
    expansion: Expansion,
    /// The entry of the last key in the name cache, which predicts the next key.
    last_key: u32,
    /// The name of the last key that needed escapes.
    escaped: &'a mut String,
}

/// Reads a JSON text into an empty builder; `scratch` is any buffer.
#[inline(never)]
pub(crate) fn read(
    source: &str,
    limits: &Limits,
    names: &mut NameCache,
    scratch: &mut String,
    builder: TreeBuilder,
    backend: Backend,
) -> Outcome<Document> {
    let (input, expansion) = (Padded { text: source, tail: &Tail::of(source) }, Expansion::new(limits, source.len()));
    let mut reading =
        Reading { input, at: 0, limits, names, builder, expansion, last_key: NO_PREFIX, escaped: scratch };
    backend.run(&mut reading)?;
    Ok(Document { is_json: true, ..reading.builder.finish() })
}

impl Kernel for &mut Reading<'_> {
    type Output = Outcome;

    #[inline(always)]
    fn run<S: Simd>(self, simd: S) -> Outcome {
        let mut open = SmallVec::<Open, 32>::new();
        let mut name = self.name(JSON_ROOT, Usage::Element, 0)?;
        loop {
            let has_key = matches!(open.last(), Some(Open::Object));
            match self.skip_space() {
                b'{' => {
                    self.start(name)?;
                    self.at += 1;
                    open.push(Open::Object);
                    if self.skip_space() != b'}' {
                        name = self.key(simd)?;
                        continue;
                    }
                }
                b'[' => {
                    if !has_key {
                        self.start(name)?;
                        name = self.name(ITEM, Usage::Element, self.at)?;
                    }
                    self.at += 1;
                    open.push(Open::Array { member: name, has_element: !has_key });
                    if self.skip_space() != b']' {
                        continue;
                    }
                }
                b'n' if has_key => self.null_of_key(name)?,
                first => self.scalar(simd, name, first)?,
            }
            name = loop {
                let next = self.skip_space();
                let Some(innermost) = open.last() else { return self.end_of_text() };
                match (*innermost, next) {
                    (Open::Object, b',') => {
                        self.at += 1;
                        break self.key(simd)?;
                    }
                    (Open::Array { member, .. }, b',') => {
                        self.at += 1;
                        self.spend(self.builder.names()[member as usize].local.len(), self.at)?;
                        break member;
                    }
                    (Open::Object, b'}') | (Open::Array { has_element: true, .. }, b']') => self.builder.end_element(),
                    (Open::Array { .. }, b']') => {}
                    (Open::Object, _) => return Err(self.unexpected("',' or '}'")),
                    (Open::Array { .. }, _) => return Err(self.unexpected("',' or ']'")),
                }
                self.at += 1;
                open.pop();
            };
        }
    }
}

impl Reading<'_> {
    /// The next byte that is no white space.
    #[inline(always)]
    fn skip_space(&mut self) -> u8 {
        let mut at = self.at;
        loop {
            match self.input.byte(at) {
                byte if byte > b' ' || !is_space(byte) => {
                    self.at = at;
                    return byte;
                }
                _ => at += 1,
            }
        }
    }

    fn end_of_text(&self) -> Outcome {
        match self.input.text.as_bytes().get(self.at) {
            None => self.check_nodes(),
            Some(b'{' | b'[') => {
                let message = "a second JSON value found, but a document has one: split JSON Lines into records first";
                Err(DocumentError::malformed(self.at, message))
            }
            Some(_) => Err(self.unexpected("the end of the document")),
        }
    }

    #[cold]
    fn unexpected(&self, expected: &str) -> DocumentError {
        let rest = &self.input.text[self.at..];
        let word = rest.bytes().take(20).take_while(u8::is_ascii_alphabetic).count();
        let found = match rest.chars().next() {
            None => "the end of the document".to_owned(),
            Some(_) if word > 0 => format!("'{}'", &rest[..word]),
            Some(c) if c.is_ascii_graphic() => format!("'{c}'"),
            Some(c) => format!("U+{:04X}", u32::from(c)),
        };
        DocumentError::malformed(self.at, format!("{found} found in JSON, {expected} expected"))
    }

    #[inline(always)]
    fn check_nodes(&self) -> Outcome {
        let (limit, given) = (self.limits.nodes, self.builder.node_count());
        if given > limit {
            return Err(DocumentError::limit(self.at, "nodes", limit, given, "nodes and names of a document"));
        }
        Ok(())
    }

    /// Accounts for bytes that a node has in the tree, but not in the text.
    #[inline(always)]
    fn spend(&mut self, bytes: usize, offset: usize) -> Outcome {
        if bytes <= FREE_BYTES {
            return Ok(());
        }
        self.expansion.spend_on("expansion of repeated keys and of exponents, in bytes", bytes - FREE_BYTES, offset)
    }

    #[inline(always)]
    fn start(&mut self, name: u32) -> Outcome {
        let (limit, depth) = (self.limits.depth.min(u16::MAX as usize - 1), self.builder.depth());
        if depth >= limit {
            return Err(DocumentError::limit(self.at, "depth", limit, depth + 1, "levels of nested elements"));
        }
        self.builder.start_element(name, XML_SCOPE, self.at);
        self.check_nodes()
    }

    /// The number of an XML name without a colon.
    fn name(&mut self, name: &str, usage: Usage, offset: usize) -> Outcome<u32> {
        if name.len() > self.limits.name_bytes {
            return Err(self.long_name(name.len(), offset));
        }
        let number = self.names.entry(name).and_then(|at| self.names.number(at, usage, XML_SCOPE, &mut self.builder));
        number.ok_or_else(|| DocumentError::malformed(offset, "the names of the document take more than 4 GiB"))
    }

    #[cold]
    fn long_name(&self, bytes: usize, offset: usize) -> DocumentError {
        DocumentError::limit(offset, "name_bytes", self.limits.name_bytes, bytes, "bytes of the name of one key")
    }

    /// Reads a key and its colon; returns the number of its name.
    #[inline(always)]
    fn key(&mut self, simd: impl Simd) -> Outcome<u32> {
        if self.skip_space() != b'"' {
            return Err(self.unexpected("a key in double quotes"));
        }
        self.check_nodes()?;
        let (start, context) = (self.at + 1, Context::new(NO_PREFIX, self.last_key, Link::Sibling));
        let (window, guess) = (self.input.window(start), self.names.predict(context));
        if let Some(len) = self.names.starts(simd, block_in(window, 0), guess)
            && window.get(len..len + 2) == Some(b"\":")
            && let Some(name) = self.own_name(guess)
        {
            self.at = start + len + 2;
            return Ok(name);
        }
        let (end, stop) = self.input.find(simd, start, STRING);
        let name = if stop == b'"'
            && end - start <= self.limits.name_bytes
            && let Some(entry) = self.names.find(simd, self.input, start, end - start)
            && let Some(name) = self.own_name(entry)
        {
            self.names.learn(context, entry);
            self.at = end + 1;
            name
        } else {
            self.escaped_key()?
        };
        if self.skip_space() != b':' {
            return Err(self.unexpected("':'"));
        }
        self.at += 1;
        Ok(name)
    }

    /// The number of the name of a key that is spelled like an entry of the cache; `None` if the key needs escapes.
    #[inline(always)]
    fn own_name(&mut self, entry: u32) -> Option<u32> {
        if !self.names.is_own_key(entry) {
            return None;
        }
        self.last_key = entry;
        self.names.number(entry, Usage::Element, XML_SCOPE, &mut self.builder)
    }

    /// Reads a key that has escapes in JSON, or needs them in XML.
    #[inline(never)]
    fn escaped_key(&mut self) -> Outcome<u32> {
        let (offset, mut key, mut count) = (self.at, SmallVec::<u32, 32>::new(), 0);
        self.at += 1;
        while let Some(code) = self.code_point()? {
            count += 1;
            if count <= self.limits.name_bytes {
                key.push(code);
            }
        }
        if count > key.len() {
            return Err(self.long_name(count, offset));
        }
        let mut name = std::mem::take(self.escaped);
        name.clear();
        keys::push_name(&mut name, &key);
        let number = self.name(&name, Usage::Element, offset);
        *self.escaped = name;
        number
    }

    /// Reads the next character of a string, which may be a lone surrogate; `None` for the closing quote.
    fn code_point(&mut self) -> Outcome<Option<u32>> {
        let c = match self.input.text[self.at..].chars().next() {
            None => return Err(self.unexpected("the closing quote of a string")),
            Some(..' ') => return Err(self.unexpected("an escape such as \\n or the closing quote of a string")),
            Some(c) => c,
        };
        self.at += c.len_utf8();
        match c {
            '"' => Ok(None),
            '\\' => self.escape().map(Some),
            _ => Ok(Some(c.into())),
        }
    }

    /// Reads what follows a backslash.
    fn escape(&mut self) -> Outcome<u32> {
        let letter = self.input.byte(self.at);
        let code = match letter {
            b'"' | b'\\' | b'/' => letter,
            b'b' => 0x08,
            b'f' => 0x0C,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                self.at += 1;
                let high = self.hexadecimal(self.at).ok_or_else(|| self.unexpected("four hexadecimal digits"))?;
                self.at += 4;
                if (0xD800..0xDC00).contains(&high)
                    && self.input.text[self.at..].starts_with("\\u")
                    && let Some(low @ 0xDC00..0xE000) = self.hexadecimal(self.at + 2)
                {
                    self.at += 6;
                    return Ok(0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00));
                }
                return Ok(high);
            }
            _ => return Err(self.unexpected("one of \" \\ / b f n r t u after the backslash")),
        };
        self.at += 1;
        Ok(code.into())
    }

    fn hexadecimal(&self, at: usize) -> Option<u32> {
        (at..at + 4).try_fold(0, |sum, at| Some(sum * 16 + char::from(self.input.byte(at)).to_digit(16)?))
    }

    fn null_of_key(&mut self, name: u32) -> Outcome {
        let offset = self.at;
        self.word(NULL)?;
        let (target, key) = (self.name(NULL, Usage::Attribute, offset)?, self.builder.names()[name as usize].clone());
        self.builder.processing_instruction(target, &key.local, offset);
        self.check_text(self.builder.content_bytes().0, offset)
    }

    /// Reads a value that is no object or array, and begins with the byte `first`, as an element.
    #[inline(always)]
    fn scalar(&mut self, simd: impl Simd, name: u32, first: u8) -> Outcome {
        let (offset, start) = (self.at, self.builder.content_bytes().0);
        self.start(name)?;
        match first {
            b'"' => self.string(simd)?,
            b'-' | b'0'..=b'9' => self.number()?,
            b'n' => {
                self.word(NULL)?;
                self.mark(NULL, offset)?;
            }
            _ => {
                let word = if first == b't' { "true" } else { "false" };
                self.word(word)?;
                self.builder.text_mut().push_str(word);
            }
        }
        self.check_text(start, offset)?;
        self.builder.commit_text(start, offset);
        self.builder.end_element();
        Ok(())
    }

    #[inline(always)]
    fn word(&mut self, word: &str) -> Outcome {
        if !self.input.text[self.at..].starts_with(word) {
            return Err(self.unexpected("a value"));
        }
        self.at += word.len();
        Ok(())
    }

    /// Gives the open element an attribute with the value `true`.
    fn mark(&mut self, attribute: &str, offset: usize) -> Outcome {
        let name = self.name(attribute, Usage::Attribute, offset)?;
        self.builder.attribute(name, "true", false, offset);
        Ok(())
    }

    /// Refuses the text from `start` on, which is not committed yet, if it is beyond a limit.
    #[inline(always)]
    fn check_text(&self, start: usize, offset: usize) -> Outcome {
        if self.builder.text_fits(start, self.limits.text_bytes, self.limits.nested_text_bytes()) {
            return Ok(());
        }
        Err(self.long_text(start, offset))
    }

    #[cold]
    fn long_text(&self, start: usize, offset: usize) -> DocumentError {
        let (text, values) = self.builder.content_bytes();
        let nested = self.builder.nested_text_bytes() as usize + (text - start) * self.builder.depth();
        let (setting, limit, given, what) = if text - start > self.limits.text_bytes {
            ("text_bytes", self.limits.text_bytes, text - start, "bytes of one text node")
        } else if nested > self.limits.nested_text_bytes() {
            let what = "bytes of text, counted for each element around it";
            ("document_bytes", self.limits.nested_text_bytes(), nested, what)
        } else {
            ("document_bytes", u32::MAX as usize, text.max(values), "bytes of a document's text")
        };
        DocumentError::limit(offset, setting, limit, given, what)
    }

    #[inline(always)]
    fn string(&mut self, simd: impl Simd) -> Outcome {
        let (offset, mut is_replaced) = (self.at, false);
        self.at += 1;
        loop {
            let (end, stop) = self.input.copy(simd, self.at, STRING, self.builder.text_mut());
            self.at = end;
            if stop == b'"' {
                self.at += 1;
                break;
            }
            let Some(code) = self.code_point()? else { break };
            let c = char::from_u32(code).filter(|c| is_char(*c)).unwrap_or_else(|| {
                is_replaced = true;
                let picture = char::from_u32(CONTROL_PICTURES + code).filter(|_| code < 0x20);
                picture.unwrap_or(char::REPLACEMENT_CHARACTER)
            });
            self.builder.text_mut().push(c);
        }
        if is_replaced { self.mark(REPLACED, offset) } else { Ok(()) }
    }

    /// Skips one digit or more.
    #[inline(always)]
    fn digits(&mut self) -> Outcome {
        let count = self.input.text.as_bytes()[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { Err(self.unexpected("a digit")) } else { Ok(()) }
    }

    #[inline(always)]
    fn number(&mut self) -> Outcome {
        let start = self.at;
        self.at += usize::from(self.input.byte(start) == b'-');
        if self.input.byte(self.at) == b'0' {
            self.at += 1;
        } else {
            self.digits()?;
        }
        if self.input.byte(self.at) == b'.' {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.input.byte(self.at), b'e' | b'E') {
            return self.exponent(start);
        }
        push_range(self.builder.text_mut(), self.input.text, start..self.at);
        Ok(())
    }

    /// Reads the exponent of the number at `start`, and writes that number without it, so that it is also a decimal.
    #[inline(never)]
    fn exponent(&mut self, start: usize) -> Outcome {
        let (source, letter) = (self.input.text, self.at);
        self.at += 1 + usize::from(matches!(self.input.byte(letter + 1), b'+' | b'-'));
        self.digits()?;
        let beyond = if self.input.byte(letter + 1) == b'-' { i32::MIN } else { i32::MAX };
        let exponent = i64::from(source[letter + 1..self.at].parse().unwrap_or(beyond));
        let (sign, mantissa) = source[start..letter].split_at(usize::from(self.input.byte(start) == b'-'));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = || whole.chars().chain(fraction.chars());
        let leading = all().take_while(|digit| *digit == '0').count();
        let count = whole.len() + fraction.len() - leading;
        // How many of the significant digits stand before the point. Zero has none, whatever its exponent.
        let point = count as i64 - fraction.len() as i64 + exponent;
        let point = if count == 0 { point.min(0) } else { point };
        let (before, after) = ((-point).max(0) as usize, (point - count as i64).max(0) as usize);
        if before + after > MOST_ZEROS {
            let message = format!("the exponent of a JSON number stands for more than {MOST_ZEROS} zeros");
            return Err(DocumentError::new(DocumentErrorKind::Limit, start, message + "; send it as a string"));
        }
        self.spend(before + after, start)?;
        let mut digits = repeat_n('0', before).chain(all().skip(leading)).chain(repeat_n('0', after)).peekable();
        let text = self.builder.text_mut();
        text.push_str(sign);
        match point {
            ..=0 => text.push('0'),
            _ => text.extend(digits.by_ref().take(point as usize)),
        }
        if digits.peek().is_some() {
            text.push('.');
            text.extend(digits);
        }
        Ok(())
    }
}
