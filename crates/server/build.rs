//! Adds `static_glibc.c` to a binary that links glibc statically. Other builds get nothing.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=static_glibc.c");

    let variable = |name: &str| env::var(name).unwrap_or_default();
    let is_static = variable("CARGO_CFG_TARGET_FEATURE").split(',').any(|feature| feature == "crt-static");
    if is_static && variable("CARGO_CFG_TARGET_ENV") == "gnu" {
        // The linker is the target's C compiler, so it compiles the file too.
        println!("cargo::rustc-link-arg-bins=-fPIE");
        println!("cargo::rustc-link-arg-bins={}/static_glibc.c", variable("CARGO_MANIFEST_DIR"));
    }
}
