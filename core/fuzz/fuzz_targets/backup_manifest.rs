#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| verdict_core::backup::fuzz::read_any_manifest(data));
