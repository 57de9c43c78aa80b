//! Tests of clustered brokers that share only a bucket and inter-broker requests.

mod admin;
mod backup;
mod bad_reads;
mod commits;
mod copies;
mod credentials;
mod damage;
mod delegation_tokens;
mod describe_producers;
mod drain;
mod follower_fetch;
mod format_4;
mod format_upgrade;
mod health;
mod leases;
mod logs;
mod maintenance;
mod membership;
mod old_connections;
mod racks;
mod replacement;
mod segment_index;
mod shared_objects;
mod snapshots;
mod test_cluster;
mod verification;
