#![no_main]

use verdict_core::in_memory::InMemoryDriver;
use verdict_core::in_memory::fuzz;

thread_local! {
    static BROKER: InMemoryDriver = fuzz::machine();
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| BROKER.with(|it| fuzz::serve_any_connection(it, data)));
