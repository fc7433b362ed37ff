//! Hands the fuzzer's bytes to the body `json_cells`, see `tests/fuzz/decoders`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("json_cells", input));
