//! Hands the fuzzer's bytes to the body `text_context`, see `tests/fuzz/decoders`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("text_context", input));
