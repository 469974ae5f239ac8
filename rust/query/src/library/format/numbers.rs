//! `format-number` (§4.7).

use super::DecimalFormat;
use super::numerals::Grouping;
use crate::library::failure::quoted;
use crate::library::{Atomic, Failure, Outcome};
use std::borrow::Cow;

/// A picture of `format-number`.
pub(in crate::library) struct NumberPicture<'p> {
    format: &'p DecimalFormat,
    positive: SubPicture<'p>,
    negative: Option<SubPicture<'p>>,
}

/// How the numbers of one sign are written.
struct SubPicture<'p> {
    prefix: &'p str,
    suffix: &'p str,
    /// The power of ten by which a percent or per-mille sign multiplies.
    power: u8,
    whole_grouping: Grouping,
    /// After how many fraction digits there is a separator, ascending.
    fraction_separators: Vec<usize>,
    least_whole: usize,
    least_fraction: usize,
    most_fraction: usize,
    /// How many digits a mantissa has before the point.
    mantissa_digits: usize,
    /// The least digits of the exponent; zero if there is none.
    least_exponent: usize,
}

impl<'p> NumberPicture<'p> {
    /// # Errors
    /// `FODF1310` if the picture is invalid.
    pub fn parse(picture: &'p str, format: &'p DecimalFormat) -> Outcome<NumberPicture<'p>> {
        NumberPicture::read(picture, format).map_err(|fault| {
            let advice = match exchange_separators(picture, format) {
                _ if !format.has_default_signs() => {
                    let [point, comma] = ['.', ','].map(|sign| format.local_sign(sign));
                    format!("; its decimal format has {point:?} as the point and {comma:?} as the comma")
                }
                Some(meant) if picture.contains(',') => {
                    format!(
                        "; for a decimal comma, write translate(format-number(…, {}), \".,\", \",.\")",
                        quoted(&meant)
                    )
                }
                _ => String::new(),
            };
            Failure::dynamic("FODF1310", format!("the picture {} {fault}{advice}", quoted(picture)))
        })
    }

    fn read(picture: &'p str, format: &'p DecimalFormat) -> Result<NumberPicture<'p>, &'static str> {
        let separator = format.local_sign(';');
        let (positive, negative) = match picture.split_once(separator) {
            None => (picture, None),
            Some((_, rest)) if rest.contains(separator) => return Err("has more than one ;"),
            Some((positive, negative)) => (positive, Some(negative)),
        };
        let parse = |part| SubPicture::parse(part, format);
        Ok(NumberPicture { format, positive: parse(positive)?, negative: negative.map(parse).transpose()? })
    }

    /// The text of a number.
    pub fn format(&self, number: &Atomic<'_>) -> String {
        if number.is_nan() {
            return self.format.not_a_number().to_owned();
        }
        let is_negative = match number {
            Atomic::BigInteger(value) | Atomic::BigDecimal(value) => value.is_negative(),
            Atomic::Double(_) | Atomic::Float(_) => number.to_number().is_sign_negative(),
            _ => number.to_number() < 0.0,
        };
        let mut buffer = [0; 4];
        let minus = &*self.format.local_sign('-').encode_utf8(&mut buffer);
        let (sign, picture) = match &self.negative {
            Some(negative) if is_negative => ("", negative),
            _ => (if is_negative { minus } else { "" }, &self.positive),
        };
        let digits = match Digits::of(number, picture.power).map(|digits| picture.digits(digits)) {
            None => self.format.infinity().to_owned(),
            Some(digits) if self.format.has_default_signs() => digits,
            Some(digits) => digits.chars().map(|sign| self.format.local_sign(sign)).collect(),
        };
        [sign, picture.prefix, &digits, picture.suffix].concat()
    }
}

/// A picture with its points and commas exchanged, if that is valid.
pub(crate) fn exchange_separators(picture: &str, format: &DecimalFormat) -> Option<String> {
    let exchange = |sign| match sign {
        '.' => ',',
        ',' => '.',
        other => other,
    };
    Some(picture.chars().map(exchange).collect::<String>()).filter(|other| NumberPicture::read(other, format).is_ok())
}

