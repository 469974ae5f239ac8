//! `format-date`, `format-time` and `format-dateTime` (§9.8).

use super::numerals::{DigitPattern, is_digit, letters, ordinal_suffix, ordinal_words, roman, words};
use crate::library::duration::{DAY, HOUR, MINUTE, SECOND};
use crate::library::failure::quoted;
use crate::library::{AtomicType, Failure, Meter, Moment, Outcome};
use sardonyx_document::timestamps::{DAYS, MONTHS};

const ABBREVIATED_DAYS: [&str; 7] = ["Mon", "Tues", "Weds", "Thurs", "Fri", "Sat", "Sun"];
/// The military names of the time zones from -12:00 to +12:00.
const ZONE_LETTERS: &[u8; 25] = b"YXWVUTSRQPONZABCDEFGHIKLM";

const DATE_COMPONENTS: &str = "YMDdFWwE";
const TIME_COMPONENTS: &str = "HhPmsf";
const COMMON_COMPONENTS: &str = "ZzC";

/// A picture of dates and times.
pub(in crate::library) struct MomentPicture<'p>(Vec<Part<'p>>);

enum Part<'p> {
    Text(&'p str),
    Marker(Marker),
}

/// What stands in square brackets.
struct Marker {
    component: char,
    presentation: Presentation,
    /// The second presentation modifier: `o` for ordinals, `t` for UTC as `Z`.
    variant: Option<char>,
    width: Option<Width>,
}

#[derive(Clone, Copy)]
struct Width {
    least: usize,
    most: Option<usize>,
}

enum Presentation {
    Digits(DigitPattern),
    Letters(Case),
    Roman(Case),
    Words(Case),
    Name(Case),
    /// A time zone as one letter.
    Military,
}

#[derive(Clone, Copy)]
enum Case {
    Lower,
    Upper,
    Title,
}

impl Case {
    fn apply(self, text: &str) -> String {
        match self {
            Case::Lower => text.to_ascii_lowercase(),
            Case::Upper => text.to_ascii_uppercase(),
            Case::Title => {
                let capitalised = |word: &str| match word {
                    "and " => word.to_owned(),
                    _ => word[..1].to_ascii_uppercase() + &word[1..],
                };
                text.split_inclusive([' ', '-', '.']).map(capitalised).collect()
            }
        }
    }
}

fn invalid(picture: &str, fault: &str) -> Failure {
    Failure::dynamic("FOFD1340", format!("the picture {} {fault}", quoted(picture)))
}

impl<'p> MomentPicture<'p> {
    /// The picture for values of a type.
    ///
    /// # Errors
    /// `FOFD1340` if it is invalid, `FOFD1350` if it has a component that the type lacks.
    pub fn parse(picture: &'p str, kind: AtomicType) -> Outcome<MomentPicture<'p>> {
        let lacking = match kind {
            AtomicType::Date => TIME_COMPONENTS,
            AtomicType::Time => DATE_COMPONENTS,
            _ => "",
        };
        let (mut parts, mut rest) = (Vec::new(), picture);
        while let Some(at) = rest.find(['[', ']']) {
            let (bracket, behind) = rest[at..].split_at(1);
            if let Some(behind) = behind.strip_prefix(bracket) {
                parts.push(Part::Text(&rest[..=at]));
                rest = behind;
                continue;
            }
            let Some((inside, behind)) = behind.split_once(']').filter(|_| bracket == "[") else {
                return Err(invalid(picture, "has a single square bracket; write it twice"));
            };
            let marker = Marker::parse(inside).map_err(|fault| invalid(picture, fault))?;
            if lacking.contains(marker.component) {
                let message = format!("an {} has no component [{}]", kind.qualified_name(), marker.component);
                return Err(Failure::dynamic("FOFD1350", message));
            }
            parts.extend([Part::Text(&rest[..at]), Part::Marker(marker)]);
            rest = behind;
        }
        parts.push(Part::Text(rest));
        Ok(MomentPicture(parts))
    }

    /// The text of a date or time.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn format(&self, moment: Moment, meter: &mut Meter) -> Outcome<String> {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Text(literal) => text += literal,
                Part::Marker(marker) => {
                    // Padding is paid for before it is made; a digit and a separator may take four bytes each.
                    meter.charge(4 * marker.least() as u64)?;
                    let made = marker.format(moment);
                    meter.charge_made(made.len())?;
                    text += &made;
                }
            }
        }
        Ok(text)
    }
}

