//! Tests of the whole store on an in-memory disk.

mod backpressure;
mod bad_reads;
mod checkpoints;
mod cleaning;
mod corruption;
mod damage;
mod direct_write;
mod disk_full;
mod journal_growth;
mod properties;
mod removals;
mod startup;
mod write_and_read;
mod zero_copy;
