import Base
import Federation
import Terminal

/// What the coordinator sees in a session of the secure sum, with real cryptography.
struct ObservedSum {
  let mean: [Float]
  /// The first participant's upload, read as if it had no mask.
  let masked: [Float]

  init(of updates: [[Float]]) throws {
    // As in a campaign, the bound is derived from the norms. It is so large that no update is
    // clipped.
    let bound = updates.reduce(Order.normBounds.lowerBound) { max($0, 2 * $1.norm) }
    let order = try Order(
      mode: .secure, minimumParticipants: updates.count, invited: updates.count,
      campaign: CampaignID(prefixOf: Array(0..<16)),
      round: 1, parameters: updates[0].count, statistics: RoundStatistics.count(classes: 0),
      weightCap: 1,
      normBound: bound, modelDigest: sha256([]), termsDigest: sha256([]))
    let contexts = try Self.contexts(for: order)
    let statistics: [UInt32] = [1] + repeatElement(0, count: order.statistics - 1)
    var participants = try zip(updates, contexts).map { update, context in
      var participant = SumParticipant()
      _ = try participant.step(.order(order), context)
      _ = try participant.step(.trained(update: update, statistics: statistics), context)
      return participant
    }
    var round = try Round(
      order: order, invited: contexts[0].consent.participants, aggregation: .secure,
      mayRollBack: false)
    var upload: [UInt8] = []
    while let name = round.awaited.first, let site = Int(name),
      let request = round.request(for: name)
    {
      let action = try participants[site].step(.request(request), contexts[site]).last
      if site == 0, case .upload(let bytes) = action { upload = bytes }
      switch action {
      case .send(let bytes), .upload(let bytes): _ = try round.step(.message(from: name, bytes))
      default: _ = try round.step(.withdrew(name))
      }
    }
    guard case .done(let aggregate) = round.outcome else {
      throw CommandFailure(.internalError, "the secure sum ended in the phase \(round.phase)")
    }
    mean = aggregate.mean
    masked = try SumMessage(upload, order: order).body.withUnsafeBytes { words in
      (0..<order.parameters).map {
        Float(words.loadUnaligned(fromByteOffset: 4 * $0, as: Int32.self))
      }
    }
  }

  /// Returns the contexts of the order's participants, with new keys. The name of a participant is
  /// its index.
  private static func contexts(for order: Order) throws -> [SumParticipant.Context] {
    let entropy = SystemEntropy()
    let secrets = (0..<order.minimumParticipants).map {
      ("\($0)", SecretBytes([1] + entropy.bytes(31)))
    }
    let consent = Consent(
      campaign: order.campaign, termsDigest: order.termsDigest, mode: order.mode,
      minimumParticipants: order.minimumParticipants, weightCap: order.weightCap,
      participants: try Dictionary(uniqueKeysWithValues: secrets).mapValues {
        try StandardCryptography().nodeKey(of: $0)
      })
    return secrets.map { .init(name: $0, nodeSecret: $1, consent: consent, entropy: entropy) }
  }
}
