//! Tells the crate whether it is compiled without optimization. `debug_assertions` cannot, because the profile `ci` has both.

#[expect(clippy::disallowed_macros, reason = "cargo reads the output to its end")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(unoptimized)");
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimized");
    }
}
