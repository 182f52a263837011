import MasterState

/// What placement knows about a slave.
struct SlaveSnapshot: Sendable, Hashable {
  var node: String
  var location: SlaveLocation
  var decision = SlaveDecision()
  var isReachable = true
  var isReadOnly = false
  /// Whether the slave is given time to recover, because a write has failed recently or its status
  /// is overdue.
  var isResting = false
  var freeBytes: UInt64
  /// Free bytes that the slave wants to keep.
  var reserveBytes: UInt64 = 0
  var storedBytes: UInt64 = 0
  var shadows: UInt64 = 0
  /// The number of shadows that the slave's present disk has lost since this master started.
  var lostShadows: UInt64 = 0
  /// Whether the slave has been silent for no longer than a restart takes.
  var mayReturnSoon = false
  /// Whether the slave refuses its folder, which is empty or has another store.
  var hasWrongStore = false
}

/// A place of one shadow of an object.
struct TakenPlace: Sendable, Hashable {
  /// The shadow's index.
  var shadow: UInt32
  var slave: String
  /// Whether the object no longer uses this place. The slave may still hold the shadow.
  var isGarbage = false
}
