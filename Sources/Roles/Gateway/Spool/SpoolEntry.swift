import Base

/// An object, a query, a request for storage commitment or an HL7 message in the spool.
struct SpoolEntry: Sendable, Hashable {
  enum Kind: String {
    case object
    /// A key object note. It may reject earlier objects, so these must be stored first.
    case note
    case query
    case request
    case message
  }

  /// A rising number, which is about the time of arrival in milliseconds since 1970. No two objects
  /// or queries have the same.
  let number: UInt64
  let kind: Kind
  /// The calling title, or the name of an HL7 sender.
  let title: String
  /// The hash of the instance UID, from ``key(_:)``; for a request or a message a random value.
  let instance: String
  var sizeBytes: UInt64 = 0
  var refusal: String?
  /// The Series Instance UID, which the file's name does not have. Objects of one series share a
  /// stream.
  var series: String?
  /// Whether the entry cannot be read until an owner has opened its key.
  var isLocked = false
  /// Whether a comparison has asked for the object. A restart forgets that, and the owner then
  /// treats it as a forwarded one.
  var isFetched = false

  /// What stands for the refusal of a locked entry.
  static let lockedRefusal = "the reason is encrypted until the owner's daemon answers"
  /// The refusal of a record that has lost its name, and so its place among later corrections.
  static let namelessRefusal =
    "its record is damaged; if no later copy was sent, retry it by its number"

  var isNameless: Bool { instance == "\(number)" }
  var age: Duration { Runtime.clock.wallTime().duration(since: Timestamp(milliseconds: number)) }

  /// Returns the hash that stands for an instance UID, because file names appear in the log.
  static func key(_ instanceUID: String) -> String {
    Array(sha256(Array(instanceUID.utf8)).prefix(16)).hex
  }

  /// The name of the entry's files, without their endings.
  var name: String { "\(number)_\(Array(title.utf8).hex)_\(instance)_\(kind.rawValue)" }
}

extension SpoolEntry {
  init(nameless number: UInt64) {
    self.init(number: number, kind: .object, title: "?", instance: "\(number)")
  }

  init?(name: some StringProtocol) {
    let parts = name.split(separator: "_").map { String($0) }
    guard parts.count == 4, let number = UInt64(parts[0]), number < 1 << 62,
      let title = [UInt8](hex: parts[1]), let kind = Kind(rawValue: parts[3])
    else { return nil }
    self.init(
      number: number, kind: kind, title: String(decoding: title, as: UTF8.self),
      instance: parts[2])
  }
}
