//! Links the code that an idle broker runs into one part of the binary (`code-layout.ld`).
//!
//! Linux maps 64 KiB around each page that is touched, so 3 MB of scattered functions would keep half of the binary resident.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=code-layout.ld");
    let is = |name, value| var(name).is_ok_and(|found| found == value);
    // Only for this target's default linker: mold and gold reject the script.
    let flags = var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let has_own_linker = var("RUSTC_LINKER").is_ok() || var("MOLD_PATH").is_ok() || flags.contains("link");
    if is("PROFILE", "release") && is("TARGET", "x86_64-unknown-linux-gnu") && !has_own_linker {
        let directory = var("CARGO_MANIFEST_DIR").expect("Cargo sets it");
        println!("cargo::rustc-link-arg-bins=-T{directory}/code-layout.ld");
    }
}
