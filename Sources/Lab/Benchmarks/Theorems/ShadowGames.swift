import Base
import Shadows
import Terminal

/// The experiment for theorem 2 of the paper: attackers with a few shadows say which of two secrets
/// was split, and try to rebuild it.
struct ShadowGames {
  enum Scheme: String, CaseIterable {
    case vectors = "paper's, no Rd"
    case withRemainder = "paper's, with Rd"
    case stored = "this system's"
  }

  enum Stolen: String, CaseIterable {
    case one = "1"
    case tooFew = "r - 1"
    case enough = "r"
  }

  struct Attacker {
    let scheme: Scheme
    let stolen: Stolen
    var wins = Frequency()
    var differences = Frequency()
    var words = Frequency()
    /// How often a word of the other rows is rebuilt, if the attacker knows the first row of the
    /// block.
    var wordsWithKnownRow = Frequency()

    var isControl: Bool { stolen == .enough && scheme != .vectors }
    /// Whether the attacker's results differ from chance.
    var learns: Bool {
      !wins.agrees(with: 0.5)
        || [differences, words].contains { $0.exceeds(1 / Double(FieldBlock.prime)) }
    }
  }

  var attackers = Scheme.allCases.flatMap { scheme in
    Stolen.allCases.map { Attacker(scheme: scheme, stolen: $0) }
  }
  /// The control for the attack on one stored shadow: the same attack without the mask.
  var unmasked = Attacker(scheme: .stored, stolen: .one)
  /// How often an attacker with all shadows and no key tells a black picture from a white one.
  private(set) var pictureWins = (encrypted: Frequency(), plain: Frequency())

  init(count: Int, seed: UInt64) throws {
    var random = SplitMix64(seed: seed)
    let greys: [UInt8] = [0, 255]
    for game in 0..<count {
      if Interruption.happened { throw CancellationError() }
      let secrets = greys.map(SharedSecret.encryptedPicture)
      let candidates = secrets.map(FieldBlock.init(in:))
      let chosen = Int.random(in: 0...1, using: &random)
      let shared = try SharedSecret(secrets[chosen], using: &random)
      for index in attackers.indices {
        attackers[index].play(shared, candidates, chosen: chosen, using: &random)
      }
      // Removing the mask costs as much as a whole game.
      if game.isMultiple(of: 50) {
        unmasked.play(shared.unmasked(), candidates, chosen: chosen, using: &random)
      }
      let plain = [UInt8](repeating: greys[chosen], count: SharedSecret.pictureBytes)
      pictureWins.encrypted.record(Self.looksWhite(shared) == (chosen == 1))
      pictureWins.plain.record(
        Self.looksWhite(try SharedSecret(plain, using: &random)) == (chosen == 1))
    }
  }

  /// Whether most bits of the joined block are 1.
  private static func looksWhite(_ shared: SharedSecret) -> Bool? {
    SharedSecret.join(shared.shadows).map { secret in
      FieldBlock(in: secret).words.reduce(0) { $0 + $1.nonzeroBitCount } > 8 * FieldBlock.wordCount
    }
  }
}

extension ShadowGames.Attacker {
  fileprivate mutating func play(
    _ shared: SharedSecret, _ candidates: [FieldBlock], chosen: Int, using random: inout SplitMix64
  ) {
    let count = stolen == .one ? 1 : shared.sharing.threshold - (stolen == .tooFew ? 1 : 0)
    let shadows = Array(shared.shadows.prefix(count))
    let vectors = shadows.map(\.vector)
    let projection = FieldBlock.projection(onto: vectors)
    let remainder =
      switch scheme {
      case .vectors: FieldBlock()
      case .withRemainder: shared.remainder
      case .stored:
        SharedSecret.join(shadows).map { FieldBlock(in: $0) - projection }
          ?? FieldBlock(in: shadows[0].shard)
      }
    // For the right candidate S, S - Rd is the projection, which changes no shadow.
    let fitting = candidates.firstIndex { ($0 - remainder).applied(to: vectors[0]) == vectors[0] }
    wins.record((fitting ?? Int.random(in: 0...1, using: &random)) == chosen)

    let secret = candidates[chosen]
    let estimate = remainder + projection
    for (left, right) in zip(secret.words, estimate.words) { words.record(left == right) }
    for (left, right) in zip(secret.differences, estimate.differences) {
      differences.record(left == right)
    }
    // A row of the projection is in the span of the shadows, so it replaces one of them.
    let informed = remainder + .projection(onto: vectors + [(secret - remainder).firstRow])
    for (left, right) in zip(secret.words, informed.words).dropFirst(FieldBlock.order) {
      wordsWithKnownRow.record(left == right)
    }
  }
}

extension ShadowGames {
  /// The advantage that Eq. 9 of the paper allows for r = 2, which is its largest value.
  private static let claimedAdvantage = Probability.text(
    1 / Double(FieldBlock.prime * FieldBlock.prime))

