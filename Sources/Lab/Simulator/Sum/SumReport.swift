import Federation

extension SumSimulation {
  /// One bug for each invariant of docs/design/federation.md.
  public enum Mutant: String, CaseIterable, Sendable {
    case reusesUpdate, signsTwoSets, opensAllSeeds, uploadsBeforeSaving, acceptsStrangers
    case savesWithoutSum, addsRepeatedUpload, acceptsLateUpload, closesWithTooFew

    /// The check that must find this bug.
    public var seenBy: Violation.Kind {
      switch self {
      case .reusesUpdate: .oneUpload
      case .signsTwoSets: .oneSet
      case .opensAllSeeds: .neededShares
      case .uploadsBeforeSaving: .savedFirst
      case .acceptsStrangers: .acceptedOnly
      case .savesWithoutSum: .exactSum
      case .addsRepeatedUpload: .addedOnce
      case .acceptsLateUpload: .noLateUpload
      case .closesWithTooFew: .quorum
      }
    }

    var inner: SumMutant? {
      switch self {
      case .opensAllSeeds: .opensAllSeeds
      case .savesWithoutSum: .savesWithoutSum
      case .addsRepeatedUpload: .addsRepeatedUpload
      case .acceptsLateUpload: .acceptsLateUpload
      case .closesWithTooFew: .closesWithTooFew
      default: nil
      }
    }
  }

  public struct Violation: Error, Equatable, Sendable, CustomStringConvertible {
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
      /// A round failed although enough participants worked.
      case progress
      /// A rollback happened with too few objections, or not with enough.
      case veto
      /// An honest participant was named for a fault.
      case blame
      case simulator
    }

    public let seed: UInt64
    public let kind: Kind
    public let text: String
    public var description: String { "seed \(seed), \(kind.rawValue): \(text)" }
  }

  /// What happened in some runs.
  public struct Report: Equatable, Sendable {
    public var counts: [String: Int] = [:]
    public var violations: [Violation] = []
  }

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
