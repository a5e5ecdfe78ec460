//! The build script: it sets `compiles_avx512` for Rust 1.89 and later, so that older compilers still work.

use std::{env, process::Command};

fn main() {
    let answer = env::var_os("RUSTC").and_then(|rustc| Command::new(rustc).arg("--version").output().ok());
    let minor = answer.and_then(|answer| String::from_utf8(answer.stdout).ok()?.split('.').nth(1)?.parse::<u32>().ok());
    println!("cargo:rerun-if-changed=src/build.rs");
    if minor >= Some(80) {
        println!("cargo:rustc-check-cfg=cfg(compiles_avx512)");
    }
    if minor >= Some(89) {
        println!("cargo:rustc-cfg=compiles_avx512");
    }
}
