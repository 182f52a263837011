import Base
import Shadows
import Terminal

/// The experiment for theorem 4 of the paper: the probability that a file cannot be read if each
/// slave fails with probability p.
struct Availability: Sendable {
  /// The outcomes for one (r, s).
  struct Experiment: Sendable {
    let sharing: Sharing
    /// Whether a join fails, for each bit mask of lost shadows.
    let joinFails: [Bool]
    /// How often reads from real slaves failed, for each number of slaves that are down, from 0 to
    /// s.
    let failedReads: [Frequency]
  }

  /// The probability of a failure for one (r, s) and one p, found in five ways.
  struct Estimate: Sendable {
    let name: String
    let chance: Double
    let printed: Double
    let corrected: Double
    let enumerated: Double
    let simulated: Frequency
    let real: Double

    /// Returns whether the simulation, the enumeration and the real slaves all agree with a
    /// probability.
    func confirms(_ value: Double) -> Bool {
      simulated.agrees(with: value) && [enumerated, real].allSatisfy { abs($0 / value - 1) < 1e-9 }
    }
  }

  private let experiments: [Experiment]
  /// The estimates, indexed by the experiment and then by the probability p.
  let estimates: [[Estimate]]

  init(_ experiments: [Experiment], draws: Int, seed: UInt64) {
    var random = SplitMix64(seed: seed)
    self.experiments = experiments
    estimates = experiments.map { experiment in
      [0.05, 0.1, 0.2, 0.3, 0.5].map { experiment.estimate($0, draws: draws, using: &random) }
    }
  }

  static func measure(
    seed: UInt64, _ cluster: BenchClusterOptions, _ output: Output
  ) async throws -> Availability {
    var experiments: [Experiment] = []
    for (threshold, count) in [(3, 5), (6, 10)] {
      let sharing = Sharing(threshold: threshold, shadowCount: count)
      let reads = try await SlaveOutages.failedReads(sharing, seed: seed, cluster, output)
      experiments.append(try await blocking { try Experiment(sharing, reads) })
    }
    return await blocking { [experiments] in
      Availability(experiments, draws: 1_000_000, seed: seed)
    }
  }

  func finding() -> Finding {
    let all = estimates.flatMap { $0 }
    let isPrintedRight = all.allSatisfy { $0.confirms($0.printed) }
    let contradiction = all.first { !$0.confirms($0.corrected) }
    let shown = contradiction ?? estimates[estimates.count - 1][1]
    let (verdict, agreement): (Finding.Verdict, String) =
      switch (isPrintedRight, contradiction) {
      case (true, _): (.holds, "agree with the printed formula")
      case (false, nil): (.holdsInPart, "agree with the formula only if p and 1 - p are exchanged")
      case (false, _): (.doesNotHold, "do not all agree with the printed or the corrected formula")
      }
    return Finding(
      theorem: 4, title: "availability",
      claim: "If each of s slaves fails with probability p, a read fails with the sum over i < r "
        + "of C(s, i) p^i (1 - p)^(s - i), which is small for a large s.",
      verdict: verdict,
      reason: """
        enumeration, simulation and real slaves \(agreement); for \(shown.name) and \
        p = \(shown.chance), the printed formula gives \(Probability.text(shown.printed)) and the \
        reads from real slaves imply \(Probability.text(shown.real))
        """,
      method: [
        """
        The corrected formula exchanges p and 1 - p, as the middle of the paper's proof does. The \
        enumeration joins each of the 2^s sets of shadows and compares the bytes. The simulation \
        draws \(shown.simulated.trials) sets of failed slaves and looks up these joins.
        """,
        """
        Real slaves are processes of a cluster without repair that get SIGKILL: every set of five \
        slaves, and ten slaves one by one in \(SlaveOutages.randomOrderCount) random orders. After \
        each step, \(SlaveOutages.imageCount) images are read through the user's daemon and \
        compared with their originals. The share of failed reads with k slaves down is weighted \
        with the probability of k failures. All columns assume that slaves fail independently.
        """,
      ],
      tables: [
        Finding.Results(
          caption: "Probability that an image cannot be read.",
          header: [
            "(r, s)", "p", "paper, as printed", "corrected", "enumeration", "simulation",
            "real slaves",
          ], rows: all.map(\.row)),
        Finding.Results(
          caption: "Reads from real slaves.", header: ["(r, s)", "slaves down", "reads", "failed"],
          rows: experiments.flatMap(\.readRows)),
      ], curves: curves, figures: ["experiments": .array(experiments.map(\.json))])
  }