fn is_digit_sign(sign: &u8) -> bool {
    sign.is_ascii_digit() || *sign == b'#'
}

/// For each separator among some signs, how many digit signs come before it.
fn separators<'s>(signs: impl Iterator<Item = &'s u8>) -> Vec<usize> {
    let places = signs.enumerate().filter(|(_, sign)| **sign == b',');
    places.enumerate().map(|(earlier, (at, _))| at - earlier).collect()
}

impl<'p> SubPicture<'p> {
    /// The error is the predicate of a sentence about the picture.
    fn parse(picture: &'p str, format: &DecimalFormat) -> Result<SubPicture<'p>, &'static str> {
        const NO_DIGIT: &str = "needs a digit or a #, as in \"#,##0.00\"";
        let is_active = |sign: char| sign.is_ascii_digit() || matches!(sign, '#' | '.' | ',');
        let is_passive = |sign: char| !is_active(format.standard_sign(sign));
        let (prefix, rest) = picture.split_at(picture.find(|sign| !is_passive(sign)).ok_or(NO_DIGIT)?);
        let (active, suffix) = rest.split_at(rest.trim_end_matches(is_passive).len());
        let active: Cow<'_, str> = match format.has_default_signs() {
            true => active.into(),
            false => active.chars().map(|sign| format.standard_sign(sign)).collect(),
        };
        let (mantissa, exponent) = active.split_once('e').unwrap_or((&active, ""));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let [percent, per_mille] = ['%', '‰'].map(|sign| format.local_sign(sign));
        let mut multipliers = picture.matches([percent, per_mille]);
        let power = multipliers.next().map_or(0, |sign| if sign.starts_with(percent) { 2 } else { 3 });
        let (whole_signs, fraction_signs) = (whole.as_bytes(), fraction.as_bytes());
        let faults = [
            (!mantissa.chars().all(is_active), "has text between its digits, points and commas"),
            (!exponent.bytes().all(|sign| sign.is_ascii_digit()), "has other signs than digits in its exponent"),
            (!mantissa.as_bytes().iter().any(is_digit_sign), NO_DIGIT),
            (fraction.contains('.'), "has more than one decimal point"),
            (multipliers.next().is_some(), "has more than one % or ‰"),
            (power > 0 && !exponent.is_empty(), "has both an exponent and % or ‰"),
            (
                whole.ends_with(',') || fraction.starts_with(',') || mantissa.contains(",,"),
                "has a comma beside another one, beside the point or at its end",
            ),
            (whole.trim_start_matches(['#', ',']).contains('#'), "has a # behind a digit before the point"),
            (fraction.trim_end_matches(['#', ',']).contains('#'), "has a digit behind a # after the point"),
        ];
        if let Some((_, fault)) = faults.into_iter().find(|(is_there, _)| *is_there) {
            return Err(fault);
        }
        let count = |signs: &[u8], is_counted: fn(&u8) -> bool| signs.iter().filter(|sign| is_counted(sign)).count();
        let mantissa_digits = count(whole_signs, u8::is_ascii_digit);
        let whole_separators = separators(whole_signs.iter().rev()).into_iter().map(|at| (at, ',')).collect();
        let mut made = SubPicture {
            prefix,
            suffix,
            power,
            whole_grouping: Grouping::new(whole_separators, count(whole_signs, is_digit_sign)),
            fraction_separators: separators(fraction_signs.iter()),
            least_whole: mantissa_digits,
            least_fraction: count(fraction_signs, u8::is_ascii_digit),
            most_fraction: count(fraction_signs, is_digit_sign),
            mantissa_digits,
            least_exponent: exponent.len(),
        };
        made.ensure_a_digit(whole.contains('#'));
        Ok(made)
    }

    /// The adjustments of §4.7.4, by which every number has a digit.
    fn ensure_a_digit(&mut self, has_optional_whole: bool) {
        if self.least_whole > 0 {
            return;
        }
        let has_exponent = self.least_exponent > 0;
        if self.most_fraction == 0 && has_exponent {
            (self.least_fraction, self.most_fraction) = (1, 1);
        }
        if self.most_fraction == 0 || (has_exponent && has_optional_whole) {
            self.least_whole = 1;
        } else {
            self.least_fraction = self.least_fraction.max(1);
        }
    }

    /// What stands between the prefix and the suffix.
    fn digits(&self, mut number: Digits) -> String {
        let mut exponent = 0;
        if self.least_exponent > 0 && !number.digits.is_empty() {
            exponent = number.point - self.mantissa_digits as i64;
            number.point -= exponent;
        }
        number.round(self.most_fraction);
        let whole = number.point.max(self.least_whole as i64);
        let whole: Vec<char> = (number.point - whole..number.point).map(|at| number.digit(at)).collect();
        let mut text = String::new();
        self.whole_grouping.push(&whole, &mut text);
        let fraction = (number.digits.len() as i64 - number.point).max(self.least_fraction as i64);
        for at in 0..fraction {
            if at == 0 {
                text.push('.');
            } else if self.fraction_separators.binary_search(&(at as usize)).is_ok() {
                text.push(',');
            }
            text.push(number.digit(number.point + at));
        }
        if self.least_exponent > 0 {
            let digits = exponent.unsigned_abs().to_string();
            text.push_str(if exponent < 0 { "e-" } else { "e" });
            text.extend(std::iter::repeat_n('0', self.least_exponent.saturating_sub(digits.len())));
            text.push_str(&digits);
        }
        text
    }
}

