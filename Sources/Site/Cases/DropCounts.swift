import Base
import Messages
import SiteMessages

/// The numbers of files that the archive has left out on purpose, by reason.
public struct DropCounts: Sendable, CustomStringConvertible {
  private var counts: [String: UInt64] = [:]

  public init(_ counts: [DroppedCount] = []) {
    for count in counts { self.counts[count.reasonName, default: 0] += count.objects }
  }

  /// Counts the file of an answer if it was dropped for a reason that has a name.
  public mutating func add(_ reply: StoreReply) {
    if !reply.droppedReason.isEmpty { counts[reply.droppedReason, default: 0] += 1 }
  }

  public var isEmpty: Bool { counts.isEmpty }

  public func has(_ reason: Reason) -> Bool { counts[reason.rawValue] != nil }

  /// A text such as "2 erased, 1 replaced by a newer version".
  public var description: String {
    counts.sorted { $0.key < $1.key }.map { name, count in
      "\(count) \(Reason(rawValue: name)?.dropWords ?? "for other reasons")"
    }.joined(separator: ", ")
  }

  /// An object with a number for the name of each reason that has occurred.
  public var json: JSONValue {
    var object: JSONObject = [:]
    for (name, count) in counts.sorted(by: { $0.key < $1.key }) { object[name] = JSONValue(count) }
    return .object(object)
  }
}

extension Reason {
  /// The reasons for which an owner drops a file, so that its sender does not try again.
  public static let ofDrops: [Reason] = [
    .instanceErased, .instanceRejected, .instanceRemoved, .instanceReplaced, .ownAnswer,
    .stillKept,
  ]

  fileprivate var dropWords: String? {
    switch self {
    case .instanceErased: "erased"
    case .instanceRejected: "rejected by a note"
    case .instanceRemoved: "removed"
    case .instanceReplaced: "replaced by a newer version"
    case .ownAnswer: "made by SFMedIR"
    case .stillKept: "against a rule of retention"
    default: nil
    }
  }
}

extension StoreReply {
  /// Whether an erasure, a removal or a correction has kept the file out. Its sender meant to store
  /// it, so the upload is not complete.
  public var isOverruled: Bool {
    [.instanceErased, .instanceRemoved, .instanceReplaced].contains(Reason(rawValue: droppedReason))
  }
}
