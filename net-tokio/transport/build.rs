//! Stops a build for Windows early, and with one message. Every crate with I/O depends on this one.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=Verdict runs on Linux and macOS. On Windows, build it in WSL 2 or use the \
             container image (see docs/manual/install.md)."
        );
    }
}
