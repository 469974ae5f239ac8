//! The timestamps that joins write can be read as event times.

use proptest::prelude::*;
use sardonyx_document::timestamps::{MOMENTS, parse_timestamp};
use sardonyx_join::time::format_timestamp;

proptest! {
    #[test]
    fn what_is_written_is_read_again(time in MOMENTS) {
        prop_assert_eq!(parse_timestamp(&format_timestamp(time)), Ok(time));
    }
}
