import Base
import Logging
import Messages
import RPC
import SegmentStore

/// A slave stores opaque shadows under random names in append-only segments.
///
/// It has no keys and no thresholds. It cannot find out which shadows belong together either,
/// because the master removes a shadow's header before sending it.
public final class SlaveService: Sendable {
  let node: String
  public let directory: String
  private let disk: any Disk
  private let segments: ReopenableStore
  let maintenance: SegmentMaintenance
  /// Refuses replaced masters. It must be one of the server's interceptors.
  public let masters: KnownMasters
  /// It must be one of the server's interceptors too.
  public let deletions: DeletionGate
  private let maximumShadowBytes: Int
  private let shadowsInMemory: AdmissionGate
  private let reserveBytes: UInt64
  private let logger: Logger

  public static let nameBytes = 16
  private static let maximumListed = 10_000
  private static let maximumShadowsInMemory = 1024

  /// Opens the segments and reads those without hints. Their maintenance begins with
  /// ``startMaintenance()``.
  public init(
    node: String, directory: String, disk: any Disk = SystemDisk(),
    configuration: SegmentStoreConfiguration,
    maintenance settings: MaintenanceConfiguration = MaintenanceConfiguration(),
    deletionsPerSecond: Int = DeletionGate.defaultPerSecond, workers: Workers
  ) throws {
    let logger = workers.logger
    self.node = node
    self.directory = directory
    self.disk = disk
    self.logger = logger
    maximumShadowBytes = configuration.maximumPayloadSizeBytes
    shadowsInMemory = AdmissionGate(
      name: "shadows being stored", places: Self.maximumShadowsInMemory,
      bytes: max(1 << 30, 2 * maximumShadowBytes), queueLimit: Self.maximumShadowsInMemory)
    segments = try ReopenableStore(
      directory: directory, disk: disk, configuration: configuration, logger: logger)
    masters = KnownMasters(node: node, store: segments.store)
    deletions = DeletionGate(node: node, perSecond: deletionsPerSecond)
    reserveBytes = settings.reserveBytes
    maintenance = SegmentMaintenance(segments: segments, configuration: settings, workers: workers)
  }

  private var store: SegmentStore { segments.store }

  /// Scrubs and compacts in the background.
  public func startMaintenance() { maintenance.start() }

  /// Reopens a read-only store after an operator repaired the disk or freed space.
  public func reopen() async { await segments.reopen() }

  /// Call it after the workers have stopped.
  public func stop() async { await segments.stop() }

