//! Documents: the scanner agrees with the oracle on every instruction set, no input makes the reader or the splitter
//! panic, and what is read survives being written and read again.
//!
//! `cargo +nightly fuzz run document` in this folder.
#![no_main]

use libfuzzer_sys::fuzz_target;
use sardonyx_core::document::oracle::{Comparison, tight_limits};
use sardonyx_core::document::{Limits, Splitter, canonical, parse, parse_str, serialize};

fuzz_target!(|input: &[u8]| {
    let limits = Limits::default();
    let mut comparison = Comparison::new(limits.clone());
    // With cold caches, then with warm ones.
    comparison.check(input);
    comparison.check(input);
    if let [document @ .., which, size] = input {
        Comparison::new(tight_limits(*which, *size)).check(document);
    }
    if let Ok(document) = parse(input, &limits) {
        let again = parse_str(&serialize(&document, 0), &limits).expect("serialized text is well-formed");
        assert_eq!(canonical(&again), canonical(&document));
        assert_eq!(again.len(), document.len());
    }
    for record in Splitter::new(input, "a", limits) {
        let _ = record;
    }
});
