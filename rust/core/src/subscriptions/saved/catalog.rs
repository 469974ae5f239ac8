//! The catalog: subscriptions as text, in an encoding that does not depend on how they are compiled.
//!
//! It has two blocks (u64 length, bytes), each one Zstandard frame with a checksum. The first holds the schema, then
//! groups of transformations and joins, and is read at every load. The second holds groups of filters, and is read only
//! when the compiled layout is outdated. Since release 0.7.0, an index with joins has a third block, which holds their
//! [placements](sardonyx_join::IndexPlacements) as one text. A fourth block may follow, with the broker's settings of
//! time as one text; the third is then present too. Inside, numbers are LEB128, and texts and lists follow their length.
//!
//! ```text
//! group   = context number, [context, if that number is new], list of 0 or 1 streams, list of pieces,
//!           list of ids, then for each gap between two pieces one literal per id
//! context = language, flags, list of (prefix, namespace)
//! ```
//!
//! A query is its group's pieces with its literals in the gaps. Released files use this encoding: extend it only by new
//! languages and flags, or under a new [`FORMAT`](sardonyx_index::segment::file::FORMAT).

use crate::subscriptions::Language;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use sardonyx_join::IndexPlacements;
use std::io::{self, Write};
use std::sync::Arc;

const IGNORE_NAMESPACES: usize = 1;
const NOTIFY_EMPTY: usize = 2;
const COMPRESSION_LEVEL: i32 = 1;
const BUFFER_BYTES: usize = 1 << 17;

/// How a query is interpreted; many subscriptions share one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Context {
    pub(super) language: Language,
    pub(super) namespaces: Arc<[(String, String)]>,
    pub(super) ignore_namespaces: bool,
    pub(super) notify_empty: bool,
}

impl Context {
    /// The namespaces as the parsers take them.
    pub(super) fn pairs(&self) -> Vec<(&str, &str)> {
        self.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect()
    }
}

/// A subscription read from a file.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) id: Arc<str>,
    pub(super) query: Arc<str>,
    pub(super) stream: Option<Arc<str>>,
    /// Position in [`Entries::contexts`].
    pub(super) context: usize,
}

/// Subscriptions read from a file, in its order.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub(super) contexts: Vec<Context>,
    pub(super) entries: Vec<Entry>,
}

/// Writes one frame.
pub(super) struct FrameWriter {
    encoder: zstd::Encoder<'static, Vec<u8>>,
    buffer: Vec<u8>,
    contexts: HashMap<Context, usize, FixedState>,
}

impl FrameWriter {
    pub(super) fn new() -> io::Result<FrameWriter> {
        let mut encoder = zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?;
        encoder.include_checksum(true)?;
        Ok(FrameWriter { encoder, buffer: Vec::new(), contexts: HashMap::default() })
    }

