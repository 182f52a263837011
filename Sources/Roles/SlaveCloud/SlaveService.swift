import Audit
import Base
import Enrollment
import Logging
import Messages
import RPC
import SegmentStore

/// A slave stores opaque shadows under opaque names in append-only segments.
///
/// It has no keys and no thresholds. A shadow names neither its object nor its index.
public final class SlaveService: Sendable {
  let node: String
  public let directory: String
  private let disk: any Disk
  private let segments: ReopenableStore
  let maintenance: SegmentMaintenance
  private let marks: MasterMarks
  /// Nil without a key control entity.
  private let bulletin = Locked<Bulletin?>(nil)
  /// It is ready when a master has reached it. A slave that no master knows must not block others.
  let readyAt = Locked(Instant.now + .seconds(60))
  private let massDeletion: LossAlarm
  private let clock: any Clock
  private let shadowsInMemory: AdmissionGate
  private let reserveBytes: UInt64
  private let logger: Logger

  public static let nameBytes = 16
  private static let maximumShadowBytes: UInt64 = 1 << 41
  private static let maximumListed = 10_000
  /// A page of a list ends when its orders have this size.
  private static let maximumOrderBytes = 256 << 10
  private static let maximumShadowsInMemory = 1024

  /// Opens the segments and reads those without hints. Their maintenance begins with
  /// ``startMaintenance()``.
  public init(
    node: String, directory: String, disk: any Disk = Runtime.disk,
    configuration: SegmentStoreConfiguration,
    maintenance settings: MaintenanceConfiguration = MaintenanceConfiguration(),
    audit: (any AuditTrail)? = nil, workers: Workers
  ) throws {
    let logger = workers.logger
    self.node = node
    self.directory = directory
    self.disk = disk
    self.logger = logger
    shadowsInMemory = AdmissionGate(
      name: "shadows being stored", places: Self.maximumShadowsInMemory,
      bytes: 1 << 30, queueLimit: Self.maximumShadowsInMemory)
    segments = try ReopenableStore(
      directory: directory, disk: disk, configuration: configuration, logger: logger)
    marks = MasterMarks(in: segments.store)
    (massDeletion, clock) = (LossAlarm("mass deletion", audit: audit), workers.clock)
    reserveBytes = settings.reserveBytes
    maintenance = SegmentMaintenance(segments: segments, configuration: settings, workers: workers)
  }

  private var store: SegmentStore { segments.store }

  /// Scrubs and compacts in the background.
  public func startMaintenance() { maintenance.start() }

  /// Reopens a read-only store after an operator repaired the disk or freed space.
  public func reopen() async { await segments.reopen() }

  /// Call it after the workers have stopped.
  public func stop() async {
    try? await marks.save(in: store)
    await segments.stop()
  }

  public func follow(_ bulletin: Bulletin) {
    self.bulletin.withLock { $0 = bulletin }
    marks.follow(voters: bulletin.voters)
  }

  public func register(on router: inout Router) {
    router.streaming(SlaveCloudMethods.putShadow) { try await self.putShadow($0) }
    router.streaming(SlaveCloudMethods.getShadow) { try await self.getShadow($0) }
    router.unary(SlaveCloudMethods.deleteShadows) { request, context in
      try await self.changing(request.names, context) {
        try await self.delete($0, request, by: context.identity.node)
      }
    }
    router.unary(SlaveCloudMethods.restoreShadows) { request, context in
      try await self.changing(request.names, context) {
        ShadowNames(names: try await self.segments.trash.restore($0))
      }
    }
    router.unary(SlaveCloudMethods.findShadows) { request, _ in try self.find(request.names) }
    router.unary(SlaveCloudMethods.listShadows) { request, _ in try await self.listShadows(request)
    }
    router.unary(SlaveCloudMethods.listBadShadows) { request, _ in self.listBadShadows(request) }
    router.unary(SlaveCloudMethods.startScrub) { _, _ in
      guard self.maintenance.configuration.scrubBytesPerSecond > 0 else {
        throw RPCError(.scrubOff, "\(self.node): scrubbing is off (scrub_mib_per_second = 0)")
      }
      self.segments.scrub.withLock { $0.isRequested = true }
      self.maintenance.wakeup.signal()
      return Empty()
    }
    router.unary(SlaveCloudMethods.slaveStatus) { _, context in
      if context.identity.role == .master { self.readyAt.withLock { $0 = min($0, .now) } }
      return await self.status()
    }
    router.unary(SlaveCloudMethods.keepMark) { mark, context in
      guard self.marks.see(mark, from: context.identity.node) else { throw self.noVoter(context) }
      do { try await self.marks.save(in: self.store) } catch let error as SegmentStoreError {
        throw error.rpcError(self.node)
      }
      return Empty()
    }
  }

