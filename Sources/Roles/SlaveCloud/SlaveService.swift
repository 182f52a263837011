import Audit
import Base
import Enrollment
import Logging
import Messages
import RPC
import SegmentStore

/// The service of a slave, which stores shadows under opaque names in append-only files (segments).
///
/// A slave has no keys. It cannot tell to which object a shadow belongs, which of the object's
/// shadows it is, or how many shadows restore the object.
public final class SlaveService: Sendable {
  let node: String
  public let directory: String
  let folder: DataFolder
  private let segments: ReopenableStore
  let maintenance: SegmentMaintenance
  let blocks: BlockStore
  let journalMaintenance: SegmentMaintenance
  private let marks: MasterMarks
  /// The last bulletin of the key control entity, or nil if there is none.
  private let bulletin = Locked<Bulletin?>(nil)
  /// The time from which the slave reports that it is ready: when a master first calls it, or after
  /// a minute. A slave that no master knows must not block others.
  let readyAt = Locked(Instant.now + .seconds(60))
  private let massDeletion: LossAlarm
  let deletions = Locked(RecentDeletions())
  private let clock: any Clock
  private let shadowsInMemory: AdmissionGate
  private let logger: Logger

  /// The length of a shadow's name in bytes.
  public static let nameBytes = 16
  private static let maximumShadowBytes: UInt64 = 1 << 41
  private static let maximumListed = 10_000
  private static let maximumShadowsInMemory = 1024

  /// Opens the stores of shadows and of the journal of the slave `node` in `directory`, and blocks
  /// while it reads them. Maintenance begins with ``startMaintenance()``. `configuration` applies
  /// to both stores, but the journal goes to `journalBucket` (nil: to no bucket). `audit`, if any,
  /// receives alarms about mass deletions, and can postpone the destruction of deleted data.
  public init(
    node: String, directory: String, disk: any Disk = Runtime.disk,
    configuration: SegmentStoreConfiguration, journalBucket: BucketOptions? = nil,
    maintenance settings: MaintenanceConfiguration = MaintenanceConfiguration(),
    audit: (any AuditTrail)? = nil, workers: Workers
  ) throws {
    let logger = workers.logger
    self.node = node
    self.directory = directory
    self.logger = logger
    shadowsInMemory = AdmissionGate(
      name: "shadows being stored", places: Self.maximumShadowsInMemory,
      bytes: 1 << 30, queueLimit: Self.maximumShadowsInMemory)
    segments = try ReopenableStore(
      directory: directory, disk: disk, configuration: configuration.forShadows, logger: logger)
    marks = MasterMarks(in: segments.store)
    massDeletion = LossAlarm("mass deletion", undoDays: settings.undoDays, audit: audit)
    clock = workers.clock
    let ofJournal = configuration.forJournal(in: journalBucket)
    let journalPath = "\(directory)/\(StoreCopy.journalFolder)"
    let journal = try ReopenableStore(
      directory: journalPath, below: directory, disk: disk, configuration: ofJournal, logger: logger
    )
    folder = DataFolder(
      node: node, path: directory, disk: disk, stores: [segments, journal],
      reserveBytes: settings.reserveBytes)
    blocks = BlockStore(journal, clock: clock)
    let lastDeletion = [segments, journal].compactMap { $0.trash.period?.upperBound }.max()
    let running = RunningClock(in: journal.store, lastDeletion: lastDeletion, clock: clock)
    maintenance = SegmentMaintenance(
      segments: segments, configuration: settings, workers: workers, running: running, audit: audit)
    journalMaintenance = SegmentMaintenance(
      segments: journal, configuration: settings, workers: workers, running: running, audit: audit,
      label: "journal ", promptSegmentBytes: ofJournal.promptSegmentBytes)
  }

  private var store: SegmentStore { segments.store }

  /// Starts the background workers that verify (scrub) and compact the slave's segment files, and
  /// that destroy deleted shadows after `undo_days`.
  public func startMaintenance() {
    maintenance.start()
    journalMaintenance.start()
    maintenance.workers.start(Worker("running time", every: .seconds(600))) { [self] in
      try await maintenance.running.save(in: blocks.segments.store)
      return .idle
    }
  }

  /// Reopens a read-only store after an operator repaired the disk or freed space.
  public func reopen() async {
    await segments.reopen()
    await blocks.segments.reopen()
  }

  /// Closes the slave's stores. Call it after the workers have stopped. First saves the total time
  /// for which the slave has run, and the newest log position that masters have reported to it, by
  /// which they detect that they were restored from an older copy.
  public func stop() async {
    try? await marks.save(in: store)
    try? await maintenance.running.save(in: blocks.segments.store)
    await blocks.segments.stop()
    await segments.stop()
  }