/// A number without its sign: `0.digits` times ten to the power of `point`.
struct Digits {
    /// In ASCII, without zeros at either end.
    digits: Vec<u8>,
    /// Zero for the number zero.
    point: i64,
}

impl Digits {
    /// The shortest digits of a number times a power of ten; `None` if that is infinite.
    fn of(number: &Atomic<'_>, power: u8) -> Option<Digits> {
        let factor = 10_u16.pow(power.into());
        // Doubles and floats are multiplied as such, which may round.
        let (text, shift) = match number {
            Atomic::Double(value) => ((value * f64::from(factor)).to_string(), 0),
            Atomic::Float(value) => ((value * f32::from(factor)).to_string(), 0),
            exact => (exact.to_text().as_str().to_owned(), power),
        };
        let text = Some(text.trim_start_matches('-')).filter(|text| *text != "inf")?;
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).skip_while(|digit| *digit == b'0').collect();
        let point = digits.len() as i64 - fraction.len() as i64 + i64::from(shift);
        let mut number = Digits { digits, point };
        number.trim();
        Some(number)
    }

    fn trim(&mut self) {
        while self.digits.pop_if(|digit| *digit == b'0').is_some() {}
        if self.digits.is_empty() {
            self.point = 0;
        }
    }

    fn digit(&self, at: i64) -> char {
        usize::try_from(at).ok().and_then(|at| self.digits.get(at)).map_or('0', |digit| char::from(*digit))
    }

    /// Rounds to so many fraction digits, halves to the even neighbour.
    fn round(&mut self, fraction: usize) {
        let kept = self.point + fraction as i64;
        let is_above_half = kept + 1 < self.digits.len() as i64;
        let goes_up = match self.digit(kept) {
            '5' => is_above_half || u32::from(self.digit(kept - 1)) % 2 == 1,
            next => next > '5',
        };
        self.digits.truncate(kept.max(0) as usize);
        if goes_up {
            while self.digits.pop_if(|digit| *digit == b'9').is_some() {}
            if let Some(last) = self.digits.last_mut() {
                *last += 1;
            } else {
                self.digits.push(b'1');
                self.point += 1;
            }
        }
        self.trim();
    }
}
