//! Tells the bindings which profile of the workspace builds them, so that the command line and benchmarks can name it.

fn main() {
    // Cargo does not pass the name of a custom profile, but each of ours gives this crate its own optimisation level.
    let build = match std::env::var("OPT_LEVEL").as_deref() {
        Ok("3") => "release",
        Ok("s") => "quick",
        _ => "development",
    };
    println!("cargo::rustc-env=SARDONYX_BUILD={build}");
    println!("cargo::rerun-if-changed=build.rs");
}