  public func follow(_ bulletin: Bulletin) {
    self.bulletin.withLock { $0 = bulletin }
    marks.follow(voters: bulletin.voters)
  }

  func startScrub() throws(RPCError) {
    guard maintenance.configuration.scrubBytesPerSecond > 0 else {
      throw RPCError(.scrubOff, "\(node): scrubbing is off (scrub_mib_per_second = 0)")
    }
    for job in [maintenance, journalMaintenance] {
      job.segments.scrub.withLock { $0.isRequested = true }
      job.wakeup.signal()
    }
  }

  func status(for context: CallContext) async throws -> SlaveStatusReply {
    if context.identity.role == .master { readyAt.withLock { $0 = min($0, .now) } }
    // Ask the disk first, because that may take time. If the folder is gone or cannot be read, the
    // call fails, so that masters count the slave's shadows as unavailable.
    try await folder.checkReads()
    return status(freeBytes: try await folder.freeSpaceBytes())
  }

  func keep(_ mark: MasterMark, _ context: CallContext) async throws {
    guard marks.see(mark, from: context.identity.node) else { throw noVoter(context) }
    do { try await marks.save(in: store) } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
  }

  func list(_ request: ListShadowsRequest) throws -> ListShadowsReply {
    if !request.prefixes.isEmpty { return try find(request.prefixes) }
    return request.bad ? listBadShadows(request) : listShadows(request)
  }

  private func noVoter(_ context: CallContext) -> RPCError {
    RPCError(
      .notAVoter, "\(node) does not know \(context.identity.node) as a voter of the masters' log")
  }

