import Base
import Consensus
import Keys
import Logging
import MasterState
import Messages
import RPC

/// Copies the state for backups.
struct StateBackup: Sendable {
  let directory: String
  let state: ClusterState
  let log: any ReplicatedLog
  let keys: KeySource
  let logger: Logger
  let isCopying = Locked(false)

  static let backupFile = "backup.outgoing"

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.copyState) { try await copyState($0) }
  }

  /// Sends a consistent copy of the state, after a check of its pages.
  private func copyState(_ call: ServerCall<Empty, StateCopyHeader>) async throws {
    _ = try await call.receiveMessage()
    try await log.readBarrier()
    guard !isCopying.withLock({ exchange(&$0, with: true) }) else {
      throw RPCError(.overloaded, "another backup is running")
    }
    defer { isCopying.withLock { $0 = false } }
    let path = "\(directory)/\(Self.backupFile)"
    do { try await sendCopy(at: path, call) } catch {
      await removeCopy(at: path)
      throw error
    }
    await removeCopy(at: path)
  }

  private func removeCopy(at path: String) async {
    await blocking {
      for suffix in ["", "-wal", "-shm"] { try? Runtime.disk.remove(path + suffix) }
    }
  }

  private func sendCopy(at path: String, _ call: ServerCall<Empty, StateCopyHeader>) async throws {
    let base = try await state.writeSnapshot(to: path)
    let (files, usage, missing) = try await blocking { [ring = keys.ring] in
      let copy = try StateMachine(path: path)
      try copy.database.checkIntegrity()
      let table = copy.keyTable
      return try (copy.counts().files, table.usage(of: ring.closed), table.missing(in: ring))
    }
    // Opening the copy may have left a write-ahead log, which is not sent.
    let (digest, size) = try await blocking { try Runtime.disk.digest(of: path) }
    try await call.send(
      StateCopyHeader(
        sizeBytes: size, digest: digest, appliedIndex: base.position.index, files: files,
        unneededKeys: usage.filter { $0.records == 0 }.compactMap(\.key),
        missingKeys: Array(missing.prefix(100))))
    let file = try await blocking { try FileReader(path) }
    var offset: UInt64 = 0
    while offset < size {
      let piece = try await blocking { try file.next(512 << 10) }
      guard !piece.isEmpty else {
        throw RPCError(.dataLoss, "the copy of the state ends at \(offset) of \(size) bytes")
      }
      try await call.send(bulk: piece)
      offset += UInt64(piece.count)
    }
    logger.notice("state copied for a backup", metadata: ["caller": "\(call.context.identity)"])
  }
}
