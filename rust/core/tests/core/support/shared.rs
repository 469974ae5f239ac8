//! Test data of others, in the folder `shared` beside the checkout.

use std::path::{Path, PathBuf};

/// A folder or file of the shared data. Panics if it is missing.
///
/// Tests that call it are `#[ignore]`d; `make test-rust` includes them where the data is present or required.
pub(crate) fn shared(name: &str) -> PathBuf {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../shared"));
    let path = root.join(name);
    assert!(path.exists(), "the test data {} is missing", path.display());
    path
}
