extension SumSimulation {
  /// A bug that the simulation of federated training can inject, to test that its checks find it.
  /// Each bug breaks one invariant of the protocol that sums the participants' training results
  /// (docs/design/federation.md, section 3.6). Bugs that the simulation cannot imitate from outside
  /// are patches, in `cluster/lab/sim/planted.py`.
  public enum Mutant: String, CaseIterable, Sendable {
    case reusesUpdate, signsTwoSets, uploadsBeforeSaving, acceptsSybils

    /// The check of the simulation that must find this injected bug.
    public var seenBy: Violation.Kind {
      switch self {
      case .reusesUpdate: .oneUpload
      case .signsTwoSets: .oneSet
      case .uploadsBeforeSaving: .savedFirst
      case .acceptsSybils: .acceptedOnly
      }
    }
  }

  /// A check that has failed in a simulation of federated rounds, with the seed that repeats the
  /// failure.
  public struct Violation: Error, Equatable, Sendable, CustomStringConvertible {
    /// The checks of a simulation of federated training. The raw values M1 to M5 name the rules
    /// that a participant must keep while training results are summed, and C1 to C4 those of the
    /// coordinator (docs/design/federation.md, section 3.6).
    public enum Kind: String, Sendable {
      case oneUpload = "M1"
      case oneSet = "M2"
      case neededShares = "M3"
      case savedFirst = "M4"
      case acceptedOnly = "M5"
      case exactSum = "C1"
      case addedOnce = "C2"
      case noLateUpload = "C3"
      case quorum = "C4"
      /// A round of training failed although enough participants were honest, or it never ended.
      case progress
      /// A round of training was taken back although too few participants objected to its model, or
      /// was not taken back although enough did.
      case veto
      /// The coordinator has blamed a participant for sending wrong parts (shares) of the secrets
      /// that mask training results, although that participant had sent none.
      case blame
      /// The simulation itself has thrown an unexpected error.
      case simulator
    }

    public let seed: UInt64
    public let kind: Kind
    public let text: String
    public var description: String { "seed \(seed), \(kind.rawValue): \(text)" }
  }

  /// The counts of outcomes and faults, and the failed checks, of simulated federated rounds.
  public struct Report: Equatable, Sendable {
    public var counts: [String: Int] = [:]
    public var violations: [Violation] = []
  }

  /// Simulates federated rounds for each seed in turn, with the bug `mutant` if one is given.
  ///
  /// - Parameter log: receives a line for each step.
  public static func run(
    seeds: ClosedRange<UInt64>, mutant: Mutant? = nil, log: ((String) -> Void)? = nil
  ) -> Report {
    var report = Report()
    for seed in seeds {
      do {
        let simulation = try SumSimulation(seed: seed, mutant: mutant, log: log)
        try simulation.run()
        report.counts.merge(simulation.counts, uniquingKeysWith: +)
      } catch {
        report.violations.append(
          error as? Violation ?? Violation(seed: seed, kind: .simulator, text: "\(error)"))
      }
    }
    return report
  }
}
