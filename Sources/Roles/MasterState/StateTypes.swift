import Messages
import RPC

/// A stored image.
struct StoredImage: Sendable, Equatable {
  var record: ImageRecord
  var epoch: UInt32
  var encryptedThreshold: [UInt8]
  var scheme: String
  var placements: [ShadowPlacement]

  var places: [ImageSharing.Place] {
    placements.map { ImageSharing.Place(index: $0.index, slave: $0.slave, name: $0.name) }
  }

  /// The tags of the shadows by index.
  var tags: [Int: [UInt8]] {
    Dictionary(uniqueKeysWithValues: placements.map { (Int($0.index), $0.tag) })
  }
}

struct PendingUpload: Hashable, Sendable {
  var imageID: [UInt8]
  var epoch: UInt32
}

struct StateCounts: Sendable, Equatable {
  var images: UInt64 = 0
  var removedImages: UInt64 = 0
  /// Includes removed images.
  var imageBytes: UInt64 = 0
  /// Includes the shadows of pending uploads.
  var shadows: UInt64 = 0
  var pendingUploads: UInt64 = 0
  /// Garbage on slaves that are not lost.
  var pendingDeletions: UInt64 = 0
}

/// A shadow that is being made on another slave.
struct PendingMove: Hashable, Sendable {
  var imageID: [UInt8]
  var epoch: UInt32
  var index: UInt32
  var slave: String
  var name: [UInt8]
}

/// A shadow of a stored image on one slave.
struct PlacedShadow: Hashable, Sendable {
  var imageID: [UInt8]
  var index: UInt32
  var name: [UInt8]
}

/// The facts about an image that ``ImageHealth`` needs.
struct ImageSharing: Sendable {
  struct Place: Hashable, Sendable {
    var index: UInt32
    var slave: String
    var name: [UInt8]
  }

  var imageID: [UInt8]
  var epoch: UInt32
  var owner: String
  var encryptedThreshold: [UInt8]
  var scheme: String
  var sealedBytes: UInt64
  /// Ordered by index.
  var places: [Place]
}

/// An operator's decision about a slave. By default a slave is active.
struct SlaveDecision: Hashable, Sendable {
  var condition = SlaveCondition.active
  /// The slave that takes over the shadows; empty: any slave.
  var replacement = ""
}

extension LogOutcome {
  init(_ code: StatusCode, _ message: String, reason: Reason? = nil) {
    self.init(status: code.rawValue, message: message, reasonName: reason?.rawValue ?? "")
  }

  init(_ reason: Reason, _ message: String) { self.init(reason.status, message, reason: reason) }

  var reason: Reason? { Reason(rawValue: reasonName) }

  /// Throws if the command was refused.
  func check() throws(RPCError) {
    guard status != 0 else { return }
    throw RPCError(StatusCode(rawValue: status) ?? .unknown, message, reason: reason)
  }
}

struct RecordSelection: Sendable {
  /// Nil: all owners.
  var owner: String?
  /// Not nil: only the records with this token are read.
  var token: [UInt8]?
  /// With regions and remainders.
  var isWhole = false
  var includes: @Sendable (ImageRecord) -> Bool = { !$0.isRemoved }
}

/// One page of a list of records.
struct RecordPage {
  var records: [ImageRecord] = []
  /// Whether more records match.
  var more = false
  /// The encoded size of the records.
  var bytes = 0
  /// All images up to this id were read.
  var scannedThrough: [UInt8]

  /// A page must fit one message.
  static let maximumBytes = 900_000
  static let scannedAtOnce = 5000
  static let decodedAtOnce = 1000

  init(scannedThrough id: [UInt8]) { scannedThrough = id }

  /// Sets ``more`` instead if the page is full.
  mutating func add(_ record: ImageRecord, bytes size: Int, limit: Int) {
    more = records.count == limit || (bytes + size > Self.maximumBytes && !records.isEmpty)
    if more { return }
    bytes += size
    records.append(record)
  }
}
