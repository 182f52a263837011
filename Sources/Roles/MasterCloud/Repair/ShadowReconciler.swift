import Base
import Enrollment
import Logging
import MasterState
import Messages
import RPC

/// Compares the shadows on a slave with the placements.
///
/// This finds what a slave lost if it came back with an empty or an older disk, which the slave
/// itself cannot know. It takes back deleted shadows that objects need. Unknown shadows are
/// counted, and only officers can have them deleted.
struct ShadowReconciler: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let bad: BadShadows
  let trail: (any AuditTrail)?
  let logger: Logger
  /// Whether the reconciliation only reports what is missing. A follower sets this, because its
  /// state may be behind.
  var isReadOnly = false

  struct Result: Sendable, Equatable {
    var compared = 0
    var missing = 0
    var unknown = 0
    /// Missing shadows that were not known to be bad.
    var lost = 0
    var restored = 0
    /// Whether ``BadShadows`` could hold all missing shadows. If not, the reconciliation has to run
    /// again after repair.
    var isWhole = true
  }

  private static let page = 1000
  private static let slice = 250

  private static let timeout = Duration.seconds(1800)

  /// Reconciles one slave, and raises an alarm if it has lost or deleted shadows that are in use.
  ///
  /// - Parameter found: gets the names of unknown shadows.
  func run(_ slave: String, found: ([[UInt8]]) async throws -> Void = { _ in }) async throws
    -> Result
  {
    var result = Result()
    let arrivals = slaves.arrivals(of: slave)
    var listing = Listing(
      isOfBadOnes: false, slave: slave, slaves: slaves, page: Self.page,
      timeout: Self.timeout)
    var after: [UInt8] = []
    while true {
      try Task.checkCancellation()
      // Read the placements first: a placement is committed only after its shadow is durable, so
      // the slave's later listing must have it.
      let expected = try await state.shadows(on: slave, after: after, limit: Self.page)
      let end = expected.count == Self.page ? expected.last?.name : nil
      var missing = Set(expected.map(\.name))
      while let names = try await listing.next(through: end) {
        var unexpected: [[UInt8]] = []
        for name in names where missing.remove(name) == nil { unexpected.append(name) }
        // Query the state in small slices, because everything else waits during a query.
        for start in stride(from: 0, to: unexpected.count, by: Self.slice) {
          let part = Array(unexpected[start..<min(start + Self.slice, unexpected.count)])
          let unknown = try await state.unknown(part, on: slave)
          result.unknown += unknown.count
          if !unknown.isEmpty { try await found(unknown) }
        }
      }
      result.compared += expected.count
      try await restore(missing, on: slave, &result)
      for shadow in expected where ShadowName.hasHoles(shadow.name) && !isReadOnly {
        bad.insert(shadow.name, on: slave, .holes)
      }
      guard let end, result.isWhole else { break }
      after = end
    }
    if result.isWhole, !isReadOnly {
      slaves.setReconciled(slave, arrivals: arrivals, unknownShadows: UInt64(result.unknown))
    }
    if result.missing > 0 || result.unknown > 0 {
      logger.error(
        "shadows on a slave differ from the placements",
        metadata: [
          "slave": "\(slave)", "missing": "\(result.missing)", "unknown": "\(result.unknown)",
          "compared": "\(result.compared)",
        ])
    }
    if result.lost + result.restored > 0 {
      var detail = "\(slave) has lost \(result.lost) of \(result.compared) shadows"
      if result.restored > 0 { detail += ", and has taken \(result.restored) back from its trash" }
      try? await trail?.record(
        AuditEvent(action: "shadows missing", detail: detail, isAlarm: true, isLoss: true))
    }
    return result
  }

  /// Takes back the missing shadows that are only deleted, and records the others for repair.
  private func restore(_ names: Set<[UInt8]>, on slave: String, _ result: inout Result)
    async throws
  {
    if names.isEmpty { return }
    try await log.readBarrier(maximumAgeMilliseconds: isReadOnly ? 200 : 0)
    var missing: Set<[UInt8]> = []
    // A shadow that was deleted or moved since the first query is not missing.
    for name in names where try await state.shadow(named: name, on: slave) != nil {
      missing.insert(name)
    }
    if missing.isEmpty || isReadOnly {
      result.lost += missing.count
      return
    }
    // A read-only slave refuses, and its shadows are rebuilt elsewhere.
    let restored = try? await slaves.channel(to: slave).unary(
      SlaveCloudMethods.restoreShadows, ShadowNames(names: Array(missing)),
      CallOptions(timeout: .seconds(30)))
    let lost = missing.subtracting(restored?.names ?? [])
    for name in missing.subtracting(lost) { bad.retractLoss(name, on: slave) }
    result.restored += missing.count - lost.count
    result.missing += lost.count
    for name in lost {
      if bad.insert(name, on: slave, .absent) {
        result.lost += 1
      } else if bad.isFull(for: slave) {
        result.isWhole = false
      }
    }
  }

  /// Records the shadows that the slave itself reports as unreadable. Returns false if
  /// ``BadShadows`` cannot hold them all.
  func collectBadShadows(from slave: String) async throws -> Bool {
    var listing = Listing(
      isOfBadOnes: true, slave: slave, slaves: slaves, page: Self.page,
      timeout: Self.timeout)
    var new = 0
    while let names = try await listing.next(through: nil) {
      for name in names where try await state.shadow(named: name, on: slave) != nil {
        if bad.insert(name, on: slave) { new += 1 }
      }
      if bad.isFull(for: slave) { break }
    }
    if new > 0 {
      logger.warning(
        "slave has unreadable shadows", metadata: ["slave": "\(slave)", "shadows": "\(new)"])
    }
    return !bad.isFull(for: slave)
  }
}

