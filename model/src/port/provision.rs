//! The traits for the parts of a deployment that do not involve the BMC.

use super::BoxFuture;
use crate::machine::{CallResponse, ProvisionCall, ProvisionError};
use crate::node::record::NodeRecord;
use serde_json::Value;
use std::sync::Arc;

/// Access to deploy agents, networks, volumes, images and firmware files.
pub trait Provisioner: Send + Sync {
    /// Starts an operation or returns its progress; see [`ProvisionCall`]. `node` provides the
    /// agent's address and the data that the operation needs.
    fn call(
        &self,
        node: Arc<NodeRecord>,
        call: ProvisionCall,
    ) -> BoxFuture<'static, Result<CallResponse, ProvisionError>>;
}

/// Checks disk images before a machine is erased for them.
pub trait ImageCheck: Send + Sync {
    /// Downloads and verifies the image in the `instance_info` of `node`, which need not be stored.
    /// Without `image_checksum`, it looks for a checksum file beside the image. Returns the digits
    /// of the checksum, if the image needs one. The error is a message for the user.
    fn check(&self, node: NodeRecord) -> BoxFuture<'_, Result<Option<Box<str>>, String>>;
}

/// Validates and stores the config drives of users.
pub trait Drives: Send + Sync {
    /// Checks that a user's config drive is usable. The error is a message for the user. Ends
    /// within a second.
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>>;

    /// Returns the value to store in the record of `node` for a config drive that has passed
    /// `check`: the drive itself, or its address in an object store. After an error, a retry can
    /// succeed. Ends within a minute.
    fn keep(&self, node: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>>;
}
