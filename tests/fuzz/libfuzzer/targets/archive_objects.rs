//! Hands the fuzzer's bytes to the body `archive_objects`, see `tests/fuzz/decoders`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("archive_objects", input));
