//! Tests of clustered brokers that share only a bucket and inter-broker requests.

mod admin;
mod backup;
mod commits;
mod copies;
mod credentials;
mod damage;
mod delegation_tokens;
mod follower_fetch;
mod format_upgrade;
mod leases;
mod logs;
mod long_life;
mod maintenance;
mod membership;
mod put_rate;
mod racks;
mod replacement;
mod scale;
mod segment_index;
mod shared_objects;
mod snapshots;
mod test_cluster;
