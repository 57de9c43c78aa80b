//! Restricts the authorized-operations masks in responses to the client's permissions.

use super::Permissions;
use crate::access::{AclResource, Operation};
use crate::api::authorized_operations::OMITTED;

impl Permissions<'_> {
    /// Clears the bits of the operations that the client may not perform. A mask that was not
    /// requested is left unchanged.
    pub(in crate::api) fn restrict_mask(&self, mask: &mut i32, on: AclResource<'_>) {
        if *mask == OMITTED {
            return;
        }
        for operation in Operation::ALL {
            let bit = 1 << operation.code();
            if *mask & bit != 0 && !self.may(*operation, on) {
                *mask &= !bit;
            }
        }
    }

    /// Like [`Self::restrict_mask`], for the cluster resource. A client without DESCRIBE on the cluster
    /// gets an empty mask.
    pub(super) fn restrict_cluster_mask(&self, mask: &mut i32) {
        if *mask != OMITTED && !self.may(Operation::Describe, AclResource::CLUSTER) {
            *mask = 0;
        }
        self.restrict_mask(mask, AclResource::CLUSTER);
    }
}
