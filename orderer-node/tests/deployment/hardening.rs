//! The compiler's flags in `.cargo/config.toml` take no protection from the programs.

use std::process::Command;

use skips::deadline::InTime as _;

/// Full RELRO is a segment that is made read-only, and the binding of all symbols before that.
#[test]
fn the_addresses_of_functions_cannot_be_overwritten() {
    let mut readelf = Command::new("readelf");
    let Ok(output) = readelf.args(["--program-headers", "--dynamic", env!("CARGO_BIN_EXE_orderer")]).output_in_time()
    else {
        return skips::missing("readelf is not installed");
    };
    let headers = String::from_utf8_lossy(&output.stdout);
    assert!(headers.contains("GNU_RELRO") && headers.contains("BIND_NOW"), "{headers}");
}
