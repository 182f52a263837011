import Base
import Shadows
import Terminal

/// The experiment for theorem 3 of the paper: attackers who do not know (r, s) take shadows from
/// slaves and join them.
struct ThresholdAttacks {
  enum Strategy: Equatable {
    /// Guesses r and takes that many shadows or slaves. It wins only with the right r, as the
    /// theorem demands.
    case guessing(knowsHolders: Bool)
    /// Takes the shadows of this many random slaves, and tries each r.
    case slaves(Int)
    /// Gets r - `missing` random shadows.
    case control(missing: Int)
  }

  struct Attacker {
    let strategy: Strategy
    /// Successes against the paper's scheme with its remainder.
    var published = Frequency()
    /// Successes against the shadows that this system stores.
    var stored = Frequency()
  }

  private static let slaveCount = SharedSecret.policy.liveSlaveCount
  private static let sharings = SharedSecret.policy.allowed
  private static let strategies: [Strategy] = [
    .guessing(knowsHolders: false), .guessing(knowsHolders: true), .slaves(2), .slaves(3),
    .slaves(5), .slaves(8), .control(missing: 1), .control(missing: 0),
  ]

  static let equation11 = mean {
    1 / (Double(sharings.count) * Probability.ways($0.threshold, of: $0.shadowCount))
  }
  static let equation12 = 1 / (Double(sharings.count) * Probability.ways(2, of: slaveCount))

  var attackers = strategies.map { Attacker(strategy: $0) }

  init(count: Int, seed: UInt64) throws {
    var random = SplitMix64(seed: seed)
    for _ in 0..<count {
      if Interruption.happened { throw CancellationError() }
      let secret = SharedSecret.encryptedPicture(grey: 0)
      let shared = try SharedSecret(secret, using: &random)
      for index in attackers.indices {
        let stolen = Self.steal(from: shared, attackers[index].strategy, using: &random)
        let block = shared.remainder + .projection(onto: stolen.map(\.vector))
        attackers[index].published.record(block == FieldBlock(in: secret))
        attackers[index].stored.record(SharedSecret.join(stolen) == secret)
      }
    }
  }

  private static func steal(
    from shared: SharedSecret, _ strategy: Strategy, using random: inout SplitMix64
  ) -> [Share] {
    let threshold = shared.sharing.threshold
    let holders = shared.shadows.count
    func take(_ count: Int, among slaves: Int) -> [Share] {
      (0..<slaves).shuffled(using: &random).prefix(count).filter { $0 < holders }
        .map { shared.shadows[$0] }
    }
    switch strategy {
    case .guessing(let knowsHolders):
      let guess = Int.random(in: 1..<slaveCount, using: &random)
      return guess == threshold ? take(guess, among: knowsHolders ? holders : slaveCount) : []
    case .slaves(let count): return take(count, among: slaveCount)
    case .control(let missing): return take(threshold - missing, among: holders)
    }
  }

  /// Returns the exact probability that a strategy succeeds, if any r shadows are enough.
  static func expected(_ strategy: Strategy) -> Double {
    func chance(_ count: Int, _ sharing: Sharing) -> Double {
      let enough = (sharing.threshold...sharing.shadowCount).map { held in
        Probability.ways(held, of: sharing.shadowCount)
          * Probability.ways(count - held, of: slaveCount - sharing.shadowCount)
      }
      return enough.reduce(0, +) / Probability.ways(count, of: slaveCount)
    }
    switch strategy {
    case .guessing(let knowsHolders):
      return mean { knowsHolders ? 1 : chance($0.threshold, $0) } / Double(slaveCount - 1)
    case .slaves(let count): return mean { chance(count, $0) }
    case .control(let missing): return missing == 0 ? 1 : 0
    }
  }

  private static func mean(_ value: (Sharing) -> Double) -> Double {
    sharings.map(value).reduce(0, +) / Double(sharings.count)
  }
}

extension ThresholdAttacks {
  func finding() throws -> Finding {
    let blind = attackers[0].published
    let informed = attackers[1].published
    guard let control = attackers.last, min(control.published.rate, control.stored.rate) > 0.9
    else { throw CommandFailure(.internalError, "theorem 3: the attack fails even with r shadows") }
    let refuted = [Self.equation11, Self.equation12].count(where: informed.exceeds)
    var figures: JSONObject = [
      "equation_11": .number(Self.equation11), "equation_12": .number(Self.equation12),
    ]
    figures["attackers"] = .array(attackers.map(\.json))
    return Finding(
      theorem: 3, title: "whether a random (r, s) stops an attacker",
      claim: "An attacker who does not know the distribution of (r, s) guesses r and selects r "
        + "valid shadows with negligible probability (Eq. 11 and 12).",
      verdict: refuted == 2 ? .doesNotHold : refuted == 1 ? .holdsInPart : .holds,
      reason: """
        an attacker who guesses r and takes any r shadows succeeds for \(informed.percent) of the \
        images (\(blind.percent) without knowing their slaves), while Eq. 11 gives \
        \(Units.fixed(100 * Self.equation11, digits: 2)) % and Eq. 12 at most \
        \(Units.fixed(100 * Self.equation12, digits: 2)) %
        """,
      method: [
        """
        \(blind.trials) encrypted images are split with one of the \(Self.sharings.count) pairs \
        (r, s) that masters choose from for \(Self.slaveCount) slaves. The equations use the same \
        pairs; Eq. 11 is their mean. Attackers know which shadows belong together, but neither r \
        nor s. Against the paper's scheme they have the remainder and must rebuild one block. \
        Against this system they have the headers, which only masters store, and must rebuild \
        every byte. The result is still encrypted. Theorem 2 shows what attackers learn without \
        the remainder.
        """,
        """
        The equations count one set of r shadows as valid; "expected" counts every set. A blind \
        guess of r among n slaves is right once in n - 1 times, whatever the distribution. An \
        attacker need not guess at all, because trying each r is cheap.
        """,
      ],
      tables: [
        Finding.Results(
          caption: "Share of the encrypted images that an attacker rebuilds.",
          header: [
            "attacker", "paper, Eq. 11", "paper, Eq. 12", "expected", "with plain Rd",
            "this system",
          ], rows: attackers.map(\.row))
      ], figures: figures)
  }
}

extension ThresholdAttacks.Attacker {
  private var name: String {
    switch strategy {
    case .guessing(let knowsHolders): "guesses r, takes r \(knowsHolders ? "shadows" : "slaves")"
    case .slaves(let count): "takes \(count) slaves, tries each r"
    case .control(let missing): "control: any r \(missing > 0 ? "- \(missing) " : "")shadows"
    }
  }

  fileprivate var row: [String] {
    func cell(_ value: Double) -> String { Units.fixed(value, digits: 4) }
    var claimed = ["-", "-"]
    if case .guessing = strategy {
      claimed = [ThresholdAttacks.equation11, ThresholdAttacks.equation12].map(cell)
    }
    return [name] + claimed
      + [ThresholdAttacks.expected(strategy), published.rate, stored.rate].map(cell)
  }

  fileprivate var json: JSONValue {
    .object([
      "attacker": .string(name), "expected": .number(ThresholdAttacks.expected(strategy)),
      "published": published.json, "stored": stored.json,
    ])
  }
}
