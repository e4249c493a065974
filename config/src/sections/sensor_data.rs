//! `[sensor_data]`: periodic reads of sensors.

use crate::option::kinds::Seconds;
use crate::option::section::section;

section! {
    /// Periodic reads of temperatures, fans, power and the health of parts. Without periodic reads,
    /// baton reads the sensors of a machine only on demand, for the dashboard and `baton node`.
    pub struct SensorDataSection in "sensor_data";
    fixed because "conductors read this option only when they start";

    /// Read each BMC's sensors and event log periodically. If this option is true when the
    /// conductor starts and a `transport_url` is set, the conductor also sends the readings to
    /// RabbitMQ.
    send_sensor_data: bool = false, live;
    /// Time between two periodic reads of the sensors of a machine.
    interval: Seconds = 600, live, min(1);
    /// Also read the sensors of nodes that are not `active`.
    enable_for_undeployed_nodes: bool = false, live;
    /// If false, there are no periodic reads even with `send_sensor_data`.
    enable_for_nodes: bool = true, live;
}