  /// Returns the finding about theorem 2, or throws if a control has failed. The verdict is never
  /// "Holds", because games cannot confirm Eq. 9.
  func finding() throws -> Finding {
    let controls = attackers.filter(\.isControl).flatMap { [$0.wins, $0.words] }
    guard (controls + [pictureWins.plain]).allSatisfy({ $0.rate > 0.9 }) else {
      throw CommandFailure(.internalError, "theorem 2: the attack fails even with r shadows")
    }
    guard min(unmasked.wins.rate, unmasked.differences.rate) > 0.9 else {
      throw CommandFailure(.internalError, "theorem 2: the attack fails even without the mask")
    }
    let single = Dictionary(
      uniqueKeysWithValues: attackers.filter { $0.stolen == .one }.map { ($0.scheme, $0) })
    let alone = single[.vectors]!
    let informed = single[.withRemainder]!
    let storedLeaks = attackers.contains { $0.scheme == .stored && !$0.isControl && $0.learns }
    let scope =
      switch (alone.learns, informed.learns) {
      case (true, _): "it is refuted even if the remainder is secret"
      case (false, true): "it is refuted unless the remainder is secret"
      case (false, false): "it is not refuted"
      }
    return Finding(
      theorem: 2, title: "what fewer than r shadows reveal",
      claim: "With one shadow, the advantage in rebuilding an encrypted image or in distinguishing "
        + "two is at most 1 / p^r (Eq. 9).",
      verdict: alone.learns ? .doesNotHold : .holdsInPart,
      reason: """
        \(scope); an attacker with one shadow picks the right one of two encrypted images in \
        \(alone.wins.percent) of the games without the remainder and in \
        \(informed.wins.percent) with it; fewer than r of this system's shadows give the same \
        attacker \(storedLeaks ? "an advantage" : "no measurable advantage"); games cannot \
        confirm a bound as small as Eq. 9
        """,
      method: method, tables: [shadowResults, pictureResults], figures: figures)
  }

  private var method: [String] {
    let games = pictureWins.plain
    return [
      """
      In each of \(games.trials) games, one of two known encrypted images is split with a random \
      (r, s) and p = \(FieldBlock.prime). The attacker tests (S - Rd) v = v on one block S of each \
      image, and tosses a coin if neither fits. The paper does not say who stores the remainder \
      Rd. This system masks it and puts a part into each shadow; the attacker gets the part for \
      that block. The rows with r shadows and a remainder are controls. In another control, the \
      mask is removed from one stored shadow: the same attack then wins \(unmasked.wins.hits) of \
      \(unmasked.wins.trials) games.
      """,
      """
      The advantage is twice the share of games won, minus 1. Up to \
      \(Units.fixed(2 * games.margin(around: 0.5), digits: 2)) it counts as chance. So the games \
      can refute Eq. 9, but cannot confirm so small a bound or exclude a better attack.
      """,
    ]
  }

  private var shadowResults: Finding.Results {
    Finding.Results(
      caption: """
        Attacks on the encrypted image. The last three columns show what is rebuilt without the \
        candidates: differences of mirrored words, words, and the other words if one of a block's \
        16 rows is known. A known row replaces a shadow, so one shadow is then enough if r = 2.
        """,
      header: [
        "scheme", "shadows", "games won", "advantage", "paper, r = 2", "S - S^T", "words",
        "row known",
      ],
      rows: attackers.map {
        [
          $0.scheme.rawValue, $0.stolen.rawValue, $0.wins.percent,
          Units.fixed(2 * $0.wins.rate - 1, digits: 3),
          $0.stolen == .one ? Self.claimedAdvantage : "-", $0.differences.percent,
          $0.words.percent, $0.wordsWithKnownRow.percent,
        ]
      })
  }

  private var pictureResults: Finding.Results {
    Finding.Results(
      caption: """
        What the encryption still protects. Shadows yield only the encrypted image, whose header \
        shows length and dimensions. An attacker with all shadows and no key counts bits to say \
        whether the picture is black or white.
        """,
      header: ["picture", "games won", "differs from chance"],
      rows: [("encrypted", pictureWins.encrypted), ("not encrypted (control)", pictureWins.plain)]
        .map { [$0, $1.percent, $1.agrees(with: 0.5) ? "no" : "yes"] })
  }

  private var figures: JSONObject {
    let all: [JSONObject] = attackers.map {
      [
        "scheme": .string($0.scheme.rawValue), "shadows": .string($0.stolen.rawValue),
        "wins": $0.wins.json, "differences": $0.differences.json, "words": $0.words.json,
        "words_with_known_row": $0.wordsWithKnownRow.json,
      ]
    }
    return [
      "attackers": .array(all.map(JSONValue.object)),
      "unmasked_wins": unmasked.wins.json,
      "encrypted_picture_wins": pictureWins.encrypted.json,
      "plain_picture_wins": pictureWins.plain.json,
    ]
  }
}
