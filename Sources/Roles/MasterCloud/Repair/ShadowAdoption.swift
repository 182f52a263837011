import Base
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC

/// Finds the new places of shadows that moved after the copy from which the masters were restored.
///
/// Such a shadow is missing at its old place, and unknown to the state at its new one. Its name
/// shows its object, and its MAC which shadow it is. Then only the log changes.
struct ShadowAdoption: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let keys: KeySource
  let bad: BadShadows
  let reader: ShadowReader
  let logger: Logger

  private static let page = 500
  /// The time for which a slave may send shadows that are none of the missing ones.
  private static let timeBudget = Duration.seconds(5)

  /// Searches the slaves for moved shadows of these objects, and records their new places. Returns
  /// whether it has adopted one. The next survey retries what fails.
  func adopt(for ids: [ObjectID]) async throws -> Bool {
    var hasAdopted = false
    // Repairs wait meanwhile, so a slave that fails or stalls is not asked again.
    var timeBudget = slaves.availability().filter { [.good, .leaving].contains($1) }.mapValues {
      _ in
      Self.timeBudget
    }
    for start in stride(from: 0, to: ids.count, by: Self.page) {
      let objects = try await state.sharings(of: Array(ids[start...].prefix(Self.page)))
      for (slave, var left) in timeBudget where left > .zero {
        try Task.checkCancellation()
        do {
          if try await adopt(for: objects, on: slave, &left) { hasAdopted = true }
        } catch { left = .zero }
        timeBudget[slave] = left
      }
    }
    return hasAdopted
  }

  private func adopt(for objects: [ObjectSharing], on slave: String, _ timeBudget: inout Duration)
    async throws -> Bool
  {
    let names = objects.map { ShadowName(id: $0.objectID, site: $0.site, slave: slave) }
    let ids = Dictionary(zip(names.map(\.prefix), objects.map(\.objectID))) { first, _ in first }
    var hasAdopted = false
    for name in try await state.unknown(slaves.find(names, on: slave), on: slave)
    where timeBudget > .zero {
      guard let id = ids[Array(name.prefix(ShadowName.prefixBytes))],
        let object = try await state.object(id),
        let sharing = try? await OpenedSharing(object, keys: keys)
      else { continue }
      let health = ObjectHealth(
        object.places, threshold: sharing.threshold, slaves: slaves, bad: bad)
      let missing = object.placements.filter { health.faults[$0.index] ?? .leaving != .leaving }
      let began = Instant.now
      guard let old = try await reader.identify(name, on: slave, among: missing, sharing)
      else {
        timeBudget -= .now - began
        continue
      }
      // Use one command. A usual move has two, and after a crash between them the sweep would
      // delete the shadow.
      let move = BeginMove(
        objectID: id.bytes, epoch: object.epoch, index: old.index, oldName: old.name, slave: slave,
        name: name, adopted: true)
      // The state refuses it while the slave has another shadow of the object.
      guard try await log.propose(.beginMove(move)).status == 0 else { continue }
      bad.retractLoss(old.name, on: old.slave)
      hasAdopted = true
      logger.notice(
        "adopted a shadow that had moved",
        metadata: ["object": "\(sharing.id)", "shadow": "\(old.index)", "slave": "\(slave)"])
      let restored = try await slaves.channel(to: slave).unary(
        SlaveCloudMethods.restoreShadows, ShadowNames(names: [name]),
        CallOptions(timeout: SlaveDirectory.statusTimeout))
      if restored.names.isEmpty { slaves.adopted(on: slave) }
    }
    return hasAdopted
  }
}
