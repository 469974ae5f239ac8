//! Writes the XML of roots into a saved state, once for all tuples that share it (`state/tuples/shared_texts.rs`).
//!
//! A text is a byte of flags and a block. The block of a repeated text is the byte `REFERENCE` and the number of its
//! first occurrence. UTF-8 does not have that byte.

use crate::plan::scratch::RootText;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::sync::Arc;

const WRAPPED: u8 = 1;
const SHARED: u8 = 2;
const REFERENCE: u8 = 0xff;

#[derive(Default)]
pub(super) struct TextWriter {
    /// The numbers of the texts that may repeat, by address.
    numbers: HashMap<usize, u32, FixedState>,
    written: u32,
}

impl TextWriter {
    pub(super) fn write(&mut self, writer: &mut Writer, text: &RootText, may_repeat: bool) {
        let first = may_repeat.then(|| *self.numbers.entry(text.xml.as_ptr().addr()).or_insert(self.written));
        writer.bytes.push((WRAPPED * u8::from(text.is_wrapped)) | (SHARED * u8::from(text.is_shared)));
        if let Some(number) = first.filter(|number| *number < self.written) {
            writer.block(&[&[REFERENCE][..], &number.to_le_bytes()].concat());
        } else {
            writer.block(text.xml.as_bytes());
            self.written += 1;
        }
    }
}

#[derive(Default)]
pub(super) struct TextReader {
    texts: Vec<Arc<str>>,
}

impl TextReader {
    pub(super) fn read(&mut self, reader: &mut Reader<'_>) -> Read<RootText> {
        let (flags, block) = (reader.take(1)?[0], reader.block()?);
        let number = if let [REFERENCE, number @ ..] = block {
            Reader::new(number).read_u32()? as usize
        } else {
            self.texts.push(std::str::from_utf8(block).map_err(|_| Malformed("a text is not UTF-8"))?.into());
            self.texts.len() - 1
        };
        let xml = self.texts.get(number).ok_or(Malformed("a number leads nowhere"))?.clone();
        Ok(RootText { xml, is_wrapped: flags & WRAPPED != 0, is_shared: flags & SHARED != 0 })
    }
}