  func putShadow(_ call: ServerCall<PutShadowHeader, PutShadowReply>) async throws {
    let header = try await call.receiveMessage()
    for name in header.group.isEmpty ? [header.name] : header.group.map(\.name) { try check(name) }
    if let mark = header.mark { marks.see(mark, from: call.context.identity.node) }
    guard header.group.isEmpty else { return try await receive(group: header.group, from: call) }
    try await folder.checkRoom(for: header.bodyBytes)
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

  /// Receives several short shadows, and stores them with one flush.
  private func receive(
    group: [GroupedShadow], from call: ServerCall<PutShadowHeader, PutShadowReply>
  )
    async throws
  {
    let count = group.reduce(UInt64(0)) { $0.addingClamped($1.bodyBytes) }
    guard group.count <= UploadGroup.count, count <= UploadGroup.shadowBytes,
      group.allSatisfy({ $0.bodyBytes < ShadowParts.partBytes }),
      Set(group.map(\.name)).count == group.count
    else { throw RPCError(.invalidShadow, "the shadows repeat a name, or exceed one call") }
    try await folder.checkRoom(for: count)
    let (bytes, memory) = try await call.receiveBulk(
      count: count, maximum: Int(count), entering: shadowsInMemory, workBytes: 2 * Int(count))
    defer { memory.leave() }
    if group.contains(where: { segments.trash.contains($0.name) }) { throw ShadowParts.nameTaken }
    var rest = bytes[...]
    let shadows = group.map { shadow in
      defer { rest.removeFirst(Int(shadow.bodyBytes)) }
      return (key: shadow.name, payload: Array(rest.prefix(Int(shadow.bodyBytes))))
    }
    do { try await segments.parts.begin(shadows) } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
    try await call.send(PutShadowReply())
  }

  /// Receives and stores a shadow. Returns false if it was stored already.
  private func receive(
    _ header: PutShadowHeader, from call: ServerCall<PutShadowHeader, PutShadowReply>
  ) async throws -> Bool {
    let name = header.name
    let count = Int(header.bodyBytes)
    func write(_ bytes: [UInt8], as part: Int) async throws -> Bool {
      if segments.trash.contains(name) { throw ShadowParts.nameTaken }
      if part == 0 { return try await segments.parts.begin([(name, bytes)]) }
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
      if part > 0 { try await folder.checkRoom(for: UInt64(bytes.count)) }
      if try await write(bytes, as: part) { isNew = true }
    }
    return isNew
  }

  func getShadow(_ call: ServerCall<GetShadowRequest, GetShadowHeader>) async throws {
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
      // Only the first shadow may fail, because the caller asks again for the others.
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
        // A short shadow gets here only if its checksum has failed. Read it again to get the
        // reason.
        if size <= SegmentStore.pieceSizeBytes { _ = try await store.read(key: name) }
        range = 0..<size
      }
      try await call.send(GetShadowHeader(bodyBytes: UInt64(range.count)))
      while !range.isEmpty {
        let piece = try await segments.parts.read(name, range) { segments.noteBad([name]) }
        guard let piece else { throw missing }
        try await call.send(bulk: piece)
        range = range.dropFirst(piece.count)
      }
    } catch SegmentStoreError.bucket(let problem) {
      // The bucket's worker logs this problem, once.
      throw SegmentStoreError.bucket(problem).rpcError(node)
    } catch let error as SegmentStoreError {
      if case .damaged = error { segments.noteBad([name]) }
      logger.error("shadow cannot be read", metadata: ["reason": "\(error)"])
      throw error.rpcError(node)
    }
  }

  func putBlocks(_ call: ServerCall<PutBlocksHeader, Empty>) async throws {
    let header = try await call.receiveMessage()
    let names = header.blocks.compactMap { BlockName($0.name) }
    let count = header.blocks.reduce(UInt64(0)) { $0.addingClamped($1.sizeBytes) }
    guard names.count == header.blocks.count, names.count <= BlockName.maximumCount,
      count <= BlockName.maximumBytes
    else {
      throw RPCError(.invalidArgument, "the blocks have invalid names, or exceed one call")
    }
    try await folder.checkRoom(for: count, isJournal: true)
    let (bytes, memory) = try await call.receiveBulk(
      count: count, maximum: BlockName.maximumBytes, entering: shadowsInMemory,
      workBytes: 3 * Int(count))
    defer { memory.leave() }
    let sealed = try await compute(sizeBytes: bytes.count) {
      var rest = bytes[...]
      return zip(names, header.blocks).map { name, block in
        defer { rest.removeFirst(Int(block.sizeBytes)) }
        return SealedBlock(name: name, bytes: Array(rest.prefix(Int(block.sizeBytes))))
      }
    }
    if let mark = header.mark { marks.see(mark, from: call.context.identity.node) }
    do { try await blocks.put(sealed, for: call.context.caller) } catch let error
      as SegmentStoreError
    {
      throw error.rpcError(node)
    }
    try await call.send(Empty())
  }

  func getBlock(_ call: ServerCall<BlockRequest, BlockHeader>) async throws {
    let request = try await call.receiveMessage()
    let key = request.key
    let asked = request.ranges.reduce(0) { $0 + Int($1.length) }
    guard request.ranges.count <= BlockName.maximumCount, asked <= 4 << 20,
      request.ranges.allSatisfy({ $0.key.count == BlockName.keyBytes && $0.length > 0 })
    else { throw RPCError(.invalidArgument, "the ranges are invalid, or exceed one call") }
    let size = asked > 0 ? asked : blocks.segments.store.payloadSizeBytes(ofKey: key) ?? 0
    let memory = try await shadowsInMemory.enter(sizeBytes: 2 * size, for: call.context.caller)
    defer { memory.leave() }
    do {
      guard let bytes = try await asked > 0 ? blocks.read(request.ranges) : blocks.read(key) else {
        throw RPCError(.noSuchShadow, "\(node) has no such block")
      }
      try await call.send(
        BlockHeader(name: Array(key.prefix(BlockName.byteCount)), sizeBytes: UInt64(bytes.count)))
      try await call.send(bulk: bytes)
    } catch let error as SegmentStoreError {
      throw error.rpcError(node)
    }
  }

  /// Runs a change of these shadows, or of these blocks. Throws unless the caller is a voter.
  func changing<Reply>(
    _ names: [[UInt8]], _ context: CallContext,
    _ change: (Set<[UInt8]>, ReopenableStore) async throws -> Reply
  ) async throws -> Reply {
    guard bulletin.withLock({ $0?.voters.contains(context.identity.node) }) != false else {
      throw noVoter(context)
    }
    try checkCount(names)
    let areBlocks = !names.isEmpty && names.allSatisfy { $0.count == BlockName.keyBytes }
    for name in names where !areBlocks { try check(name) }
    context.audit(detail: "\(names.count) \(areBlocks ? "blocks" : "shadows")")
    defer { if areBlocks { blocks.noteChange() } }
    do { return try await change(Set(names), areBlocks ? blocks.segments : segments) } catch let
      error as SegmentStoreError
    {
      throw error.rpcError(node)
    }
  }

  func delete(_ names: Set<[UInt8]>, in target: ReopenableStore, by master: String)
    async throws -> Empty
  {
    // Shadows may have expired since the last check.
    await checkTrash(after: master)
    let added = try await target.trash.add(
      names, at: maintenance.running.seconds, date: clock.storedDate)
    if added > 0 { deletions.withLock { $0.add(names) } }
    target.scrub.withLock { $0.badNames.subtract(names) }
    if maintenance.configuration.undoDays == 0 {
      for job in [maintenance, journalMaintenance] { job.wakeup.signal() }
    }
    guard target === segments else { return Empty() }
    await checkTrash(after: master)
    return Empty()
  }

  /// Raises an alarm if a large part of the shadows is deleted. A slave cannot tell a theft from a
  /// merge or a drain. So it leaves the alarm to a second master, if the cluster has one.
  private func checkTrash(after master: String) async {
    guard bulletin.withLock({ $0?.voters.count ?? 0 }) < 3 else { return }
    let deleted = segments.trash.totals.count
    try? await massDeletion.check(
      UInt64(deleted),
      of: UInt64(max(deleted, store.statistics().keys - segments.parts.furtherCount - deleted)),
      "shadows are deleted, the last ones by \(master); they are kept for"
        + " \(maintenance.configuration.undoDays) days")
  }

  private func find(_ prefixes: [[UInt8]]) throws(RPCError) -> ListShadowsReply {
    try checkCount(prefixes)
    return ListShadowsReply(
      names: prefixes.filter { $0.count == ShadowName.prefixBytes }.flatMap { prefix in
        store.keys(after: prefix, limit: ShadowName.maximumFound).filter {
          $0.count == Self.nameBytes && $0.starts(with: prefix)
        }
      })
  }

  private func listShadows(_ request: ListShadowsRequest) -> ListShadowsReply {
    let limit =
      request.limit == 0 ? Self.maximumListed : min(Int(request.limit), Self.maximumListed)
    if request.deleted {
      var reply = deletions.withLock { $0.page(after: request.after, limit: limit) }
      // Omit only restored shadows. With `undo_days = 0` the others expire before a master asks.
      reply.names = reply.names.filter {
        segments.trash.contains($0) || segments.parts.sizeBytes(of: $0) == nil
      }
      // A thief may have hidden a deletion behind many others. Only a reconciliation finds it then.
      if reply.hasGap, deletions.withLock({ $0.claimAudit() }) { segments.requestReconciliation() }
      return reply
    }
    var names = [[UInt8]]()
    var after = request.after
    let trash = segments.trash
    while names.count <= limit, !after.starts(with: StoredKey.partPrefix),
      case let keys = store.keys(after: after.isEmpty ? nil : after, limit: limit + 1),
      let last = keys.last
    {
      names += keys.filter {
        $0.count == Self.nameBytes && !trash.contains($0) && trash.parts.sizeBytes(of: $0) != nil
      }
      after = last
    }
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

  func status(freeBytes free: UInt64?) -> SlaveStatusReply {
    let statistics = store.statistics()
    let trash = segments.trash.totals
    let (mark, isVoid) = marks.status
    var reply = SlaveStatusReply(
      node: node,
      shadows: UInt64(max(0, statistics.keys - segments.parts.furtherCount - 2 * trash.count)),
      storedBytes: statistics.liveSizeBytes - min(statistics.liveSizeBytes, trash.sizeBytes),
      diskBytes: statistics.totalSizeBytes, freeBytes: free ?? 0, reserveBytes: folder.reserveBytes,
      instance: segments.instance, mark: mark, version: Build.version,
      deletedShadows: UInt64(trash.count), markIsVoid: isVoid)
    reply.runningSeconds = maintenance.running.seconds
    reply.journalStamp = blocks.stamp
    reply.takesGroups = true
    reply.undoDays = UInt32(maintenance.configuration.undoDays)
    reply.oldestDeletionSeconds =
      [segments, blocks.segments].compactMap { $0.trash.period?.lowerBound }.min() ?? 0
    segments.addCondition(to: &reply)
    blocks.segments.addCondition(to: &reply)
    segments.scrub.withLock { scrub in
      reply.lastFullScrubMilliseconds = scrub.progress.lastFullAt?.milliseconds ?? 0
      reply.scrubbedBytes = scrub.progress.position == .start ? 0 : scrub.progress.sizeBytes
      reply.scrubFindings = UInt64(max(scrub.findings, scrub.lastFindings))
      reply.badShadows = UInt64(scrub.badNames.count)
    }
    let ofJournal = blocks.segments.scrub.withLock { $0 }
    reply.lastFullScrubMilliseconds = min(
      reply.lastFullScrubMilliseconds, ofJournal.progress.lastFullAt?.milliseconds ?? 0)
    reply.scrubFindings += UInt64(max(ofJournal.findings, ofJournal.lastFindings))
    return reply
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
  /// Returns the error for the master, which tells it whether to use another slave, to retry later,
  /// or to give the shadow up.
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
