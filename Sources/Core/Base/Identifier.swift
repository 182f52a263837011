/// An id of 16 bytes. Ids of different kinds have different types (docs/formats/ids.md).
public struct Identifier<Kind: IdentifierKind>: Hashable, Sendable, Comparable,
  CustomStringConvertible
{
  public static var byteCount: Int { 16 }

  private let high: UInt64
  private let low: UInt64

  /// Creates an id from its bytes. Returns nil unless there are exactly 16.
  public init?(_ bytes: [UInt8]) {
    guard bytes.count == Self.byteCount, let high = UInt64(bigEndian: bytes, at: 0),
      let low = UInt64(bigEndian: bytes, at: 8)
    else { return nil }
    self.high = high
    self.low = low
  }

  /// Parses an id. Returns nil unless the text is 32 hexadecimal digits.
  public init?(hex: String) {
    guard let bytes = [UInt8](hex: hex.withoutOuterBlanks) else { return nil }
    self.init(bytes)
  }

  /// Makes a new id from at least 16 random or hashed bytes. Replaces the first hexadecimal digit
  /// with the digit of the id's kind.
  public init(marking bytes: [UInt8]) {
    guard let high = UInt64(bigEndian: bytes, at: 0), let low = UInt64(bigEndian: bytes, at: 8)
    else { preconditionFailure("an id needs 16 bytes, not \(bytes.count)") }
    self.high = UInt64(Kind.digit) << 60 | high & (.max >> 4)
    self.low = low
  }

  public var bytes: [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.byteCount)
    bytes.append(bigEndian: high)
    bytes.append(bigEndian: low)
    return bytes
  }

  public var description: String { bytes.hex }

  /// The first 12 hexadecimal digits of this id, as tables and messages show it.
  public var shortID: String { String(description.prefix(IDPrefix.shownDigits)) }

  public static func < (left: Self, right: Self) -> Bool {
    (left.high, left.low) < (right.high, right.low)
  }
}

/// The kind of thing that an ``Identifier`` names, such as a study or a file.
public protocol IdentifierKind: Sendable {
  /// The first hexadecimal digit of all ids of this kind.
  static var digit: UInt8 { get }
}

/// The types that serve as the generic argument of ``Identifier``, so that the id of a study, for
/// example, cannot be used as that of a file.
public enum IdentifierKinds {
  /// The kind of a ``CommandID``.
  public enum Command: IdentifierKind { public static let digit: UInt8 = 0xA }
  /// The kind of an ``ObjectID``.
  public enum Object: IdentifierKind { public static let digit: UInt8 = 0xB }
  /// The kind of a ``PatientID``.
  public enum Patient: IdentifierKind { public static let digit: UInt8 = 0xC }
  /// The kind of a ``StudyID``.
  public enum Study: IdentifierKind { public static let digit: UInt8 = 0xD }
  /// The kind of a ``SeriesID``.
  public enum Series: IdentifierKind { public static let digit: UInt8 = 0xE }
  /// The kind of a ``FileID``.
  public enum File: IdentifierKind { public static let digit: UInt8 = 0xF }
}

/// The random id of a command: all changes that one action of a person or a gateway has made.
public typealias CommandID = Identifier<IdentifierKinds.Command>
/// The random id of an object: files that are encrypted and split together.
public typealias ObjectID = Identifier<IdentifierKinds.Object>
/// The archive's id of a patient, which is not the DICOM attribute Patient ID.
public typealias PatientID = Identifier<IdentifierKinds.Patient>
/// The archive's id of a study.
public typealias StudyID = Identifier<IdentifierKinds.Study>
/// The archive's id of a series.
public typealias SeriesID = Identifier<IdentifierKinds.Series>
/// The id of a file. The same bytes at the same site have the same id, so that an upload can be
/// repeated safely.
public typealias FileID = Identifier<IdentifierKinds.File>

/// The first hexadecimal digits of an id of any kind, as people type them.
public struct IDPrefix: Sendable {
  /// The number of hexadecimal digits of an id that tables show, and the shortest prefix that is
  /// accepted. With so many digits, a mistyped id hardly ever names something else.
  public static let shownDigits = 12

  public let digits: String
  /// The lowest id that begins with the prefix.
  public let first: [UInt8]
  /// The highest id that begins with the prefix.
  public let last: [UInt8]

  /// Parses the prefix of an id. Returns nil unless the text has 12 to 32 hexadecimal digits.
  public init?(_ typed: String) {
    let digits = typed.withoutOuterBlanks
    let missing = 2 * FileID.byteCount - digits.utf8.count
    guard missing >= 0, digits.utf8.count >= Self.shownDigits,
      let first = [UInt8](hex: digits + String(repeating: "0", count: missing)),
      let last = [UInt8](hex: digits + String(repeating: "f", count: missing))
    else { return nil }
    self.digits = digits.lowercased()
    self.first = first
    self.last = last
  }

  /// The complete id if the prefix has all 32 digits, or else nil.
  public var whole: [UInt8]? { first == last ? first : nil }

  public func matches(_ id: [UInt8]) -> Bool { id.hex.hasPrefix(digits) }
}

extension [UInt8] {
  /// The first 12 hexadecimal digits of this id, as tables show it.
  public var shortID: String { String(hex.prefix(IDPrefix.shownDigits)) }
}
