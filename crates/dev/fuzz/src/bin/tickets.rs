//! Runs [`fuzz::tickets::check`] under libFuzzer.

#![cfg_attr(not(test), no_main)]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::tickets::check(input));
