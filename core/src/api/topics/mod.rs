//! Topics: Metadata (with auto-creation), CreateTopics, CreatePartitions, DeleteTopics,
//! DescribeTopicPartitions.

mod create;
mod delete;
mod describe;
mod metadata;
mod partitions;

pub(crate) use self::create::{complete_create, create};
pub(crate) use self::delete::{complete_delete, delete};
pub(crate) use self::describe::describe_partitions;
pub(crate) use self::metadata::metadata;
pub(crate) use self::partitions::create_partitions;
