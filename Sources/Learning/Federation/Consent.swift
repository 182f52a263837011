import Base

/// What a site has accepted. Its participant refuses orders and rosters that differ.
public struct Consent: Equatable, Sendable {
  public var campaign: [UInt8]
  public var termsDigest: [UInt8]
  public var mode: Order.Mode
  /// An order may ask for more participants, but not for fewer.
  public var minimumParticipants: Int
  public var weightCap: Int
  /// Node keys by name.
  public var participants: [String: [UInt8]]

  public init(
    campaign: [UInt8], termsDigest: [UInt8], mode: Order.Mode, minimumParticipants: Int,
    weightCap: Int,
    participants: [String: [UInt8]]
  ) {
    self.campaign = campaign
    self.termsDigest = termsDigest
    self.mode = mode
    self.minimumParticipants = minimumParticipants
    self.weightCap = weightCap
    self.participants = participants
  }

  /// Returns the text that a participant signs to consent.
  public static func text(termsDigest: [UInt8], participants: [String: [UInt8]]) -> [UInt8] {
    var text = labelled("consent", termsDigest)
    for (name, key) in participants.sorted(by: { Roster.precedes($0.key, $1.key) }) {
      text.append(sized: Array(name.utf8))
      text.append(sized: key)
    }
    return text
  }

  /// Returns eight groups of four hexadecimal digits, for people to compare.
  public static func fingerprint(of nodeKey: [UInt8]) -> String {
    let digest = sha256(nodeKey)
    return (0..<8).map { digest.part($0, of: 2).hex }.joined(separator: " ")
  }

  func check(_ order: Order) throws(FederationError) {
    try require(
      order.campaign == campaign && order.termsDigest == termsDigest && order.mode == mode
        && order.minimumParticipants >= minimumParticipants && order.weightCap == weightCap,
      .otherOrder, "the order differs from the accepted terms")
  }
}
