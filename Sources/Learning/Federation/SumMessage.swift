import Base

/// A request of the coordinator, or a participant's answer of the same kind.
///
/// Daemons pass its bytes on without reading them.
public struct SumMessage: Sendable {
  package enum Kind: UInt8, Sendable {
    case join = 1
    case share, upload, agree, open
    /// Answers `upload` if a share message is bad.
    case refuse
  }

  /// The limit for all messages but uploads. It suffices for 64 participants.
  public static let maximumBytes = 320 << 10
  static let headerBytes = 37

  package let kind: Kind
  package let session: Int
  package let body: ArraySlice<UInt8>

  /// Reads a message that belongs to `order`.
  package init(_ bytes: [UInt8], order: Order) throws(FederationError) {
    var reader = Reader(bytes)
    guard let kind = Kind(rawValue: try reader.byte()) else {
      throw FederationError(.wrongStage, "the message has an unknown kind")
    }
    self.kind = kind
    let orderDigest = try reader.bytes(32)
    session = try reader.number()
    body = try reader.slice(reader.remaining)
    try require(orderDigest == order.digest, .otherOrder, "the message is for another order")
    try require(
      bytes.count <= Self.maximumBytes || kind == .upload && bytes.count == order.uploadBytes,
      .badLength, "the message has \(bytes.count) bytes")
    // Each further session has fewer participants.
    try require(
      (1...Order.maximumParticipants).contains(session), .staleSession,
      "there is no session \(session)")
  }

  package static func bytes(
    _ kind: Kind, order: Order, session: Int, body: [UInt8] = []
  ) -> [UInt8] {
    var bytes = [kind.rawValue] + order.digest
    bytes.append(bigEndian: UInt32(session))
    bytes += body
    return bytes
  }

  func requireBody(of count: Int) throws(FederationError) {
    try require(body.count == count, .badLength, "\(kind) has \(body.count) bytes, not \(count)")
  }
}
