//! A binary encoding for saved data: a [schema](crate::schema), the catalog of subscription texts in an index file, and
//! the state of joins. It is in this crate because the crates that save such data all depend on this one.
//!
//! Integers are little-endian. Strings, byte blocks and lists are preceded by their length as a `u64`. The encoding has
//! no type tags, so a [`Reader`] must repeat the calls of the [`Writer`] in order.

/// Appends encoded values to a buffer.
#[derive(Debug, Default)]
pub struct Writer {
    pub bytes: Vec<u8>,
}

impl Writer {
    #[inline]
    pub fn write_u32(&mut self, number: u32) {
        self.bytes.extend(number.to_le_bytes());
    }

    /// Writes the length of a list, whose elements the caller writes next.
    #[inline]
    pub fn length(&mut self, length: usize) {
        self.write_u64(length as u64);
    }

    #[inline]
    pub fn write_u64(&mut self, number: u64) {
        self.bytes.extend(number.to_le_bytes());
    }

    #[inline]
    pub fn write_i64(&mut self, number: i64) {
        self.bytes.extend(number.to_le_bytes());
    }

    /// Writes bytes, preceded by their length.
    #[inline]
    pub fn block(&mut self, bytes: &[u8]) {
        self.length(bytes.len());
        self.bytes.extend(bytes);
    }

    /// Writes a byte that says whether the value is present, and then the value.
    pub fn option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Writer, T)) {
        self.bytes.push(u8::from(value.is_some()));
        if let Some(value) = value {
            write(self, value);
        }
    }
}

/// A decoding error, with a reason that can be shown to the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);

/// The result of decoding. It is unrelated to `std::io::Read`.
pub type Read<T> = Result<T, Malformed>;

const TRUNCATED: Malformed = Malformed("the bytes are cut off");

/// A cursor over encoded bytes. Every read checks its bounds, so damaged input gives [`Malformed`] and no panic.
#[derive(Debug)]
pub struct Reader<'b> {
    bytes: &'b [u8],
}

impl<'b> Reader<'b> {
    pub fn new(bytes: &'b [u8]) -> Reader<'b> {
        Reader { bytes }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The number of unread bytes.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Reads `count` bytes that have no length prefix.
    #[inline]
    pub fn take(&mut self, count: usize) -> Read<&'b [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(count).ok_or(TRUNCATED)?;
        self.bytes = rest;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    #[inline]
    pub fn read_u32(&mut self) -> Read<u32> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    #[inline]
    pub fn read_u64(&mut self) -> Read<u64> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    #[inline]
    pub fn read_i64(&mut self) -> Read<i64> {
        Ok(i64::from_le_bytes(self.array()?))
    }

    /// Reads the length of a list whose elements take at least one byte each. A length beyond the remaining bytes is an
    /// error.
    #[inline]
    pub fn length(&mut self) -> Read<usize> {
        let length = usize::try_from(self.read_u64()?).map_err(|_| TRUNCATED)?;
        if length > self.bytes.len() { Err(TRUNCATED) } else { Ok(length) }
    }

    /// Reads the bytes written by [`Writer::block`].
    #[inline]
    pub fn block(&mut self) -> Read<&'b [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    /// Reads a block, and checks that it is UTF-8.
    pub fn text(&mut self) -> Read<&'b str> {
        std::str::from_utf8(self.block()?).map_err(|_| Malformed("a text is not UTF-8"))
    }

    /// Reads a value written by [`Writer::option`].
    pub fn option<T>(&mut self, read: impl FnOnce(&mut Reader<'b>) -> Read<T>) -> Read<Option<T>> {
        match self.take(1)?[0] {
            0 => Ok(None),
            1 => read(self).map(Some),
            _ => Err(Malformed("a mark is neither zero nor one")),
        }
    }

    /// Reads a length, and then calls `read` for each element.
    pub fn list<T>(&mut self, mut read: impl FnMut(&mut Reader<'b>) -> Read<T>) -> Read<Vec<T>> {
        (0..self.length()?).map(|_| read(self)).collect()
    }
}
