//! Functions that write numbers, dates and times by a picture (§4.7 and §9.8).

use super::arguments::{Call, type_error};
use crate::library::format::{DecimalFormat, MomentPicture, NumberPicture};
use crate::library::{Atomic, Outcome, Text};

/// Cost of reading one byte of a picture, and of writing what it stands for.
const PICTURE_BYTE: u64 = 2;

impl<'a> Call<'a, '_, '_> {
    fn picture(&mut self) -> Outcome<Text<'a>> {
        let picture = self.needed_text(1)?;
        self.meter().charge(PICTURE_BYTE * picture.len() as u64).map(|()| picture)
    }

    pub(super) fn format_number(&mut self) -> Outcome<String> {
        let number = match self.value(0, "the first argument of format-number()")? {
            None => Atomic::Double(f64::NAN),
            Some(text @ Atomic::Untyped(_)) => Atomic::Double(text.to_double()?),
            Some(number) if number.is_numeric() => number,
            Some(other) => return Err(type_error(format!("a number is needed, not {}", other.type_name()))),
        };
        let format = match self.optional_text(2)? {
            Some(name) => self.meter().charge(name.len() as u64 / 4).and_then(|()| DecimalFormat::named(&name))?,
            None => DecimalFormat::default(),
        };
        let text = NumberPicture::parse(&self.picture()?, &format)?.format(&number);
        self.meter().charge_made(text.len()).map(|()| text)
    }

    /// `format-date`, `format-time` and `format-dateTime`.
    pub(super) fn format_moment(&mut self) -> Outcome<Option<Atomic<'a>>> {
        let kind = self.moment_type();
        let (moment, picture) = (self.moment(0, kind)?, self.picture()?);
        let Some(moment) = moment else { return Ok(None) };
        let text = MomentPicture::parse(&picture, kind)?.format(moment, self.meter())?;
        Ok(Some(Atomic::String(text.into())))
    }
}
