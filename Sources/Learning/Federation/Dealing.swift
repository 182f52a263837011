import Base
import Shadows

/// What one participant, the dealer, sends in the step `share`.
struct Dealing: Sendable {
  /// The part for one participant, which the coordinator forwards.
  struct Delivery: Sendable {
    /// A digest of each of the recipient's shares. The recipient checks them before it uploads, so
    /// a share that it later gives with another digest is its own fault.
    let digests: [UInt8]
    /// The share message: the sealed text and a signature. Empty for the dealer itself.
    let message: [UInt8]
  }

  /// The commitments to the dealer's seeds, 32 bytes each.
  let commitments: [UInt8]
  /// A delivery for each participant, in the order of the roster.
  let deliveries: [Delivery]

  var bytes: [UInt8] { deliveries.reduce(into: commitments) { $0 += $1.bytes } }
}

extension Dealing {
  init(_ reader: inout Reader, dealer: Int, roster: Roster) throws(FederationError) {
    commitments = try reader.bytes(32 * (roster.count - dealer + 1))
    var deliveries: [Delivery] = []
    for recipient in roster.numbers {
      deliveries.append(try Delivery(&reader, Route(roster, from: dealer, to: recipient)))
    }
    self.deliveries = deliveries
  }

  /// Draws the dealer's seeds and shares them. Also returns the seeds and the dealer's own shares.
  static func deal(
    as dealer: Int, roster: Roster, _ context: SumParticipant.Context
  ) throws(FederationError) -> (dealing: Dealing, seeds: WipedBytes, shares: WipedBytes) {
    let pairs = roster.pairs(of: dealer)
    let seeds = pairs.map { _ in WipedBytes(context.entropy.bytes(SumLength.seed)) }
    let shares = seeds.map { seed in
      KeySharing.split(
        seed.bytes, threshold: roster.threshold, shadowCount: roster.count, entropy: context.entropy
      ).map { WipedBytes($0) }
    }
    var deliveries: [Delivery] = []
    for recipient in roster.numbers {
      let route = Route(roster, from: dealer, to: recipient)
      let parts = shares.map { $0[recipient - 1] }
      var message: [UInt8] = []
      if recipient != dealer {
        let text = WipedBytes.joined((route.hasSeed ? [seeds[recipient - dealer]] : []) + parts)
        defer { extendLifetime(text) }
        message = try context.cryptography.seal(
          text.bytes, to: roster[recipient].kemKey, info: route.info)
        message += try context.sign(route.info + sha256(message))
      }
      deliveries.append(Delivery(digests: route.digests(of: parts), message: message))
    }
    let commitments = zip(pairs, seeds).flatMap { roster.commitment(to: $1, of: $0) }
    return (
      Dealing(commitments: commitments, deliveries: deliveries), .joined(seeds),
      .joined(shares.map { $0[dealer - 1] })
    )
  }

  /// The dealer and the recipient of a delivery.
  struct Route {
    let roster: Roster
    let dealer: Int
    let recipient: Int

    init(_ roster: Roster, from dealer: Int, to recipient: Int) {
      self.roster = roster
      self.dealer = dealer
      self.recipient = recipient
    }

    /// Whether the sealed text begins with the seed of the two participants.
    var hasSeed: Bool { dealer < recipient }
    var shareCount: Int { roster.count - dealer + 1 }
    var secretCount: Int { shareCount + (hasSeed ? 1 : 0) }
    var info: [UInt8] { labelled("shares", roster.digest, [UInt8(dealer), UInt8(recipient)]) }

    func digests(of shares: [WipedBytes]) -> [UInt8] {
      zip(roster.pairs(of: dealer), shares).flatMap {
        roster.digest(ofShare: $1, of: $0, holder: recipient)
      }
    }
  }
}

extension Dealing.Delivery {
  init(_ reader: inout Reader, _ route: Dealing.Route) throws(FederationError) {
    digests = try reader.bytes(SumLength.shareDigest * route.shareCount)
    let length = SumLength.sealing + SumLength.seed * route.secretCount + SumLength.signature
    message = try reader.bytes(route.dealer == route.recipient ? 0 : length)
  }

  var bytes: [UInt8] { digests + message }
  private var sealed: [UInt8] { message.dropLast(SumLength.signature) }

  func checkSignature(
    _ route: Dealing.Route, _ cryptography: any SumCryptography
  ) throws(FederationError) {
    let dealer = route.roster[route.dealer]
    try require(
      cryptography.isValid(
        message.suffix(SumLength.signature), for: route.info + sha256(sealed),
        nodeKey: dealer.nodeKey),
      .badSignature, "\(dealer.name) has not signed this share message for this roster")
  }

  /// Decrypts the seed and the shares. Returns nil if the text does not open, or if its shares have
  /// other digests.
  func open(
    _ route: Dealing.Route, kemSeed: WipedBytes, _ cryptography: any SumCryptography
  ) -> (seed: WipedBytes?, shares: [WipedBytes])? {
    let opened = cryptography.open(sealed, seed: kemSeed.bytes, info: route.info)
      .map { WipedBytes($0) }
    guard let text = opened else { return nil }
    var shares = (0..<route.secretCount).map { text[$0] }
    let seed = route.hasSeed ? shares.removeFirst() : nil
    return constantTimeEqual(route.digests(of: shares), digests) ? (seed, shares) : nil
  }
}

extension Roster {
  func commitment(to seed: WipedBytes, of pair: Pair) -> [UInt8] {
    hash("seed", [pair.dealer, pair.partner], seed)
  }

  func digest(ofShare share: WipedBytes, of pair: Pair, holder: Int) -> [UInt8] {
    hash("part", [pair.dealer, pair.partner, holder], share).part(0, of: SumLength.shareDigest)
  }

  private func hash(_ label: String, _ participants: [Int], _ secret: WipedBytes) -> [UInt8] {
    var text = labelled(label, digest, participants.map { UInt8($0) }, secret.bytes)
    defer { zero(&text) }
    return sha256(text)
  }
}
