//! Test data of others, in the folder `shared` beside the checkout.

use std::path::{Path, PathBuf};

/// A folder or file of the shared data, or `None` in a checkout that has none.
///
/// Panics if only this part is missing, or in continuous integration: no test passes because its input went away.
#[allow(clippy::print_stderr)] // a skipped test must say so
pub(crate) fn shared(name: &str) -> Option<PathBuf> {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../shared"));
    if !root.join("data").is_dir() && std::env::var_os("CI").is_none_or(|value| value.is_empty()) {
        eprintln!("skipped: no test data at {}", root.display());
        return None;
    }
    let path = root.join(name);
    assert!(path.exists(), "the test data {} is missing", path.display());
    Some(path)
}
