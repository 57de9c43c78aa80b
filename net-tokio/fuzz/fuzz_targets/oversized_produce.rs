#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| verdict_server::fuzz_oversized_produce(data));
