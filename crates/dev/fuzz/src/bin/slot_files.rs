//! Runs [`fuzz::slot_files::check`] under libFuzzer.

#![cfg_attr(not(test), no_main)]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::slot_files::check(input));
