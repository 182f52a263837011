import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// The leader's part in the retirement of keys (docs/design/trust.md).
struct RecordUpkeep: Sendable {
  let configuration: MasterConfiguration
  let state: ClusterState
  let log: any ReplicatedLog
  let keys: KeySource

  private static let commandsAtOnce = 64

  /// Proposes commands concurrently, so that they share their flushes.
  private func propose(_ commands: [LogCommand.Command]) async throws {
    for start in stride(from: 0, to: commands.count, by: Self.commandsAtOnce) {
      try Task.checkCancellation()
      try await withThrowingTaskGroup(of: Void.self) { [log] group in
        for command in commands[start...].prefix(Self.commandsAtOnce) {
          group.addTask { try await log.propose(command).check() }
        }
        try await group.waitForAll()
      }
    }
  }

  /// Stores the inventory of the cluster's keys in the replicated log. Masters then detect an older
  /// copy of the key store even if all daemons restart.
  func storeInventory() async throws {
    guard let inventory = keys.ring.inventory else { return }
    let isNews = try await state.read { machine in
      try inventory.revision > (machine.keyTable.inventory()?.revision ?? 0)
        || inventory.keys.contains { try $0.state != .open && !machine.keyTable.isClosed($0.id) }
    }
    if isNews { try await log.propose(.keepInventory(KeepInventory(inventory: inventory))).check() }
  }

  /// Encrypts each threshold that is under a closed version of K_rEK again under the current
  /// version.
  func rewrapThresholds() async throws {
    let outdated = try await state.read { try $0.keyTable.outdatedKeys(of: nil) }.filter {
      $0.name == .threshold
    }.map(\.version)
    guard !outdated.isEmpty, let (version, key) = keys.ring.current(.threshold),
      !outdated.contains(version)
    else { return }
    var after: ObjectID?
    var failure: RPCError?
    while case let ids = try await state.objectIDs(after: after, limit: CallLimits.maximumListed),
      let last = ids.last
    {
      after = last
      var commands: [LogCommand.Command] = []
      for sharing in try await state.sharings(of: ids)
      where outdated.contains(UInt32(bigEndian: sharing.encryptedThreshold, at: 0) ?? 0) {
        do throws(RPCError) {
          let id = sharing.objectID
          let (threshold, macKey) = try await OpenedSharing.open(
            sharing.encryptedThreshold, of: id, epoch: sharing.epoch, keys: keys)
          let new = EncryptedThreshold(
            threshold: threshold, macKey: macKey, key: key, keyVersion: version, objectID: id,
            epoch: sharing.epoch, entropy: Runtime.entropy)
          commands.append(
            .resealThreshold(
              ResealThreshold(
                objectID: id.bytes, epoch: sharing.epoch, encryptedThreshold: new.bytes)))
        } catch { failure = error }
      }
      try await propose(commands)
    }
    if let failure { throw failure }
  }
}

extension KeyRing {
  /// The commands that delete the former versions of rows that are sealed under retired keys.
  var retiredHistory: [ForgetHistory] {
    retired.filter { $0.name.kind == .image }.map { ForgetHistory(retiredKey: KnownKey($0)) }
  }
}
