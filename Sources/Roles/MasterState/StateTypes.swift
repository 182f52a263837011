import Base
import Messages
import RPC

/// A stored object with all that a master needs to read it: its record, its encrypted threshold and
/// the places of its shadows.
package struct StoredObject: Sendable, Equatable {
  package var id: ObjectID
  /// The object's record, without files, pictures and rows.
  package var record: ObjectRecord
  package var epoch: UInt32
  package var encryptedThreshold: [UInt8]
  package var placements: [ShadowPlacement]

  /// Returns the indices of the two parts of the encrypted object that belong to the file with this
  /// number: its sealed metadata (`description`) and its content. An object has the descriptions of
  /// all its files first, and then their contents. The indices refer to `record.partBytes`.
  package func parts(ofFile number: UInt32) -> (description: Int, content: Int) {
    (Int(number), Int(record.fileCount + number))
  }

  /// Returns the offset in bytes at which a file's content begins in the encrypted object.
  package func contentOffset(ofFile number: UInt32) -> Int {
    Int(record.partBytes[..<parts(ofFile: number).content].reduce(0, +))
  }

  package var places: [ObjectSharing.Place] {
    placements.map { ObjectSharing.Place(index: $0.index, slave: $0.slave, name: $0.name) }
  }
}

/// An upload that has begun, and is neither committed nor aborted. The epoch numbers the attempts
/// to upload one object.
package struct PendingUpload: Hashable, Sendable {
  package var objectID: ObjectID
  package var epoch: UInt32

  package init(objectID: ObjectID, epoch: UInt32) {
    self.objectID = objectID
    self.epoch = epoch
  }
}

/// The totals of the masters' state, for status and metrics.
package struct StateCounts: Sendable, Equatable {
  package var patients: UInt64 = 0
  package var studies: UInt64 = 0
  package var series: UInt64 = 0
  package var files: UInt64 = 0
  package var removedFiles: UInt64 = 0
  /// The total size of all encrypted objects in bytes, including removed files.
  package var fileBytes: UInt64 = 0
  /// The number of placed shadows, including those of pending uploads.
  package var shadows: UInt64 = 0
  package var pendingUploads: UInt64 = 0
  /// The number of unused shadows that slaves have yet to delete. Lost slaves do not count.
  package var pendingDeletions: UInt64 = 0
}

/// A move of a shadow to another slave that has begun, and is neither committed nor aborted.
package struct PendingMove: Hashable, Sendable {
  package var objectID: ObjectID
  package var epoch: UInt32
  package var index: UInt32
  package var slave: String
  package var name: [UInt8]

  package init(objectID: ObjectID, epoch: UInt32, index: UInt32, slave: String, name: [UInt8]) {
    self.objectID = objectID
    self.epoch = epoch
    self.index = index
    self.slave = slave
    self.name = name
  }
}

/// A shadow of a stored object on one slave.
package struct PlacedShadow: Hashable, Sendable {
  package var objectID: ObjectID
  package var index: UInt32
  package var name: [UInt8]
}

/// How a stored object is split into shadows: its encrypted threshold, its size and the places of
/// its shadows. Repair judges the object's health from these.
package struct ObjectSharing: Sendable {
  /// The slave and the name under which the shadow with this index is stored.
  package struct Place: Hashable, Sendable {
    package var index: UInt32
    package var slave: String
    package var name: [UInt8]

    package init(index: UInt32, slave: String, name: [UInt8]) {
      self.index = index
      self.slave = slave
      self.name = name
    }
  }

  package var objectID: ObjectID
  package var epoch: UInt32
  package var site: String
  package var encryptedThreshold: [UInt8]
  package var sealedBytes: UInt64
  package var keptFiles: Int
  package var visibleFiles: Int
  /// The places of the object's shadows, ordered by the index of the shadow.
  package var places: [Place]
}

/// An operator's decision about a slave. By default a slave is active.
package struct SlaveDecision: Hashable, Sendable {
  package var condition = SlaveCondition.active
  /// The name of the slave that takes over this slave's shadows. If it is empty, any slave may.
  package var replacement = ""

  package init(condition: SlaveCondition = .active, replacement: String = "") {
    self.condition = condition
    self.replacement = replacement
  }
}

extension LogOutcome {
  package init(_ code: StatusCode, _ message: String, reason: Reason? = nil) {
    self.init(status: code.rawValue, message: message, reasonName: reason?.rawValue ?? "")
  }

  package init(_ reason: Reason, _ message: String) {
    self.init(reason.status, message, reason: reason)
  }

  package var reason: Reason? { Reason(rawValue: reasonName) }

  /// Throws an `RPCError` if this outcome says that the masters' state has refused the log entry's
  /// command. Otherwise does nothing.
  package func check() throws(RPCError) {
    guard status != 0 else { return }
    throw RPCError(StatusCode(rawValue: status) ?? .unknown, message, reason: reason)
  }
}
