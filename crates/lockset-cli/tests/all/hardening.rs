//! Tests how the program is linked.

use std::fs::File;
use std::io::Read as _;

/// The system loads only such a program at a random address.
// Not on Windows: it reads the header of an ELF file.
#[test]
fn program_is_position_independent() {
    const ET_DYN: u16 = 3;
    let mut header = [0; 18];
    File::open(env!("CARGO_BIN_EXE_lockset")).unwrap().read_exact(&mut header).unwrap();
    assert_eq!(&header[..4], b"\x7fELF");
    assert_eq!(u16::from_ne_bytes([header[16], header[17]]), ET_DYN);
}
