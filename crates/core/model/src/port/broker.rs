//! The message broker, which takes notifications. Implemented by `baton-openstack`.

use super::BoxFuture;
use crate::ids::WallMs;
use crate::machine::Sensor;
use crate::node::record::NodeRecord;
use std::sync::Arc;

/// One message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The routing key. It is also the name of the queue that keeps the message until a consumer
    /// reads it.
    pub queue: String,
    /// JSON.
    pub body: String,
}

/// Publishes messages. Whether to try again is decided by the caller.
pub trait Broker: Send {
    /// Connects if necessary, and publishes the messages in order, within a bounded time. Returns
    /// the positions of the messages that the broker rejected; it accepted the others. An error is
    /// a text for operators. After an error, it is unknown which of the messages have arrived.
    fn publish<'a>(&'a mut self, batch: &'a [Message])
    -> BoxFuture<'a, Result<Vec<usize>, String>>;
}

/// Makes notifications of periodic sensor readings. Implemented by `baton-api`.
pub trait SensorSink: Send + Sync {
    /// Reports the sensors of a node that were read at `at`. Never blocks.
    fn sensed(&self, node: &Arc<NodeRecord>, at: WallMs, sensors: &[Sensor]);
}
