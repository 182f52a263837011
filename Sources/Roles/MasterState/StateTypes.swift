import Messages
import RPC

/// A stored image.
package struct StoredObject: Sendable, Equatable {
  package var record: ObjectRecord
  package var epoch: UInt32
  package var encryptedThreshold: [UInt8]
  package var placements: [ShadowPlacement]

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
  package var images: UInt64 = 0
  package var removedImages: UInt64 = 0
  /// Includes removed images.
  package var imageBytes: UInt64 = 0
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

/// A shadow of a stored image on one slave.
package struct PlacedShadow: Hashable, Sendable {
  package var objectID: [UInt8]
  package var index: UInt32
  package var name: [UInt8]
}

/// The facts about an image that `ObjectHealth` needs.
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
  package var owner: String
  package var encryptedThreshold: [UInt8]
  package var sealedBytes: UInt64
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

package struct RecordSelection: Sendable {
  /// Nil: all owners.
  package var owner: String?
  /// Not nil: only the records with this token are read.
  package var token: [UInt8]?
  /// With regions and remainders.
  package var isWhole = false
  package var includes: @Sendable (ObjectRecord) -> Bool

  package init(
    owner: String? = nil, token: [UInt8]? = nil, isWhole: Bool = false,
    includes: @escaping @Sendable (ObjectRecord) -> Bool = { !$0.isRemoved }
  ) { (self.owner, self.token, self.isWhole, self.includes) = (owner, token, isWhole, includes) }
}

/// One page of a list of records.
package struct RecordPage {
  package var records: [ObjectRecord] = []
  /// Whether more records match.
  package var more = false
  /// The encoded size of the records.
  package var bytes = 0
  /// All images up to this id were read.
  package var scannedThrough: [UInt8]

  /// A page must fit one message.
  package static let maximumBytes = 900_000
  static let scannedAtOnce = 5000
  static let decodedAtOnce = 1000

  init(scannedThrough id: [UInt8]) { scannedThrough = id }

  /// Sets ``more`` instead if the page is full.
  mutating func add(_ record: ObjectRecord, bytes size: Int, limit: Int) {
    more = records.count == limit || (bytes + size > Self.maximumBytes && !records.isEmpty)
    if more { return }
    bytes += size
    records.append(record)
  }
}
