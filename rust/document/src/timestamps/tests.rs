use super::*;
use proptest::prelude::*;

#[test]
fn the_first_and_the_last_moment_are_read() {
    for (text, time) in [("0001-01-01", *MOMENTS.start()), ("9999-12-31T23:59:59.999999Z", *MOMENTS.end())] {
        assert_eq!(parse_timestamp(text), Ok(time));
    }
    for text in ["0000-12-31", "9999-12-31T23:59:59-01:00", "-62135596800.000001", "99999999999999999999"] {
        assert_eq!(parse_timestamp(text), Err(TimeError::OutOfRange), "{text}");
    }
}

proptest! {
    #[test]
    fn no_text_panics(text in "([0-9]{1,9}|[-+:.,/ TWZéhms(]|May|Mon|GMT|PM){0,12}") {
        prop_assert!(parse_timestamp(&text).map_or(true, |time| MOMENTS.contains(&time)));
        prop_assert!(parse_date(&text).map_or(true, |time| MOMENTS.contains(&time)));
    }
}