/// Reads one of a slave's lists of names page by page. It checks every reply, because slaves are
/// not trusted.
private struct Listing {
  let isOfBadOnes: Bool
  let slave: String
  let slaves: SlaveDirectory
  let page: Int
  private let deadline: Instant
  private var after: [UInt8] = []
  /// Names of the last page that were not returned yet.
  private var names: ArraySlice<[UInt8]> = []
  private var isAtEnd = false
  private let clock = Runtime.clock

  init(
    isOfBadOnes: Bool, slave: String, slaves: SlaveDirectory,
    page: Int, timeout: Duration
  ) {
    self.isOfBadOnes = isOfBadOnes
    self.slave = slave
    self.slaves = slaves
    self.page = page
    deadline = clock.now + timeout
  }

  /// Returns the next names up to `last`, or nil if there are none.
  mutating func next(through last: [UInt8]?) async throws -> [[UInt8]]? {
    if names.isEmpty, !isAtEnd { try await read() }
    let given = names.prefix { name in last.map { !$0.lexicographicallyPrecedes(name) } ?? true }
    names = names.dropFirst(given.count)
    return given.isEmpty ? nil : Array(given)
  }

  private mutating func read() async throws {
    guard clock.now < deadline else {
      throw RPCError(.deadlineExceeded, "\(slave) did not list its shadows in time")
    }
    let request = ListShadowsRequest(after: after, limit: UInt32(page), bad: isOfBadOnes)
    let reply = try await slaves.channel(to: slave).unary(
      SlaveCloudMethods.listShadows, request, CallOptions(timeout: .seconds(30)))
    guard reply.names.count <= page else {
      throw RPCError(
        .dataLoss, "\(slave) sent \(reply.names.count) names, at most \(page) were requested")
    }
    for name in reply.names {
      guard name.count == ObjectID.byteCount, after.lexicographicallyPrecedes(name) else {
        throw RPCError(.dataLoss, "\(slave) sent names that are unordered or malformed")
      }
      after = name
    }
    names = reply.names[...]
    // A slave that promises more names but sends none would keep this loop running.
    isAtEnd = !reply.more || reply.names.isEmpty
  }
}