  private func noVoter(_ context: CallContext) -> RPCError {
    RPCError(
      .notAVoter, "\(node) does not know \(context.identity.node) as a voter of the masters' log")
  }

  private func putShadow(_ call: ServerCall<PutShadowHeader, PutShadowReply>) async throws {
    let header = try await call.receiveMessage()
    try check(header.name)
    if let mark = header.mark { marks.see(mark, from: call.context.identity.node) }
    try await checkFreeSpace(for: header.bodyBytes)
    guard header.bodyBytes <= Self.maximumShadowBytes else {
      throw RPCError(.invalidShadow, "no shadow has \(header.bodyBytes) bytes")
    }
    do {
      let isNew = try await receive(header, from: call)
      try await call.send(PutShadowReply(existed: !isNew))
    } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
  }

  /// Returns false if the shadow was stored already.
  private func receive(
    _ header: PutShadowHeader, from call: ServerCall<PutShadowHeader, PutShadowReply>
  ) async throws -> Bool {
    let name = header.name
    let count = Int(header.bodyBytes)
    func write(_ bytes: [UInt8], as part: Int) async throws -> Bool {
      if segments.trash.contains(name) { throw ShadowParts.nameTaken }
      if part == 0 { return try await segments.parts.begin(name, with: bytes, header.contents) }
      return try await segments.parts.write(bytes, as: part, of: name)
    }
    if count <= SegmentStore.pieceSizeBytes {
      let (body, memory) = try await call.receiveBulk(
        count: UInt64(count), maximum: count, entering: shadowsInMemory, workBytes: count)
      defer { memory.leave() }
      return try await write(body, as: 0)
    }
    let memory = try await shadowsInMemory.enter(
      sizeBytes: min(count, ShadowParts.partBytes), for: call.context.caller)
    defer { memory.leave() }
    // A long shadow arrives r times as slowly as its object reaches the master.
    let reader = call.bulkReader(count: count, mayBeSlow: true)
    var isNew = false
    for part in 0...count / ShadowParts.partBytes {
      let bytes = try await reader.next(ShadowParts.partBytes)
      // Other shadows may have filled the disk meanwhile.
      if part > 0 { try await checkFreeSpace(for: UInt64(bytes.count)) }
      if try await write(bytes, as: part) { isNew = true }
    }
    return isNew
  }

  private func getShadow(_ call: ServerCall<GetShadowRequest, GetShadowHeader>) async throws {
    let request = try await call.receiveMessage()
    let names = request.names
    try checkCount(names)
    for name in names { try check(name) }
    guard !names.isEmpty else { throw RPCError(.invalidArgument, "no shadow is named") }
    guard [0, names.count].contains(request.ranges.count) else {
      throw RPCError(.invalidArgument, "\(request.ranges.count) ranges for \(names.count) names")
    }
    let ranges = request.ranges.map {
      $0 == ByteRange() ? nil : $0.within(Int(Self.maximumShadowBytes)) ?? 0..<0
    }
    var rest = names.indices.map { (name: names[$0], range: ranges.isEmpty ? nil : ranges[$0]) }[
      ...]
    while !rest.isEmpty {
      let bodies = await store.readFirst(
        of: rest.lazy.map { ShadowParts.record($0.name, $0.range) })
      for body in bodies {
        try await call.send(GetShadowHeader(bodyBytes: UInt64(body.count)))
        try await call.send(bulk: body)
      }
      rest.removeFirst(bodies.count)
      guard bodies.isEmpty else { continue }
      // A failure makes the caller drop what it has not read, so only the first shadow may fail.
      guard rest.count == names.count, let (name, range) = rest.popFirst() else { return }
      try await sendInPieces(name, range, on: call)
    }
  }

