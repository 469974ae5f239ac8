//! Tells the bindings which profile of the workspace builds them, so that the command line and benchmarks can name it.

use std::env::var;

fn main() {
    // Cargo calls every profile that inherits from `release` by that name, so the optimisation level tells them apart.
    let build = match (var("PROFILE").as_deref(), var("OPT_LEVEL").as_deref()) {
        (Ok("release"), Ok("3")) => "release",
        (Ok("release"), _) => "quick",
        _ => "development",
    };
    println!("cargo::rustc-env=SARDONYX_BUILD={build}");
    println!("cargo::rerun-if-changed=build.rs");
}