  public func register(on router: inout Router) {
    router.streaming(SlaveCloudMethods.putShadow) { try await self.putShadow($0) }
    router.streaming(SlaveCloudMethods.getShadow) { try await self.getShadow($0) }
    router.unary(SlaveCloudMethods.deleteShadows) { request, context in
      context.audit(detail: "\(request.names.count) shadows")
      return try await self.deleteShadows(request)
    }
    router.unary(SlaveCloudMethods.listShadows) { request, _ in try self.listShadows(request) }
    router.unary(SlaveCloudMethods.listBadShadows) { request, _ in self.listBadShadows(request) }
    router.unary(SlaveCloudMethods.startScrub) { _, _ in
      guard self.maintenance.configuration.scrubBytesPerSecond > 0 else {
        throw RPCError(.scrubOff, "\(self.node): scrubbing is off (scrub_mib_per_second = 0)")
      }
      self.segments.scrub.withLock { $0.isRequested = true }
      self.maintenance.wakeup.signal()
      return Empty()
    }
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in await self.status() }
    router.unary(SlaveCloudMethods.keepMark) { request, _ in
      do throws(SegmentStoreError) { try await self.masters.keep(request, in: self.store) } catch {
        throw error.rpcError(self.node)
      }
      return Empty()
    }
  }

  private func putShadow(_ call: ServerCall<PutShadowHeader, PutShadowReply>) async throws {
    let header = try await call.receiveMessage()
    try check(header.name)
    try await checkFreeSpace(for: header.bodyBytes)
    let (body, memory) = try await call.receiveBulk(
      count: header.bodyBytes, maximum: maximumShadowBytes, entering: shadowsInMemory,
      workBytes: Int(clamping: header.bodyBytes))
    defer { memory.leave() }
    var reply = PutShadowReply()
    do {
      if store.contains(key: header.name) {
        // Names are random and used once. The same bytes are a repeated call; other bytes are an
        // error.
        guard try await isStored(body, as: header.name) else {
          throw RPCError(.shadowNameTaken, "another shadow has this name")
        }
        reply.existed = true
      } else {
        _ = try await store.append(key: header.name, payload: body)
      }
    } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
    try await call.send(reply)
  }

  private func isStored(
    _ body: [UInt8], as name: [UInt8]
  ) async throws(SegmentStoreError) -> Bool {
    guard let stream = try await store.stream(key: name), stream.payloadSizeBytes == body.count
    else { return false }
    while true {
      let start = stream.position
      guard let piece = try await stream.next() else { return true }
      guard body[start..<start + piece.count].elementsEqual(piece) else { return false }
    }
  }

  private func getShadow(_ call: ServerCall<GetShadowRequest, GetShadowHeader>) async throws {
    let name = try await call.receiveMessage().name
    try check(name)
    do {
      guard let stream = try await store.stream(key: name) else {
        throw RPCError(.noSuchShadow, "\(node) has no such shadow")
      }
      try await call.send(GetShadowHeader(bodyBytes: UInt64(stream.payloadSizeBytes)))
      while let piece = try await stream.next() { try await call.send(bulk: piece) }
    } catch let error as SegmentStoreError {
      if case .damaged = error { segments.scrub.withLock { $0.addBad(name) } }
      logger.error("shadow cannot be read", metadata: ["reason": "\(error)"])
      throw error.rpcError(node)
    }
  }

  private func deleteShadows(_ request: DeleteShadowsRequest) async throws -> DeleteShadowsReply {
    guard request.names.count <= DeletionGate.burst else {
      throw RPCError(
        .invalidArgument, "\(request.names.count) names in one call, at most \(DeletionGate.burst)")
    }
    for name in request.names { try check(name) }
    try deletions.admit(request.names.count)
    defer { segments.scrub.withLock { $0.badNames.subtract(request.names) } }
    // Delete concurrently, so that all deletions share one fsync.
    let deleted = try await withThrowingTaskGroup(of: Bool.self) { group in
      for name in Set(request.names) {
        group.addTask { [store, node] in
          do throws(SegmentStoreError) {
            return try await store.delete(key: name)
          } catch {
            throw error.rpcError(node)
          }
        }
      }
      return try await group.reduce(0) { $0 + ($1 ? 1 : 0) }
    }
    return DeleteShadowsReply(deleted: UInt32(deleted))
  }

  private func listShadows(_ request: ListShadowsRequest) throws(RPCError) -> ListShadowsReply {
    let limit =
      request.limit == 0 ? Self.maximumListed : min(Int(request.limit), Self.maximumListed)
    let names = store.keys(after: request.after.isEmpty ? nil : request.after, limit: limit + 1)
    return ListShadowsReply(names: Array(names.prefix(limit)), more: names.count > limit)
  }

  private func listBadShadows(_ request: ListShadowsRequest) -> ListShadowsReply {
    let limit =
      request.limit == 0 ? Self.maximumListed : min(Int(request.limit), Self.maximumListed)
    let names = segments.scrub.withLock { $0.badNames }.filter {
      request.after.isEmpty || request.after.lexicographicallyPrecedes($0)
    }.sorted { $0.lexicographicallyPrecedes($1) }
    return ListShadowsReply(names: Array(names.prefix(limit)), more: names.count > limit)
  }

  func status() async -> SlaveStatusReply {
    // Ask the disk first, because that may take time. The other values are then from one moment.
    let free = await freeSpaceBytes()
    let statistics = store.statistics()
    var reply = SlaveStatusReply(
      node: node, shadows: UInt64(statistics.keys), storedBytes: statistics.liveSizeBytes,
      diskBytes: statistics.totalSizeBytes, freeBytes: free ?? 0, reserveBytes: reserveBytes,
      instance: segments.instance, mark: masters.mark, version: Build.version)
    if case .readOnly(let reason) = store.status {
      reply.readOnly = true
      reply.readOnlyReason = "\(reason)"
    }
    reply.damages = UInt64(segments.report.damages.count) + statistics.damagedReads
    segments.scrub.withLock { scrub in
      reply.lastFullScrubMilliseconds = scrub.progress.lastFullMilliseconds
      reply.scrubbedBytes = scrub.progress.position == .start ? 0 : scrub.progress.sizeBytes
      reply.scrubFindings = UInt64(max(scrub.findings, scrub.lastFindings))
      reply.badShadows = UInt64(scrub.badNames.count)
    }
    return reply
  }

  /// Refuses a shadow before its bytes arrive if the disk is nearly full. A write that runs out of
  /// space would make the whole store read-only.
  private func checkFreeSpace(for bytes: UInt64) async throws(RPCError) {
    let (needed, overflow) = bytes.addingReportingOverflow(reserveBytes / 2)
    guard let free = await freeSpaceBytes(), overflow || free < needed else { return }
    throw RPCError(
      .diskNearlyFull,
      "\(node): disk is nearly full (\(free) bytes free, \(reserveBytes / 2) reserved)")
  }

  /// Returns nil if the disk does not tell. The call may block, so it must not run on the event
  /// loop.
  private func freeSpaceBytes() async -> UInt64? {
    try? await offload { [disk, directory] in try disk.freeSpaceBytes(directory) }
  }

  private func check(_ name: [UInt8]) throws(RPCError) {
    guard name.count == Self.nameBytes else {
      throw RPCError(.invalidArgument, "a shadow's name has 16 bytes, not \(name.count)")
    }
  }
}

extension SegmentStoreError {
  /// Tells the master whether to use another slave, to retry later, or to give the shadow up.
  func rpcError(_ node: String) -> RPCError {
    switch self {
    case .damaged: RPCError(.damagedRecord, "\(node): \(self)")
    case .readOnly: RPCError(.readOnly, "\(node): \(self)")
    case .overloaded: RPCError(.overloaded, "\(node): \(self)")
    case .payloadTooLarge, .invalidKeySize:
      RPCError(.invalidShadow, "\(node): \(self)")
    default: RPCError(.storageFailed, "\(node): \(self)")
    }
  }
}
