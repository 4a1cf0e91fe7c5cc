//! Sets the linker options of `goagent`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Groups code that runs only at the start or rarely, so that fewer pages of the program are
    // resident. GNU ld does this by default and ignores the option.
    println!("cargo::rustc-link-arg-bins=-Wl,-z,keep-text-section-prefix");
}
