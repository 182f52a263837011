/// An id or a token of a fixed length whose bytes do not show its kind, unlike those of an
/// ``Identifier``. Values of different kinds have different types.
public struct OpaqueID<Kind: OpaqueIDKind>: Hashable, Sendable, CustomStringConvertible {
  public let bytes: [UInt8]

  /// Creates an id from its bytes. Returns nil unless they have the length of the id's kind.
  public init?(_ bytes: [UInt8]) {
    guard bytes.count == Kind.byteCount else { return nil }
    self.bytes = bytes
  }

  /// Parses an id. Returns nil unless the text has two hexadecimal digits for each of its bytes.
  public init?(hex: String) {
    guard let bytes = [UInt8](hex: hex.withoutOuterBlanks) else { return nil }
    self.init(bytes)
  }

  /// Makes an id from the first `Kind.byteCount` of `bytes`. The caller must supply at least so
  /// many.
  public init(prefixOf bytes: [UInt8]) {
    precondition(
      bytes.count >= Kind.byteCount, "an id needs \(Kind.byteCount) bytes, not \(bytes.count)")
    self.bytes = Array(bytes.prefix(Kind.byteCount))
  }

  /// The bytes of the id as hexadecimal digits.
  public var description: String { bytes.hex }
}

/// The kind of thing that an ``OpaqueID`` names, such as a campaign of training.
public protocol OpaqueIDKind: Sendable {
  /// The length of all ids of this kind.
  static var byteCount: Int { get }
}

/// The types that serve as the generic argument of ``OpaqueID``. Each stands for one kind of id or
/// token, and sets its length.
public enum OpaqueIDKinds {
  /// The kind of a ``CampaignID``.
  public enum Campaign: OpaqueIDKind { public static let byteCount = 16 }
  /// The kind of a ``QueryID``.
  public enum Query: OpaqueIDKind { public static let byteCount = 8 }
  /// The kind of a ``ConsentToken``.
  public enum Consent: OpaqueIDKind { public static let byteCount = 16 }
  /// The kind of an ``InstanceToken``.
  public enum Instance: OpaqueIDKind { public static let byteCount = 16 }
  /// The kind of a ``ListID``.
  public enum List: OpaqueIDKind { public static let byteCount = 16 }
  /// The kind of a ``DecisionID``.
  public enum Decision: OpaqueIDKind { public static let byteCount = 4 }
}

/// The random id of a campaign of federated training.
public typealias CampaignID = OpaqueID<OpaqueIDKinds.Campaign>
/// The id of a file with which a person has searched for similar pictures. The user's daemon keeps
/// the file under this id, so that a link can repeat the search.
public typealias QueryID = OpaqueID<OpaqueIDKinds.Query>
/// The id of the row that records a patient's consent or objection. It is a keyed hash of the DICOM
/// Patient ID, or of the study's id if the study has no Patient ID.
public typealias ConsentToken = OpaqueID<OpaqueIDKinds.Consent>
/// A keyed hash of a SOP Instance UID, by which masters find a file without learning the UID.
public typealias InstanceToken = OpaqueID<OpaqueIDKinds.Instance>
/// The random id of a saved list of cases.
public typealias ListID = OpaqueID<OpaqueIDKinds.List>
/// The random id of a decision: a change that several officers must sign.
public typealias DecisionID = OpaqueID<OpaqueIDKinds.Decision>
