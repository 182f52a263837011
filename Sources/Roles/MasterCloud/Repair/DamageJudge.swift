import Base
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// Finds the health of objects for repair, uploads and operators.
///
/// While r shadows of an object are whole, each stripe has r good shares. Only the other objects
/// are judged stripe by stripe, which needs a read of their bad shadows.
struct DamageJudge: Sendable {
  let reader: ShadowReader
  let keys: KeySource
  /// When the last examination failed at each slave.
  private let failures = Locked<[String: Instant]>([:])

  /// How long no shadow is examined at a slave that has failed, so that it stalls no survey.
  private static let pause = Duration.seconds(5)

  init(reader: ShadowReader, keys: KeySource) {
    self.reader = reader
    self.keys = keys
  }

  private var slaves: SlaveDirectory { reader.slaves }
  private var bad: BadShadows { reader.bad }

  /// Returns the health of an object. A bad shadow that is not examined counts as bad throughout.
  ///
  /// - Parameter examining: whether to read the bad shadows whose good stripes are not known.
  func health(
    of id: ObjectID, _ places: [ObjectSharing.Place], threshold: Int, examining: Bool
  ) async throws -> ObjectHealth {
    let whole = ObjectHealth(places, threshold: threshold, slaves: slaves, bad: bad)
    guard whole.good < threshold else { return whole }
    let found = try await reader.state.read { state -> (StoredObject, [ObjectFile])? in
      guard let entry = try state.objectTable.entry(id),
        let object = try state.objectTable.object(id)
      else { return nil }
      return (object, try state.fileTable.files(of: entry))
    }
    guard let (object, files) = found else { return whole }
    let sharing = try await OpenedSharing(object, keys: keys)
    var health = ObjectHealth(object.places, threshold: threshold, slaves: slaves, bad: bad)
    var coverage = StripeCoverage(stripes: sharing.layout.stripes, threshold: threshold)
    var knowledge: [UInt32: StripeHealth.Knowledge] = [:]
    for placement in object.placements where !health.awayIndices.contains(placement.index) {
      let slave = placement.slave
      let condition = slaves.decision(on: slave).condition
      switch health.faults[placement.index] {
      case nil, .leaving: coverage.add([coverage.stripes], of: Int(placement.index))
      case .lost:
        // A slave that is only silent may return with the stripes that are missing.
        guard condition == .lost || slaves.slaves[slave] == nil else { continue }
        knowledge[placement.index] = slaves.isReachable(slave) ? .mayBeRead : .damaged
      case .bad:
        guard slaves.isReachable(slave) else { continue }
        if examining { await examineIfDue(placement, sharing) }
        guard let entry = bad.entry(placement.name, on: slave), let last = entry.examination else {
          continue
        }
        coverage.add(last.goodStripes, of: Int(placement.index))
        knowledge[placement.index] =
          entry.hasOnlyHoles ? .holed(mustMove: condition == .draining) : .damaged
      }
    }
    health.refine(
      StripeHealth(coverage, knowledge: knowledge, files: files, of: object, sharing.layout))
    return health
  }

  private func examineIfDue(_ placement: ShadowPlacement, _ sharing: OpenedSharing) async {
    let slave = placement.slave
    let stamp = bad.entry(placement.name, on: slave)?.examination?.stamp
    guard stamp != slaves.diskStamp(of: slave) else { return }
    if let failed = failures.withLock({ $0[slave] }), .now < failed + Self.pause { return }
    let context = ShadowMover.context(for: sharing)
    guard case .failure = await reader.examine(placement, sharing, within: context) else { return }
    if !Task.isCancelled { failures.withLock { $0[slave] = .now } }
  }
}
