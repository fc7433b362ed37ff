//! Hands the fuzzer's bytes to the body `json_commands`, see `tests/fuzz/decoders`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("json_commands", input));
