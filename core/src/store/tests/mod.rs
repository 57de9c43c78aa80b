//! Tests of the whole store on an in-memory disk.

mod checkpoints;
mod cleaning;
mod damage;
mod load;
mod placing;
mod power;
mod properties;
mod removals;
mod starts;
mod unread;
mod world;
mod write_and_read;
