//! Runs [`fuzz::holder_records::check`] under libFuzzer.

#![cfg_attr(not(test), no_main)]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::holder_records::check(input));
