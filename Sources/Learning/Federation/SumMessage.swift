import Base

/// A message of the protocol that sums the participants' parameter changes after a round of
/// training: a request of the coordinator, or a participant's answer to it.
///
/// Daemons pass its bytes on without reading them.
public struct SumMessage: Sendable {
  /// The step to which a message belongs, in the protocol that sums the participants' parameter
  /// changes (docs/design/federation.md, section 3.5).
  package enum Kind: UInt8, Sendable {
    case join = 1
    case share, upload, agree, open
    /// A participant declines the coordinator's request to upload its training result. Participants
    /// send each other parts (shares) of the secrets that mask their results, and one that it has
    /// received is invalid.
    case refuse
  }

  /// The size limit for the messages that sum a round's training results, except for the uploads of
  /// the results themselves. It suffices for 64 participants.
  public static let maximumBytes = 320 << 10
  static let headerBytes = 37

  package let kind: Kind
  package let session: Int
  package let body: ArraySlice<UInt8>

  /// Decodes a message of the secure sum. Throws if it is malformed, or does not belong to the
  /// round that the coordinator has started with `order`.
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

  /// Encodes a message of the protocol that sums a round's training results: its kind, the digest
  /// of the `order` that has started the round, the number of the attempt (`session`), and the
  /// body.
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