impl Width {
    fn parse(text: &str) -> Option<Width> {
        let bound = |text: &str| match text {
            "*" => Some(None),
            _ if text.starts_with('+') => None,
            _ => text.parse::<u32>().ok().filter(|width| *width > 0).map(|width| Some(width as usize)),
        };
        let (least, most) = text.split_once('-').unwrap_or((text, "*"));
        let (least, most) = (bound(least)?.unwrap_or(1), bound(most)?);
        most.is_none_or(|most| least <= most).then_some(Width { least, most })
    }
}

impl Presentation {
    fn default_of(component: char) -> Presentation {
        match component {
            'F' | 'C' => Presentation::Name(Case::Title),
            'P' => Presentation::Name(Case::Lower),
            'E' => Presentation::Name(Case::Upper),
            'm' | 's' => Presentation::Digits(DigitPattern::plain(2)),
            'Z' | 'z' => Presentation::parse("01:01", component).expect("a valid pattern"),
            _ => Presentation::Digits(DigitPattern::plain(1)),
        }
    }

    /// A format token; where the component cannot be presented so, the recommendation asks for its default.
    fn parse(token: &str, component: char) -> Option<Presentation> {
        let asked = match token {
            "" => return Some(Presentation::default_of(component)),
            "a" => Presentation::Letters(Case::Lower),
            "A" => Presentation::Letters(Case::Upper),
            "i" => Presentation::Roman(Case::Lower),
            "I" => Presentation::Roman(Case::Upper),
            "w" => Presentation::Words(Case::Lower),
            "W" => Presentation::Words(Case::Upper),
            "Ww" => Presentation::Words(Case::Title),
            "n" => Presentation::Name(Case::Lower),
            "N" => Presentation::Name(Case::Upper),
            "Nn" => Presentation::Name(Case::Title),
            "Z" => Presentation::Military,
            _ if !token.chars().any(is_digit) => return None,
            // The digits of a fraction are a mirror image of those of a whole number.
            _ if component == 'f' => Presentation::Digits(DigitPattern::parse(token.chars())?),
            _ => Presentation::Digits(DigitPattern::parse(token.chars().rev())?),
        };
        let lacks = match asked {
            Presentation::Name(_) => !"MFPEC".contains(component),
            Presentation::Military => component != 'Z',
            Presentation::Digits(_) => "PEC".contains(component),
            _ => "PECfZz".contains(component),
        };
        Some(if lacks { Presentation::default_of(component) } else { asked })
    }
}

