import Base
import Messages
import SiteMessages

extension Tombstones: TypedValue {
  /// An undo changes which files are visible, and the tombstones follow from that. So they need no
  /// history of their own.
  public static let rowType = RowType(3, of: Self.self, effect: .tombstone, history: .none)
}

/// The caller of an upload, as far as tombstones bind it (docs/operate/corrections.md).
public struct Sender: Sendable {
  private let isGateway: Bool
  private let began: Timestamp
  /// Whether a person wants a version although a newer one has replaced it.
  public private(set) var bringsBack: Bool
  /// The token of the DICOM node behind a gateway. It is empty for other senders.
  public let node: [UInt8]
  /// The files that a gateway has asked this node for. They are the node's present versions.
  private let fetched: Set<FileID>

  public init(
    isGateway: Bool, began: Timestamp, bringsBack: Bool = false, node: [UInt8] = [],
    fetched: Set<FileID> = []
  ) {
    self.isGateway = isGateway
    self.began = began
    self.bringsBack = bringsBack
    self.node = isGateway ? node : []
    self.fetched = fetched
  }

  /// Returns the sender of one file, which brings its version back if a PACS takes back its own
  /// correction. The correction of a person or of another node stays, or each round would undo it.
  ///
  /// - Parameter tombstones: all those of the file's instance.
  public func sending(_ file: FileID, after tombstones: [InstanceTombstone]) -> Sender {
    var sender = self
    if fetched.contains(file), !node.isEmpty, tombstones.latest?.replacedBy == node {
      sender.bringsBack = true
    }
    return sender
  }

  /// Whether a removal at this time keeps the sender's files out. Only a person's later decision
  /// overrules it. A time in the future comes from a wrong clock, and stops no person.
  public func isBound(byRemovalAt time: Timestamp, now: Timestamp) -> Bool {
    isGateway || began < time && time <= now
  }

  /// Returns the tombstone that keeps an arriving copy out, or nil if there is none.
  ///
  /// - Parameters:
  ///   - tombstones: all those of the copy's instance.
  ///   - version: the version of the copy, or nil if it is no DICOM file.
  ///   - present: the version of the visible copy, or nil if the instance has none.
  public func obstacle(
    among tombstones: [InstanceTombstone], to file: FileID, of version: VersionDigest?,
    present: VersionDigest?, now: Timestamp
  ) -> InstanceTombstone? {
    let own = tombstones.filter { tombstone in
      tombstone.fileID == file.bytes
        || tombstone.version.map { version?.returns(to: $0, from: present) == true } == true
    }.latest
    if own?.departure == .replaced, !bringsBack { return own }
    // A removed instance stays out in every version.
    guard let removal = present == nil ? tombstones.lastRemoval : own,
      removal.departure == .removed,
      isBound(byRemovalAt: Timestamp(milliseconds: removal.atMilliseconds), now: now)
    else { return nil }
    return removal
  }
}

extension [InstanceTombstone] {
  /// For an instance without a visible copy: the tombstone of its last copy if a person has removed
  /// that, and otherwise nil.
  public var lastRemoval: InstanceTombstone? {
    filter { $0.departure != .replaced }.latest.flatMap { $0.departure == .removed ? $0 : nil }
  }

  fileprivate var latest: InstanceTombstone? {
    self.max {
      ($0.atMilliseconds, $0.departure.rawValue) < ($1.atMilliseconds, $1.departure.rawValue)
    }
  }
}

extension VersionDigest {
  /// Whether storing this version would bring a former one back. Only the most important part in
  /// which it differs from the present version counts, because archives add and strip the others.
  fileprivate func returns(to former: VersionDigest, from present: VersionDigest?) -> Bool {
    let isExact = !pixels.isEmpty && !former.pixels.isEmpty
    guard attributes == former.attributes, !isExact || pixels == former.pixels else { return false }
    guard let present, present.attributes == attributes else {
      return !isExact || rendering == former.rendering
    }
    if rendering != present.rendering { return rendering == former.rendering }
    if !supplements.isEmpty, supplements != present.supplements {
      return supplements == former.supplements
    }
    return privateAttributes != present.privateAttributes
      && privateAttributes == former.privateAttributes
  }
}
