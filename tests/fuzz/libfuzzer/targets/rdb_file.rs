//! Hands the fuzzer's bytes to the body `rdb_file`, see `tests/fuzz/decoders`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("rdb_file", input));
