import Base
import Federation

/// The made-up sites of a campaign of federated training, for simulations, measurements and tests.
/// Each site has a private key, and has consented to train with all the others.
package struct SumSites {
  package static let weightCap = 2000

  /// The name, private key and consent of each made-up site's participant, in the order of the
  /// sites' numbers.
  package var contexts: [SumParticipant.Context] = []
  package let aggregation: Round.Aggregation
  private let consent: Consent

  package init(
    count: Int, aggregation: Round.Aggregation, entropy: any Entropy,
    cryptography: any SumCryptography
  ) throws {
    self.aggregation = aggregation
    let secrets = (0..<count).map { _ in SecretBytes([1] + entropy.bytes(31)) }
    let names = (0..<count).map(Self.name)
    let keys = try secrets.map { try cryptography.nodeKey(of: $0) }
    consent = Consent(
      campaign: CampaignID(prefixOf: Array(0..<16)), termsDigest: Array(0..<32),
      mode: aggregation.mode,
      minimumParticipants: 3, weightCap: Self.weightCap,
      participants: Dictionary(uniqueKeysWithValues: zip(names, keys)))
    for (name, secret) in zip(names, secrets) {
      contexts.append(
        .init(
          name: name, nodeSecret: secret, consent: consent, entropy: entropy,
          cryptography: cryptography))
    }
  }

  /// Returns the name of the site with this number, such as "mo-07".
  package static func name(_ site: Int) -> String { site < 10 ? "mo-0\(site)" : "mo-\(site)" }

  /// Returns made-up figures of a round of training, such as the loss, for the site with this
  /// number. Each site gets another weight in the mean of the sites' results.
  package static func statistics(of site: Int) -> RoundStatistics {
    RoundStatistics(
      weight: 700 + 13 * site, steps: 93, loss: Double(site) - 4, clean: .init(queries: 10, sum: 9),
      attacked: .init(queries: 4, sum: 1), pictures: [300, 400])
  }

  /// Returns the coordinator's message that starts a round of training with all made-up sites.
  ///
  /// - Parameters:
  ///   - parameters: the number of the network's parameters.
  ///   - model: any byte that stands for the model to train. The message carries its SHA-256.
  package func order(round: Int = 1, parameters: Int, model: UInt8 = 0) throws -> Order {
    try Order(
      mode: consent.mode, minimumParticipants: 3, invited: contexts.count,
      campaign: consent.campaign,
      round: round, parameters: parameters, statistics: RoundStatistics.count(classes: 2),
      weightCap: Self.weightCap, normBound: 32, modelDigest: sha256([model]),
      termsDigest: consent.termsDigest)
  }

  /// Returns the coordinator's state at the start of a round of training.
  ///
  /// - Parameters:
  ///   - order: the coordinator's message that starts the round.
  ///   - sites: the numbers of the sites to invite, from 0, or nil for all.
  ///   - mayRollBack: whether an earlier model exists, to which the campaign can return if
  ///     participants object to the present one.
  package func round(
    _ order: Order, inviting sites: [Int]? = nil, mayRollBack: Bool = true
  ) throws -> Round {
    let names = sites?.map(Self.name)
    var round = try Round(
      order: order, invited: consent.participants.filter { names?.contains($0.key) ?? true },
      aggregation: aggregation, mayRollBack: mayRollBack)
    round.cryptography = contexts[0].cryptography
    return round
  }
}

extension [SumParticipant.Action] {
  /// The bytes of the message for the coordinator, if the last of these actions of a participant is
  /// `send` or `upload`; otherwise nil.
  package var message: [UInt8]? {
    switch last {
    case .send(let bytes), .upload(let bytes): bytes
    default: nil
    }
  }
}

/// A fast and insecure substitute, for simulations, for the signatures and the encryption with
/// which participants sum their training results.
///
/// One hash replaces each operation. A wrong key or an altered text is still detected, but the
/// "encrypted" text stays readable.
package struct ImitatedCryptography: SumCryptography {
  package init() {}

  package func nodeKey(of secret: SecretBytes) -> [UInt8] {
    secret.withBytes { padded($0, to: SumLength.nodeKey) }
  }

  package func sign(_ text: [UInt8], with secret: SecretBytes) -> [UInt8] {
    padded(sha256(nodeKey(of: secret) + text), to: SumLength.signature)
  }

  package func isValid(_ signature: [UInt8], for text: [UInt8], nodeKey: [UInt8]) -> Bool {
    signature == padded(sha256(nodeKey + text), to: SumLength.signature)
  }

  package func kemKey(seed: [UInt8]) -> [UInt8] { padded(seed, to: SumLength.kemKey) }

  package func seal(_ text: [UInt8], to kemKey: [UInt8], info: [UInt8]) -> [UInt8] {
    padded(sha256(Array(kemKey.prefix(SumLength.seed)) + info + text), to: SumLength.sealing) + text
  }

  package func open(_ sealed: [UInt8], seed: [UInt8], info: [UInt8]) -> [UInt8]? {
    let text = Array(sealed.dropFirst(SumLength.sealing))
    return sealed == seal(text, to: seed, info: info) ? text : nil
  }

  private func padded(_ bytes: [UInt8], to count: Int) -> [UInt8] {
    bytes + [UInt8](repeating: 0, count: count - bytes.count)
  }
}

/// Reproducible bytes for a simulation.
struct SimulatedEntropy: Entropy {
  let random: Locked<SplitMix64>

  func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    random.withLock { random in
      for index in buffer.indices { buffer[index] = UInt8(truncatingIfNeeded: random.next()) }
    }
  }
}
