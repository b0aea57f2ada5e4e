//! Tells the crate whether it is built as a release is. Cargo passes that only to build scripts.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(optimised)");
    // Other profiles leave dependencies unoptimised, whatever the level of this crate.
    if let (Ok("release"), Ok("2" | "3")) = (env::var("PROFILE").as_deref(), env::var("OPT_LEVEL").as_deref()) {
        println!("cargo::rustc-cfg=optimised");
    }
}
