//! Hands the fuzzer's bytes to the body `command_costs`, see `tests/fuzz/decoders`.
#![no_main]

#[global_allocator]
static ALLOCATOR: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::run("command_costs", input));
