import Base
import Enrollment
import Messages
import RPC

/// The calls to one slave's copy of the journal.
final class SlaveJournal: Sendable {
  private struct Queue {
    var blocks: [SealedBlock] = []
    var sizeBytes = 0
    var mark: MasterMark?
    /// The call that will take `blocks`, or the running one if they are empty.
    var last: Task<RPCError?, Never>?
  }

  let node: String
  private let slaves: SlaveDirectory
  private let roots: RootSource?
  private let queue = Locked(Queue())
  /// The digest of the keys in the slave's root.
  private let rootDigest = Locked<[UInt8]>([])

  private static let options = CallOptions(timeout: .seconds(10))
  private var channel: Channel { get throws(RPCError) { try slaves.channel(to: node) } }

  init(_ node: String, slaves: SlaveDirectory, roots: RootSource?) {
    self.node = node
    self.slaves = slaves
    self.roots = roots
  }

  /// Sends blocks in order. Blocks that wait for a running call share the next one.
  ///
  /// - Returns: a task that ends when the slave has them and a root with all keys, or fails.
  func send(_ blocks: [SealedBlock], mark: MasterMark) -> Task<RPCError?, Never> {
    let bytes = blocks.reduce(0) { $0 + $1.bytes.count }
    return queue.withLock { queue in
      guard queue.blocks.count + blocks.count <= BlockName.maximumCount,
        queue.sizeBytes + bytes <= BlockName.maximumBytes / 2
      else { return Task { RPCError(.overloaded, "it is too slow") } }
      let waiting = queue.blocks.isEmpty ? nil : queue.last
      queue.blocks += blocks
      queue.sizeBytes += bytes
      queue.mark = mark
      let task =
        waiting
        ?? Task { [running = queue.last] in
          _ = await running?.value
          return await self.sendQueued()
        }
      queue.last = task
      return task
    }
  }

  /// Returns when all blocks that were queued before have been tried.
  func drain() async { _ = await queue.withLock { $0.last }?.value }

  private func sendQueued() async -> RPCError? {
    let taken = queue.withLock { queue in
      defer { queue = Queue(last: queue.last) }
      return queue
    }
    do {
      try await provideRoot()
      try await put(taken.blocks, mark: taken.mark)
      return nil
    } catch {
      // The slave may return with another disk.
      rootDigest.withLock { $0 = [] }
      return RPCError(answering: error)
    }
  }

  private func provideRoot() async throws {
    guard let roots, case let needed = roots.neededDigest, rootDigest.withLock({ $0 }) != needed
    else { return }
    if let root = roots.latest {
      try await put([root])
    } else if try await !roots.isAmong(list(after: []).keys) {
      try await put([roots.fetch()])
    }
    rootDigest.withLock { $0 = needed }
  }

  func put(_ blocks: [SealedBlock], mark: MasterMark? = nil) async throws(RPCError) {
    let call = try await channel.open(SlaveCloudMethods.putBlocks, Self.options)
    let headers = blocks.map { BlockHeader(name: $0.name.bytes, sizeBytes: UInt64($0.bytes.count)) }
    try await call.send(PutBlocksHeader(blocks: headers, mark: mark))
    try await call.send(bulk: blocks.reduce(into: [UInt8]()) { $0 += $1.bytes })
    try await call.finishSending()
    _ = try await call.receiveOnly()
  }

  /// Reads a block from the slave. Returns nil if the slave lacks it, or has other bytes under its
  /// key.
  func block(_ key: [UInt8]) async throws(RPCError) -> SealedBlock? {
    do throws(RPCError) {
      let call = try await channel.open(SlaveCloudMethods.getBlock, Self.options)
      try await call.sendLast(BlockRequest(key: key))
      let block = try await SealedBlock(from: call)
      return block.key == key ? block : nil
    } catch {
      guard [.notFound, .dataLoss].contains(error.code) else { throw error }
      return nil
    }
  }

  func list(after key: [UInt8]) async throws(RPCError) -> ListBlocksReply {
    let reply = try await channel.unary(
      SlaveCloudMethods.listBlocks, BlockRequest(key: key), Self.options)
    guard reply.keys.allSatisfy({ $0.count == BlockName.keyBytes && BlockName($0) != nil }) else {
      throw RPCError(.dataLoss, "\(node) lists malformed blocks")
    }
    return reply
  }

  func delete(_ keys: [[UInt8]]) async throws(RPCError) {
    for names in Self.calls(keys) {
      _ = try await channel.unary(SlaveCloudMethods.deleteShadows, names, Self.options)
    }
  }

  /// Undeletes blocks on the slave, and returns the keys of those that are back.
  func restore(_ keys: [[UInt8]]) async throws(RPCError) -> Set<[UInt8]> {
    var restored: Set<[UInt8]> = []
    for names in Self.calls(keys) {
      let reply = try await channel.unary(SlaveCloudMethods.restoreShadows, names, Self.options)
      restored.formUnion(Set(names.names).intersection(reply.names))
    }
    return restored
  }

  private static func calls(_ keys: [[UInt8]]) -> [ShadowNames] {
    stride(from: 0, to: keys.count, by: BlockName.maximumCount).map {
      ShadowNames(names: Array(keys[$0...].prefix(BlockName.maximumCount)))
    }
  }
}
