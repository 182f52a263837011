import Base
import Imaging
import Terminal

/// The results for theorem 1 of the paper: the pictures that gradient inversion has recovered.
struct Leaks: Sendable {
  /// The best guess for one victim.
  struct Score: Sendable {
    let picture: [Float]
    let psnr: Double
    let correlation: Double
    let isIdentified: Bool
  }

  struct Row: Sendable {
    let scenario: LeakScenario
    var attack: [Score] = []
    /// The scores of the attacker's first guesses, which use no update.
    var baseline: [Score] = []
    /// The lengths of the clients' updates.
    var norms: [Double] = []
  }

  let rows: [Row]
  /// The pixels of the first attacked pictures. These pictures are the same in all rows.
  let originals: [[Float]]
  let side: Int
  let gallerySize: Int
  let steps: Int

  private static let significance = 0.01

  private subscript(scenario: LeakScenario) -> Row {
    rows.first { $0.scenario == scenario } ?? Row(scenario: scenario)
  }

  /// Returns whether the attack identifies significantly more pictures than chance and the first
  /// guess, and also correlates better than that guess.
  private func leaks(_ scenario: LeakScenario) -> Bool {
    let chance = Double(scenario.victimCount) / Double(gallerySize)
    let row = self[scenario]
    let tail = row.attack.identified.upperTail(each: max(chance, row.baseline.identified.rate))
    return tail < Self.significance && row.attack.correlation > row.baseline.correlation
  }

  private func count(_ scenario: LeakScenario) -> String { self[scenario].attack.identifiedText }

  private var leaksRealisticUpdates: Bool { LeakScenario.realistic.contains(where: leaks) }

  /// Returns the finding about theorem 1, or throws if a control has failed.
  ///
  /// The verdict is never "Holds", because a failed attack does not prove secrecy. The proof covers
  /// every sum of several clients, so one leak from a sum refutes it.
  func finding() throws -> Finding {
    guard leaks(.bestCase), !leaks(.masked) else {
      throw CommandFailure(
        .internalError,
        "a control of theorem 1 failed: the attack identified \(count(.bestCase)) pictures in its "
          + "best case and \(count(.masked)) from masked uploads")
    }
    return Finding(
      theorem: 1, title: "privacy of updates",
      claim: """
        Pictures can be reconstructed only with negligible accuracy from sufficiently complex and \
        aggregated gradients, and the gradients of a converged model reveal nothing.
        """,
      verdict: leaks(.sum) || leaksRealisticUpdates ? .doesNotHold : .holdsInPart, reason: reason,
      method: method, tables: [table], picture: picture,
      figures: ["gallery": JSONValue(gallerySize), "scenarios": .array(rows.map(\.json))])
  }

  private var reason: String {
    let realistic = LeakScenario.realistic.map { self[$0] }
    let attack = realistic.flatMap(\.attack)
    let baseline = realistic.flatMap(\.baseline)
    let outcome = leaksRealisticUpdates ? "also reconstructs" : "does not reconstruct"
    return """
      gradient inversion reconstructs pictures in \(rows.count { leaks($0.scenario) }) of \
      \(rows.count) settings, \(leaks(.sum) ? "even in a sum" : "without a sum") (with batches of \
      one it identifies \(count(.bestCase)) pictures from a client, \(count(.sum)) from a secure \
      sum of three, and \(count(.trained)) from a client with the trained model); from the most \
      realistic updates (the last \(realistic.count) rows) it \(outcome) pictures (correlation \
      \(Units.fixed(attack.correlation, digits: 2)), without the update \
      \(Units.fixed(baseline.correlation, digits: 2))), and identifies \(attack.identifiedText)
      """
  }

  private var method: [String] {
    [
      """
      Clients use the product's trainer and secure sum, without augmentation, stochastic depth and \
      weight decay. The attacker knows the model and the labels. It starts from the mean test \
      picture of each class and matches the update in \(steps) steps (cosine distance for each \
      layer, total variation). A victim is identified if its edges are the nearest to those of a \
      reconstruction among all \(gallerySize) training pictures. The trained model stands for a \
      late round, but was trained centrally, not in a federation. Its gradients have a mean \
      length of \(Probability.text(self[.trained].norms.mean)).
      """,
      """
      A row counts as reconstructed if it identifies more pictures than chance and the first guess \
      (exact binomial test, p < \(Self.significance)) and has a higher correlation than the first \
      guess. Without the higher correlation, an identification only tells an attacker who already \
      has the picture that it was used. AdamW starts without moments. A row with few identified \
      pictures shows only that this short attack failed, not that the pictures are secret. Rounds \
      of a whole epoch were not attacked. The masked upload is a control: its secrecy rests on the \
      cryptography of the sum.
      """,
    ]
  }

  private var table: Finding.Results {
    .init(
      caption: """
        Means over the victims. In brackets: the first guess, which uses no update. "AdamW, 4 x 8" \
        means that each client makes 4 steps with 8 pictures each.
        """,
      header: [
        "row", "model", "attacker sees", "update", "PSNR, dB", "correlation", "identified",
        "reconstructed",
      ],
      rows: rows.enumerated().map { ["\($0 + 1)"] + $1.cells + [leaks($1.scenario) ? "yes" : "no"] }
    )
  }

  private var picture: Finding.Picture {
    let zoom = 2
    let columns = [originals] + rows.map { $0.attack.map(\.picture) }
    let width = columns.count * side * zoom
    let height = originals.count * side * zoom
    let samples = (0..<width * height).map { index -> UInt16 in
      let x = index % width / zoom
      let y = index / width / zoom
      let pixel: Int = y % side * side + x % side
      return UInt16(255 * columns[x / side][y / side][pixel])
    }
    return .init(
      caption: "From the left: the originals, then the reconstructions of rows 1 to \(rows.count).",
      png: PngEncoder.encode(
        GrayImage(width: width, height: height, bitsPerSample: 8, samples: samples)))
  }
}

extension Leaks.Row {
  fileprivate var cells: [String] {
    func cell(_ value: (Leaks.Score) -> Double, digits: Int) -> String {
      let means = [attack, baseline].map { Units.fixed($0.map(value).mean, digits: digits) }
      return "\(means[0]) (\(means[1]))"
    }
    return scenario.cells + [
      cell(\.psnr, digits: 1), cell(\.correlation, digits: 2),
      "\(attack.identifiedText) (\(baseline.identified.hits))",
    ]
  }

  fileprivate var json: JSONValue {
    .object([
      "scenario": .string(scenario.cells.joined(separator: ", ")), "attack": attack.json,
      "baseline": baseline.json, "update_norm": .number(norms.mean),
    ])
  }
}

extension [Leaks.Score] {
  var identified: Frequency { Frequency(hits: count(where: \.isIdentified), trials: count) }
  fileprivate var correlation: Double { map(\.correlation).mean }
  fileprivate var identifiedText: String { "\(identified.hits) of \(count)" }

  fileprivate var json: JSONValue {
    .object([
      "psnr": JSONValue(map(\.psnr).mean), "correlation": JSONValue(correlation),
      "identified": identified.json,
    ])
  }
}