  private var curves: Finding.Curves {
    let panels = estimates.map { estimates in
      let chances = estimates.map(\.chance)
      return Finding.Panel(
        title: "(r, s) = \(estimates[0].name)", xLabel: "probability p that a slave fails",
        yLabel: "probability that a read fails",
        lines: [
          .init(label: "paper, as printed", xs: chances, ys: estimates.map(\.printed)),
          .init(label: "real slaves", xs: chances, ys: estimates.map(\.real)),
        ], isLogarithmic: true)
    }
    return Finding.Curves(caption: "The printed formula and real slaves.", panels: panels)
  }
}

extension Availability.Experiment {
  init(_ sharing: Sharing, _ failedReads: [Frequency]) throws {
    let secret = SharedSecret.encryptedPicture(grey: 0)
    let shadows = try SharedSecret(secret, sharing).shadows
    let fails = (0..<1 << shadows.count).map { (lost: Int) in
      SharedSecret.join(shadows.filter { lost >> ($0.index - 1) & 1 == 0 }) != secret
    }
    self.init(sharing: sharing, joinFails: fails, failedReads: failedReads)
  }

  private var name: String { "(\(sharing.threshold), \(sharing.shadowCount))" }

  fileprivate func estimate(
    _ chance: Double, draws: Int, using random: inout SplitMix64
  ) -> Availability.Estimate {
    let count = sharing.shadowCount
    func formula(_ chance: Double) -> Double {
      (0..<sharing.threshold).reduce(0) { $0 + Probability.binomial($1, of: count, each: chance) }
    }
    var enumerated = 0.0
    var simulated = Frequency()
    var real = 0.0
    for lost in joinFails.indices where joinFails[lost] {
      var weight = 1.0
      for slave in 0..<count { weight *= lost >> slave & 1 == 1 ? chance : 1 - chance }
      enumerated += weight
    }
    for _ in 0..<draws {
      var lost = 0
      for slave in 0..<count where random.uniform(0...1) < chance { lost |= 1 << slave }
      simulated.record(joinFails[lost])
    }
    for (down, failed) in failedReads.enumerated() {
      real += failed.rate * Probability.binomial(down, of: count, each: chance)
    }
    return Availability.Estimate(
      name: name, chance: chance, printed: formula(chance), corrected: formula(1 - chance),
      enumerated: enumerated, simulated: simulated, real: real)
  }

  fileprivate var readRows: [[String]] {
    let tolerance = sharing.shadowCount - sharing.threshold
    return [0...tolerance, tolerance + 1...sharing.shadowCount].map { down in
      let reads = failedReads[down].map(\.trials).reduce(0, +)
      let failed = failedReads[down].map(\.hits).reduce(0, +)
      return [name, "\(down.lowerBound) to \(down.upperBound)", "\(reads)", "\(failed)"]
    }
  }

  fileprivate var json: JSONValue {
    .object([
      "threshold": JSONValue(sharing.threshold), "shadows": JSONValue(sharing.shadowCount),
      "failed_joins": JSONValue(joinFails.count { $0 }),
      "failed_reads_by_slaves_down": .array(failedReads.map(\.json)),
    ])
  }
}

extension Availability.Estimate {
  fileprivate var row: [String] {
    [name, Units.fixed(chance, digits: 2)]
      + [printed, corrected, enumerated, simulated.rate, real].map(Probability.text)
  }
}
