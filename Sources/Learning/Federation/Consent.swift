import Base

/// What a site has accepted for a campaign of training: the file that defines the campaign (its
/// terms), and the other participants. The site's participant refuses a round that has other terms
/// or other participants.
public struct Consent: Equatable, Sendable {
  public var campaign: CampaignID
  public var termsDigest: [UInt8]
  public var mode: Order.Mode
  /// The smallest number of participants with whose training results the site lets its own be
  /// summed. The coordinator may demand more for a round, but not fewer.
  public var minimumParticipants: Int
  public var weightCap: Int
  /// The participants that the site has accepted: the public signing key of each one's daemon, by
  /// name.
  public var participants: [String: [UInt8]]

  public init(
    campaign: CampaignID, termsDigest: [UInt8], mode: Order.Mode, minimumParticipants: Int,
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

  /// Returns the bytes that a participant signs to accept a campaign. They contain `termsDigest`,
  /// the digest of the file that defines the campaign, and the names and public keys of the
  /// accepted `participants`.
  public static func text(termsDigest: [UInt8], participants: [String: [UInt8]]) -> [UInt8] {
    var text = labelled("consent", termsDigest)
    for (name, key) in participants.sorted(by: { Roster.precedes($0.key, $1.key) }) {
      text.append(sized: Array(name.utf8))
      text.append(sized: key)
    }
    return text
  }

  /// Returns the fingerprint of a participant's public signing key, for people to compare: the
  /// start of its SHA-256 in eight groups of four hexadecimal digits.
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
