//! Restricts the authorized-operations masks in responses to the client's permissions.

use super::Rights;
use crate::access::{Operation, Resource};
use crate::api::authorized_operations::NOT_ASKED;

impl Rights<'_> {
    /// Clears the bits of the operations that the client may not perform. A mask that was not
    /// requested is left unchanged.
    pub(super) fn limit(&self, mask: &mut i32, on: Resource<'_>) {
        if *mask == NOT_ASKED {
            return;
        }
        for operation in Operation::ALL {
            let bit = 1 << operation.code();
            if *mask & bit != 0 && !self.may(*operation, on) {
                *mask &= !bit;
            }
        }
    }

    /// Like [`Self::limit`], for the cluster resource. A client without DESCRIBE on the cluster
    /// gets an empty mask.
    pub(super) fn limit_cluster(&self, mask: &mut i32) {
        if *mask != NOT_ASKED && !self.may(Operation::Describe, Resource::CLUSTER) {
            *mask = 0;
        }
        self.limit(mask, Resource::CLUSTER);
    }
}
