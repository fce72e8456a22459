//! Epochs with a special meaning in consumer, share and streams groups.

/// The member epoch of a heartbeat that joins.
pub(super) const JOIN_EPOCH: i32 = 0;
/// The member epoch of a heartbeat that leaves.
pub(super) const LEAVE_EPOCH: i32 = -1;
/// The member epoch of a static member that has left and keeps its assignment until its session ends.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;
/// The group epoch and target epoch of a new group. A member that joins before the first assignment gets this epoch.
pub(super) const INITIAL_EPOCH: i32 = 1;
