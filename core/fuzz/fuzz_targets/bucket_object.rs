#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| verdict_core::cluster::fuzz::read_any_object(data));
