//! Hands the fuzzer's bytes to the body `replica_peer`, see `tests/fuzz/decoders`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("replica_peer", input));
