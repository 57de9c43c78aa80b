//! Members that keep their logs in a bucket, and nothing else between them but requests.

mod commits;
mod crowd;
mod lives;
mod logs;
mod operators;
mod scale;