  private func sendInPieces(
    _ name: [UInt8], _ asked: Range<Int>?, on call: ServerCall<GetShadowRequest, GetShadowHeader>
  ) async throws {
    let missing = RPCError(.noSuchShadow, "\(node) has no such shadow")
    do {
      var range = asked ?? 0..<0
      if asked == nil {
        guard let size = segments.parts.sizeBytes(of: name) else { throw missing }
        // A short one has failed its checksum before. This gives the reason.
        if size <= SegmentStore.pieceSizeBytes { _ = try await store.read(key: name) }
        range = 0..<size
      }
      try await call.send(GetShadowHeader(bodyBytes: UInt64(range.count)))
      while !range.isEmpty {
        guard let piece = try await segments.parts.read(name, range) else { throw missing }
        try await call.send(bulk: piece)
        range = range.dropFirst(piece.count)
      }
    } catch SegmentStoreError.bucket(let problem) {
      // The worker logs it, once.
      throw SegmentStoreError.bucket(problem).rpcError(node)
    } catch let error as SegmentStoreError {
      if case .damaged = error { segments.scrub.withLock { $0.addBad(name) } }
      logger.error("shadow cannot be read", metadata: ["reason": "\(error)"])
      throw error.rpcError(node)
    }
  }

  /// Runs a change of these shadows for a voter.
  private func changing<Reply>(
    _ names: [[UInt8]], _ context: CallContext, _ change: (Set<[UInt8]>) async throws -> Reply
  ) async throws -> Reply {
    guard bulletin.withLock({ $0?.voters.contains(context.identity.node) }) != false else {
      throw noVoter(context)
    }
    try checkCount(names)
    for name in names { try check(name) }
    context.audit(detail: "\(names.count) shadows")
    do { return try await change(Set(names)) } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
  }

  private func delete(_ names: Set<[UInt8]>, _ request: DeleteShadowsRequest, by master: String)
    async throws -> DeleteShadowsReply
  {
    let (trash, isOrdered) = (segments.trash, try permission(of: request))
    if names.isEmpty, let order = request.order {
      try checkCount(request.overwritten)
      for name in request.overwritten { try check(name) }
      try await trash.overwrite(in: Set(request.overwritten), by: order, where: isOrdered)
      try await store.uploadDeletions()
      await checkTrash(after: master)
      return DeleteShadowsReply(deleted: try await remainingShadows(of: request))
    }
    let ordered = names.filter(isOrdered)
    // Shadows may have expired since the last check.
    await checkTrash(after: master)
    let destroyed = try await trash.destroy(ordered)
    if !ordered.isEmpty { try await store.uploadDeletions() }
    let added = try await trash.add(names.subtracting(ordered), at: clock.wallMilliseconds())
    segments.scrub.withLock { $0.badNames.subtract(names) }
    // If the caller does not lead, the leader takes the shadows back.
    if added > 0, master != marks.sender { segments.requestAudit() }
    await checkTrash(after: master)
    return DeleteShadowsReply(
      deleted: UInt32(names.count(where: trash.contains)), destroyed: UInt32(destroyed))
  }

  /// The number of the named shadows that may still have one of the request's files.
  private func remainingShadows(of request: DeleteShadowsRequest) async throws -> UInt32 {
    let prefixes = Set(
      request.ids.map { ShadowName(id: $0, site: request.site, slave: node).prefix })
    var count: UInt32 = 0
    for name in Set(request.overwritten) where store.contains(key: name) {
      let files = try await segments.parts.files(in: name)
      if files?.contains(where: { prefixes.contains(Array($0.prefix(ShadowName.prefixBytes))) })
        != false
      {
        count += 1
      }
    }
    return count
  }

  private func checkTrash(after master: String) async {
    let deleted = segments.trash.totals.count
    try? await massDeletion.check(
      UInt64(deleted),
      of: UInt64(max(deleted, store.statistics().keys - segments.parts.furtherCount - deleted)),
      "shadows are deleted, the last ones by \(master); they are kept for"
        + " \(maintenance.configuration.undoDays) days")
  }

