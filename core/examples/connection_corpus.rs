//! Writes a seed corpus for the `connection` fuzz target: `cargo run -p verdict-core --example
//! connection_corpus -- core/fuzz/corpus/connection 2000`.

use std::error::Error;
use std::fs;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let dir = PathBuf::from(args.next().ok_or("missing argument: output directory")?);
    let count: u64 = args.next().ok_or("missing argument: number of files")?.parse()?;
    fs::create_dir_all(&dir)?;
    for seed in 0..count {
        let name = dir.join(format!("seed-{seed}"));
        fs::write(name, verdict_core::in_memory::fuzz::any_connection(seed))?;
    }
    Ok(())
}
