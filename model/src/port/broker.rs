//! The message broker, which takes notifications. Implemented by `baton-openstack`.

use super::BoxFuture;
use crate::ids::WallMs;
use crate::machine::Sensor;
use crate::node::record::NodeRecord;
use std::sync::Arc;

/// One message.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its routing key, and the name of the queue that keeps it until somebody listens.
    pub queue: String,
    /// JSON.
    pub body: String,
}

/// Publishes messages. Whether to try again is decided by the caller.
pub trait Broker: Send {
    /// Connects if necessary, and publishes the messages in order, within a bounded time. Returns
    /// how many the broker rejected; it accepted the others. After an error, which is a text for
    /// operators, any of them may have arrived.
    fn publish<'a>(&'a mut self, batch: &'a [Message]) -> BoxFuture<'a, Result<usize, String>>;
}

/// Makes notifications of periodic sensor readings. Implemented by `baton-api`.
pub trait SensorSink: Send + Sync {
    /// Reports the sensors of a node that were read at `at`. Never blocks.
    fn sensed(&self, node: &Arc<NodeRecord>, at: WallMs, sensors: &[Sensor]);
}