  /// Returns whether the request's order permits to destroy what has a name.
  private func permission(of request: DeleteShadowsRequest) throws -> @Sendable ([UInt8]) -> Bool {
    guard let order = request.order else { return { _ in false } }
    try checkCount(request.ids)
    try checkCount(order.fileIDs)
    guard bulletin.withLock({ $0 }).map(order.isSigned(byAuthorityOf:)) == true else {
      throw RPCError(.notOrdered, "\(node): the authority has not signed erasure \(order.number)")
    }
    let covered = request.ids.filter { order.covers($0, of: request.site) }.map {
      ShadowName(id: $0, site: request.site, slave: node)
    }
    let byPrefix = Dictionary(covered.map { ($0.prefix, $0) }) { first, _ in first }
    return {
      byPrefix[Array($0.prefix(ShadowName.prefixBytes))]?.matches(
        $0, storedUntil: order.orderedAtMilliseconds) == true
    }
  }

  private func find(_ prefixes: [[UInt8]]) throws(RPCError) -> ShadowNames {
    try checkCount(prefixes)
    return ShadowNames(
      names: prefixes.filter { $0.count == ShadowName.prefixBytes }.flatMap { prefix in
        store.keys(after: prefix, limit: ShadowName.maximumFound).filter {
          $0.count == Self.nameBytes && $0.starts(with: prefix)
        }
      })
  }

  private func listShadows(_ request: ListShadowsRequest) async throws -> ListShadowsReply {
    let limit =
      request.limit == 0 ? Self.maximumListed : min(Int(request.limit), Self.maximumListed)
    var (names, after) = ([[UInt8]](), request.after)
    let trash = segments.trash
    while names.count <= limit, after.count <= Self.nameBytes,
      case let keys = store.keys(after: after.isEmpty ? nil : after, limit: limit + 1),
      let last = keys.last
    {
      names += keys.filter {
        $0.count == Self.nameBytes && !trash.contains($0) && trash.parts.sizeBytes(of: $0) != nil
      }
      after = last
    }
    var (reply, orderBytes) = (ListShadowsReply(), 0)
    for name in names.prefix(limit) where orderBytes < Self.maximumOrderBytes {
      reply.names.append(name)
      for order in try await trash.parts.orders(of: name)
      where orderBytes < 2 * Self.maximumOrderBytes && !reply.orders.contains(order) {
        reply.orders.append(order)
        orderBytes += order.encodedByteCount
      }
    }
    reply.more = reply.names.count < names.count
    return reply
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
    let (statistics, trash, (mark, isVoid)) = (
      store.statistics(), segments.trash.totals, marks.status
    )
    var reply = SlaveStatusReply(
      node: node,
      shadows: UInt64(max(0, statistics.keys - segments.parts.furtherCount - 2 * trash.count)),
      storedBytes: statistics.liveSizeBytes - min(statistics.liveSizeBytes, trash.sizeBytes),
      diskBytes: statistics.totalSizeBytes, freeBytes: free ?? 0, reserveBytes: reserveBytes,
      instance: segments.instance, mark: mark, version: Build.version,
      deletedShadows: UInt64(trash.count), markIsVoid: isVoid)
    if case .readOnly(let reason) = store.status {
      reply.readOnly = true
      reply.readOnlyReason = "\(reason)"
    }
    let bucket = store.bucketStatus
    if let bucket, bucket.isFenced {
      (reply.readOnly, reply.readOnlyReason) = (true, bucket.problem)
    }
    reply.bucket = bucket.map {
      SlaveBucket(
        name: $0.name, uploadedBytes: $0.uploadedBytes, backlogBytes: $0.backlogBytes,
        backlogSeconds: $0.backlogSeconds, requests: $0.requests, problem: $0.problem)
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
    try? await blocking { [disk, directory] in try disk.freeSpaceBytes(directory) }
  }

  private func checkCount(_ list: [[UInt8]]) throws(RPCError) {
    guard list.count > Trash.maximumNames else { return }
    throw RPCError(
      .invalidArgument, "\(list.count) names in one call, at most \(Trash.maximumNames)")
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
    case .bucket, .foreignBucket: RPCError(.bucketFailed, "\(node): \(self)")
    case .overloaded: RPCError(.overloaded, "\(node): \(self)")
    case .payloadTooLarge, .invalidKeySize:
      RPCError(.invalidShadow, "\(node): \(self)")
    default: RPCError(.storageFailed, "\(node): \(self)")
    }
  }
}
