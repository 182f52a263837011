import Base
import Enrollment
import Keys
import Logging
import MasterState
import RPC
import Shadows

/// An object with shadows that need repair or have to move.
struct RepairItem: Sendable, Equatable {
  let id: ObjectID
  /// How many further losses the object survives, apart from its lost stripes; negative: all are
  /// lost.
  let margin: Int
  let hasLosses: Bool
  /// The number of the object's files that are not gone.
  let files: Int
  let shadows: Int
  /// The total size of the shadows to repair or move.
  let bytes: UInt64

  /// Orders the most endangered objects first and lost objects last. Among equals, objects with
  /// missing shadows come before those whose shadows only move. The id decides the rest, which
  /// makes the order reproducible.
  static func isMoreUrgent(_ one: RepairItem, _ other: RepairItem) -> Bool {
    func rank(_ item: RepairItem) -> Int { item.margin < 0 ? .max : item.margin }
    return (rank(one), one.hasLosses ? 0 : 1, one.id)
      < (rank(other), other.hasLosses ? 0 : 1, other.id)
  }
}

/// Finds the objects that need repair.
struct RepairSurvey: Sendable {
  let keys: KeySource
  let judge: DamageJudge

  var state: ClusterState { judge.reader.state }
  var slaves: SlaveDirectory { judge.reader.slaves }
  var bad: BadShadows { judge.reader.bad }
  var logger: Logger { judge.reader.logger }

  init(reader: ShadowReader, keys: KeySource) {
    self.keys = keys
    judge = DamageJudge(reader: reader, keys: keys)
  }

  struct Findings: Sendable {
    /// The objects to repair. The most urgent one is last, so that `popLast` returns it.
    var items: [RepairItem] = []
    var lostObjects = 0
    /// The number of lost files, without removed ones. A file is not counted as lost if slaves that
    /// may still be starting have the shadows that it lacks.
    var lostFiles = 0
    /// The shadows with holes that repair cannot fill.
    var accepted: [ObjectSharing.Place] = []
    /// Lost objects whose threshold cannot be decrypted, so that nothing more is known about them.
    var unreadableObjects = 0
    /// The smallest number of further losses that an object in `items` survives. Lost objects do
    /// not count.
    var fewestLossesSurvived: Int? { items.last { $0.margin >= 0 }?.margin }
  }

  private static let page = 500

  /// Checks all objects that have shadows on unavailable slaves or shadows known as bad.
  func run() async throws -> Findings {
    var seen: Set<ObjectID> = []
    var findings = Findings()
    let starting = slaves.starting()
    for (slave, availability) in slaves.availability(of: try await state.holders())
    where availability != .good {
      var after: [UInt8] = []
      while true {
        let shadows = try await state.shadows(on: slave, after: after, limit: Self.page)
        try await check(shadows, starting: starting, &seen, &findings)
        guard let last = shadows.last else { break }
        after = last.name
        try Task.checkCancellation()
      }
    }
    for (slave, names) in bad.all {
      var shadows: [PlacedShadow] = []
      for name in names {
        if let shadow = try await state.shadow(named: name, on: slave) {
          shadows.append(shadow)
        } else {
          bad.remove(name, on: slave)
        }
      }
      try await check(shadows, starting: starting, &seen, &findings)
    }
    findings.items.sort { RepairItem.isMoreUrgent($1, $0) }
    if findings.unreadableObjects > 0 {
      logger.error(
        "thresholds of objects cannot be decrypted",
        metadata: ["objects": "\(findings.unreadableObjects)"])
    }
    return findings
  }

  private func check(
    _ shadows: [PlacedShadow], starting: Set<String>, _ seen: inout Set<ObjectID>,
    _ findings: inout Findings
  ) async throws {
    let new = shadows.map(\.objectID).filter { seen.insert($0).inserted }
    for sharing in try await state.sharings(of: new) {
      do {
        let (health, item) = try await check(sharing, examining: true)
        let awaited = sharing.places.filter {
          starting.contains($0.slave) && health.awayIndices.contains($0.index)
        }
        let lost = health.lostFiles(evenWith: Set(awaited.map(\.index))).count
        if lost > 0 { findings.lostObjects += 1 }
        findings.lostFiles += lost
        findings.accepted += sharing.places.filter { health.accepted.contains($0.index) }
        if let item { findings.items.append(item) }
      } catch is RPCError {
        findings.unreadableObjects += 1
        findings.lostObjects += 1
        findings.lostFiles += sharing.visibleFiles
      }
    }
  }

  /// Returns the health of an object, and its repair if it needs one. Throws if the object's
  /// threshold cannot be decrypted.
  ///
  /// - Parameter examining: whether to read bad shadows if the answer depends on their stripes.
  func check(_ sharing: ObjectSharing, examining: Bool) async throws -> (ObjectHealth, RepairItem?)
  {
    let id = sharing.objectID
    let threshold = try await OpenedSharing.open(
      sharing.encryptedThreshold, of: id, epoch: sharing.epoch, keys: keys
    ).threshold
    let health = try await judge.health(
      of: id, sharing.places, threshold: threshold, examining: examining)
    guard !health.faults.isEmpty else { return (health, nil) }
    let layout = try? StripeLayout(secretByteCount: sharing.sealedBytes, threshold: threshold)
    let body = layout?.bodyByteCount ?? 0
    let margin = health.stripes.map { $0.marginOfRest ?? -1 } ?? health.margin
    let item = RepairItem(
      id: id, margin: margin, hasLosses: health.hasLosses,
      files: sharing.keptFiles, shadows: health.faults.count,
      bytes: UInt64(health.faults.count * body))
    return (health, item)
  }
}