impl Marker {
    /// The error is the predicate of a sentence about the picture.
    fn parse(inside: &str) -> Result<Marker, &'static str> {
        let inside: String = inside.split_ascii_whitespace().collect();
        let is_component = |letter: &char| {
            [DATE_COMPONENTS, TIME_COMPONENTS, COMMON_COMPONENTS].iter().any(|known| known.contains(*letter))
        };
        let component = inside.chars().next().filter(is_component);
        let component = component.ok_or("has an unknown component; there are Y M D d F W w H h P m s f Z z C E")?;
        let (modifiers, width) = match inside[1..].rsplit_once(',') {
            Some((modifiers, width)) => {
                (modifiers, Some(Width::parse(width).ok_or("has an invalid width; write it as in [MNn,3-3]")?))
            }
            None => (&inside[1..], None),
        };
        let (token, variant) = match modifiers.strip_suffix(['a', 't', 'c', 'o']) {
            Some(token) if !token.is_empty() => (token, modifiers.chars().next_back()),
            _ => (modifiers, None),
        };
        let presentation = Presentation::parse(token, component)
            .ok_or("has an unknown format of a component; write it as in [Y0001], [M01], [MNn] or [D1o]")?;
        Ok(Marker { component, presentation, variant, width })
    }

    fn least(&self) -> usize {
        self.width.map_or(0, |width| width.least)
    }

    fn most(&self) -> Option<usize> {
        self.width.and_then(|width| width.most)
    }

    fn format(&self, moment: Moment) -> String {
        let is_ordinal = self.variant == Some('o');
        let mut text = match &self.presentation {
            Presentation::Digits(pattern) => {
                return match self.component {
                    'f' => self.fraction(moment, pattern),
                    'Z' | 'z' => moment.zone().map(|zone| self.offset(zone, pattern)).unwrap_or_default(),
                    _ => {
                        let number = self.number(moment);
                        let suffix = if is_ordinal { ordinal_suffix(number) } else { "" };
                        pattern.format(&number.to_string(), self.least()) + suffix
                    }
                };
            }
            Presentation::Military => return military(moment.zone()),
            Presentation::Letters(case) => case.apply(&letters(self.number(moment))),
            Presentation::Roman(case) => case.apply(&roman(self.number(moment))),
            Presentation::Words(case) if is_ordinal => case.apply(&ordinal_words(self.number(moment))),
            Presentation::Words(case) => case.apply(&words(self.number(moment))),
            Presentation::Name(case) => case.apply(self.name(moment)),
        };
        text.extend(std::iter::repeat_n(' ', self.least().saturating_sub(text.len())));
        text
    }

    /// The value of a component that is a number.
    fn number(&self, moment: Moment) -> u64 {
        let time = moment.time_of_day();
        // A week belongs to the year and the month of its Thursday (ISO 8601).
        let thursday = || moment.plus(i128::from(4 - moment.weekday()) * DAY).unwrap_or(moment);
        let number = match self.component {
            'Y' => self.shortened(moment.calendar().0.abs()),
            'M' => moment.calendar().1,
            'D' => moment.calendar().2,
            'd' => moment.day_of_year(),
            'F' => moment.weekday(),
            'W' => (thursday().day_of_year() + 6) / 7,
            'w' => (thursday().calendar().2 + 6) / 7,
            'H' => (time / HOUR) as i64,
            'h' => ((time / HOUR + 11) % 12 + 1) as i64,
            'm' => (time / MINUTE % 60) as i64,
            _ => (time / SECOND % 60) as i64,
        };
        number.unsigned_abs()
    }

    /// A year without the leading digits for which there is no room.
    fn shortened(&self, year: i64) -> i64 {
        let room = self.most().or(match &self.presentation {
            Presentation::Digits(pattern) if pattern.signs > 1 => Some(pattern.signs),
            _ => None,
        });
        room.and_then(|digits| 10_i64.checked_pow(digits.try_into().ok()?)).map_or(year, |unit| year % unit)
    }

    fn name(&self, moment: Moment) -> &'static str {
        let (name, abbreviation) = match self.component {
            'M' => [MONTHS[moment.calendar().1 as usize - 1]; 2].into(),
            'F' => [DAYS, ABBREVIATED_DAYS].map(|names| names[moment.weekday() as usize - 1]).into(),
            'P' if moment.time_of_day() < 12 * HOUR => ("a.m.", "am"),
            'P' => ("p.m.", "pm"),
            'E' if moment.calendar().0 > 0 => ("AD", "AD"),
            'E' => ("BC", "BC"),
            _ => ("Gregorian", "Gregorian"),
        };
        match self.most() {
            Some(most) if name.len() > most => &abbreviation[..most.min(abbreviation.len())],
            _ => name,
        }
    }

    /// The fraction of a second, cut off rather than rounded.
    fn fraction(&self, moment: Moment, pattern: &DigitPattern) -> String {
        let most = match self.width {
            Some(width) => width.most.map(|most| most.max(pattern.mandatory)),
            None => (pattern.signs > 1).then_some(pattern.signs),
        };
        let mut digits = format!("{:09}", moment.time_of_day() % SECOND);
        digits.truncate(most.unwrap_or(usize::MAX));
        let mirrored: String = digits.trim_end_matches('0').chars().rev().collect();
        pattern.format(&mirrored, self.least()).chars().rev().collect()
    }

    /// A time zone in hours and minutes.
    fn offset(&self, zone: i16, pattern: &DigitPattern) -> String {
        if zone == 0 && self.variant == Some('t') {
            return "Z".to_owned();
        }
        let (hours, minutes) = (zone.abs() / 60, zone.abs() % 60);
        let (minute_signs, separator) = match pattern.last_separator() {
            Some((behind, separator)) => (behind, Some(separator)),
            None if pattern.signs > 2 => (2, None),
            None => (0, Some(':')),
        };
        let mut text = String::from(if self.component == 'z' { "GMT" } else { "" });
        text.push(if zone < 0 { '-' } else { '+' });
        text.extend(pattern.in_script(&hours.to_string(), pattern.mandatory.saturating_sub(minute_signs)));
        if minute_signs > 0 || minutes > 0 {
            text.extend(separator.into_iter().chain(pattern.in_script(&minutes.to_string(), 2)));
        }
        text
    }
}

fn military(zone: Option<i16>) -> String {
    match zone {
        None => "J".to_owned(),
        Some(zone) if zone % 60 == 0 && zone.abs() <= 12 * 60 => {
            char::from(ZONE_LETTERS[(zone / 60 + 12) as usize]).to_string()
        }
        Some(zone) => format!("{}{:02}:{:02}", if zone < 0 { '-' } else { '+' }, zone.abs() / 60, zone.abs() % 60),
    }
}
