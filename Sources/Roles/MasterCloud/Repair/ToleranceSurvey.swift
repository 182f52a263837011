import Base
import Enrollment
import Keys
import MasterState
import RPC

/// Finds how many lost slaves each complete object survives.
///
/// The configuration bounds that number only for new objects. Older ones keep their r and s, and r
/// is encrypted. So each new leader reads all objects.
struct ToleranceSurvey: Sendable {
  struct Finding: Sendable {
    /// The leadership in which the objects were read. Another leader may add weaker objects.
    let period: Int
    let tolerance: Int
  }

  /// The smallest s - r of the objects that this master stores.
  let configured: Int
  let state: ClusterState
  let keys: KeySource
  let leadership: LeadershipWatch
  let finding: Locked<Finding?>

  /// The smallest s - r that any configuration allows.
  private static let lowest = 1

  /// A lower bound for s - r of all stored objects.
  var tolerance: Int {
    guard let found = finding.withLock({ $0 }), found.period == leadership.period else {
      return min(configured, Self.lowest)
    }
    return found.tolerance
  }

  /// Reads the objects now, and again each hour while some are weaker than new ones: these may be
  /// deleted. The entries of earlier leaders must be applied.
  func start(on workers: Workers) {
    guard configured > Self.lowest, let period = leadership.period else { return }
    workers.start(Worker("tolerance", every: .seconds(3600), priority: .utility)) {
      let least = try await leastTolerance()
      finding.withLock { $0 = Finding(period: period, tolerance: least) }
      return least < configured ? .idle : .done
    }
  }

  private func leastTolerance() async throws -> Int {
    var least = configured
    var after: ObjectID?
    while least > Self.lowest {
      try Task.checkCancellation()
      let ids = try await state.objectIDs(after: after, limit: CallLimits.maximumListed)
      guard let last = ids.last else { return least }
      after = last
      for sharing in try await state.sharings(of: ids) {
        let opened = try? await OpenedSharing.open(
          sharing.encryptedThreshold, of: sharing.objectID, epoch: sharing.epoch, keys: keys)
        // An object with an unreadable threshold may be as weak as any.
        guard let opened else { return Self.lowest }
        least = min(least, sharing.places.count - opened.threshold)
      }
    }
    return Self.lowest
  }
}
