//! Tests of clustered brokers that share only a bucket and inter-broker requests.

mod admin;
mod commits;
mod logs;
mod membership;
mod scale;
mod test_cluster;
