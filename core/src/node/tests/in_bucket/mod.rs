//! Tests of clustered brokers that share only a bucket and inter-broker requests.

mod commits;
mod crowd;
mod lives;
mod logs;
mod operators;
mod scale;
