#![no_main]

use verdict_transport::sasl::fuzz;

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::token(data));
