import Messages
import RPC

/// A stored object.
package struct StoredObject: Sendable, Equatable {
  /// Without files, pictures and rows.
  package var record: ObjectRecord
  package var epoch: UInt32
  package var encryptedThreshold: [UInt8]
  package var placements: [ShadowPlacement]

  /// The parts that have a file's description and its content.
  package func parts(ofFile number: UInt32) -> (description: Int, content: Int) {
    (Int(number), Int(record.fileCount + number))
  }

  /// Where a file's content begins in the encrypted object.
  package func contentOffset(ofFile number: UInt32) -> Int {
    Int(record.partBytes[..<parts(ofFile: number).content].reduce(0, +))
  }

  package var places: [ObjectSharing.Place] {
    placements.map { ObjectSharing.Place(index: $0.index, slave: $0.slave, name: $0.name) }
  }
}

package struct PendingUpload: Hashable, Sendable {
  package var objectID: [UInt8]
  package var epoch: UInt32

  package init(objectID: [UInt8], epoch: UInt32) {
    (self.objectID, self.epoch) = (objectID, epoch)
  }
}

package struct StateCounts: Sendable, Equatable {
  package var patients: UInt64 = 0
  package var studies: UInt64 = 0
  package var series: UInt64 = 0
  package var files: UInt64 = 0
  package var removedFiles: UInt64 = 0
  /// Includes removed files.
  package var fileBytes: UInt64 = 0
  /// Includes the shadows of pending uploads.
  package var shadows: UInt64 = 0
  package var pendingUploads: UInt64 = 0
  /// Garbage on slaves that are not lost.
  package var pendingDeletions: UInt64 = 0
}

/// A shadow that is being made on another slave.
package struct PendingMove: Hashable, Sendable {
  package var objectID: [UInt8]
  package var epoch: UInt32
  package var index: UInt32
  package var slave: String
  package var name: [UInt8]

  package init(objectID: [UInt8], epoch: UInt32, index: UInt32, slave: String, name: [UInt8]) {
    (self.objectID, self.epoch, self.index) = (objectID, epoch, index)
    (self.slave, self.name) = (slave, name)
  }
}

/// A shadow of a stored object on one slave.
package struct PlacedShadow: Hashable, Sendable {
  package var objectID: [UInt8]
  package var index: UInt32
  package var name: [UInt8]
}

/// The facts about an object that `ObjectHealth` needs.
package struct ObjectSharing: Sendable {
  package struct Place: Hashable, Sendable {
    package var index: UInt32
    package var slave: String
    package var name: [UInt8]

    package init(index: UInt32, slave: String, name: [UInt8]) {
      (self.index, self.slave, self.name) = (index, slave, name)
    }
  }

  package var objectID: [UInt8]
  package var epoch: UInt32
  package var site: String
  package var encryptedThreshold: [UInt8]
  package var sealedBytes: UInt64
  package var keptFiles: Int
  package var visibleFiles: Int
  /// Ordered by index.
  package var places: [Place]
}

/// An operator's decision about a slave. By default a slave is active.
package struct SlaveDecision: Hashable, Sendable {
  package var condition = SlaveCondition.active
  /// The slave that takes over the shadows; empty: any slave.
  package var replacement = ""

  package init(condition: SlaveCondition = .active, replacement: String = "") {
    (self.condition, self.replacement) = (condition, replacement)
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

  /// Throws if the command was refused.
  package func check() throws(RPCError) {
    guard status != 0 else { return }
    throw RPCError(StatusCode(rawValue: status) ?? .unknown, message, reason: reason)
  }
}