    /// Writes a group up to its ids; the caller adds the literals with [`Self::text`].
    pub(super) fn group<'i>(
        &mut self,
        context: &Context,
        stream: Option<&str>,
        pieces: &[&str],
        ids: impl ExactSizeIterator<Item = &'i str>,
    ) -> io::Result<()> {
        let known = self.contexts.get(context).copied();
        self.number(known.unwrap_or(self.contexts.len()));
        if known.is_none() {
            self.contexts.insert(context.clone(), self.contexts.len());
            self.text(context.language.name())?;
            let ignore_namespaces = usize::from(context.ignore_namespaces) * IGNORE_NAMESPACES;
            self.number(ignore_namespaces + usize::from(context.notify_empty) * NOTIFY_EMPTY);
            self.number(context.namespaces.len());
            for (prefix, uri) in context.namespaces.iter() {
                self.text(prefix)?;
                self.text(uri)?;
            }
        }
        self.texts(stream.into_iter())?;
        self.texts(pieces.iter().copied())?;
        self.texts(ids)
    }

    pub(super) fn text(&mut self, text: impl AsRef<[u8]>) -> io::Result<()> {
        self.number(text.as_ref().len());
        self.buffer.extend_from_slice(text.as_ref());
        if self.buffer.len() >= BUFFER_BYTES {
            self.encoder.write_all(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Appends the frame to a catalog.
    pub(super) fn finish(mut self, catalog: &mut Writer) -> io::Result<()> {
        self.encoder.write_all(&self.buffer)?;
        catalog.block(&self.encoder.finish()?);
        Ok(())
    }

    fn texts<'t>(&mut self, mut texts: impl ExactSizeIterator<Item = &'t str>) -> io::Result<()> {
        self.number(texts.len());
        texts.try_for_each(|text| self.text(text))
    }

    fn number(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.buffer.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.buffer.push(number as u8);
    }
}

/// Transformations and joins, and the encoded schema (empty for none).
pub(super) fn others(catalog: &[u8]) -> Read<(Entries, Vec<u8>)> {
    let frame = decompress(Reader::new(catalog).block()?)?;
    let mut reader = FrameReader(Reader::new(&frame));
    let schema = reader.bytes()?.to_vec();
    Ok((reader.groups()?, schema))
}

/// The filters.
pub(super) fn filters(catalog: &[u8]) -> Read<Entries> {
    let mut blocks = Reader::new(catalog);
    blocks.block()?;
    FrameReader(Reader::new(&decompress(blocks.block()?)?)).groups()
}

/// The placements of the joins.
pub(super) fn placements(catalog: &[u8]) -> Read<IndexPlacements> {
    let mut blocks = Reader::new(catalog);
    blocks.block()?;
    blocks.block()?;
    if blocks.is_empty() {
        return Ok(IndexPlacements::default());
    }
    sardonyx_join::upgrade::index_placements(FrameReader(Reader::new(&decompress(blocks.block()?)?)).bytes()?)
}

/// The settings of time, which only Python interprets; empty if the catalog has none.
pub(super) fn time_settings(catalog: &[u8]) -> Read<String> {
    let mut blocks = Reader::new(catalog);
    for _ in 0..3 {
        if !blocks.is_empty() {
            blocks.block()?;
        }
    }
    if blocks.is_empty() {
        return Ok(String::new());
    }
    let frame = decompress(blocks.block()?)?;
    let text = FrameReader(Reader::new(&frame)).bytes()?.to_vec();
    String::from_utf8(text).map_err(|_| Malformed("its settings of time are not text"))
}

fn decompress(frame: &[u8]) -> Read<Vec<u8>> {
    let mut content = Vec::new();
    zstd::Decoder::with_buffer(frame)
        .and_then(|mut decoder| io::Read::read_to_end(&mut decoder, &mut content))
        .map_err(|_| Malformed("its catalog of subscriptions cannot be decompressed"))?;
    Ok(content)
}

struct FrameReader<'b>(Reader<'b>);

impl<'b> FrameReader<'b> {
    fn groups(mut self) -> Read<Entries> {
        let mut all = Entries::default();
        let mut query = String::new();
        while !self.0.is_empty() {
            let context = self.number()?;
            if context == all.contexts.len() {
                all.contexts.push(self.context()?);
            }
            let stream = self.texts()?.pop().map(Arc::from);
            let (pieces, ids) = (self.texts()?, self.texts()?);
            let (Some((first, rest)), Some(_)) = (pieces.split_first(), all.contexts.get(context)) else {
                return Err(Malformed("a subscription has no query or no language"));
            };
            let literals: Vec<&str> = (0..rest.len() * ids.len()).map(|_| self.text()).collect::<Read<_>>()?;
            for (row, id) in ids.iter().enumerate() {
                (*first).clone_into(&mut query);
                for (gap, piece) in rest.iter().enumerate() {
                    query.extend([literals[gap * ids.len() + row], piece]);
                }
                all.entries.push(Entry { id: (*id).into(), query: (&*query).into(), stream: stream.clone(), context });
            }
        }
        Ok(all)
    }

    fn context(&mut self) -> Read<Context> {
        let language = match self.text()? {
            "xpath" => Language::XPath,
            "xpath3" => Language::XPath3,
            "xquery" => Language::XQuery,
            "xscl" => Language::Xscl,
            _ => return Err(Malformed("a subscription has an unknown language")),
        };
        let flags = self.number()?;
        if flags & !(IGNORE_NAMESPACES | NOTIFY_EMPTY) != 0 {
            return Err(Malformed("a subscription has an unknown option"));
        }
        let namespaces = (0..self.number()?).map(|_| Ok((self.text()?.to_owned(), self.text()?.to_owned())));
        Ok(Context {
            language,
            namespaces: namespaces.collect::<Read<_>>()?,
            ignore_namespaces: flags & IGNORE_NAMESPACES != 0,
            notify_empty: flags & NOTIFY_EMPTY != 0,
        })
    }

    fn texts(&mut self) -> Read<Vec<&'b str>> {
        (0..self.number()?).map(|_| self.text()).collect()
    }

    fn text(&mut self) -> Read<&'b str> {
        std::str::from_utf8(self.bytes()?).map_err(|_| Malformed("a text is not UTF-8"))
    }

    fn bytes(&mut self) -> Read<&'b [u8]> {
        let length = self.number()?;
        self.0.take(length)
    }

    fn number(&mut self) -> Read<usize> {
        let mut number = 0;
        for shift in (0..usize::BITS).step_by(7) {
            let byte = self.0.take(1)?[0];
            number |= usize::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Malformed("a number is too long"))
    }
}
