import Base
import Messages
import RPC

extension AuditLog {
  /// Registers the RPC methods with which auditors search and copy the audit journal.
  ///
  /// - Parameter keeper: Opens the pieces that an auditor has read from the slaves, if this daemon
  ///   can.
  public func register(on router: inout Router, keeper: (any AuditKeeper)? = nil) {
    let service = AuditService(node: node, journal: journal, keptEnd: keptEnd, keeper: keeper)
    router.streaming(AuditJournalMethods.searchAudit) { try await service.search($0) }
    router.streaming(AuditJournalMethods.copyAudit) { try await service.copy($0) }
  }
}

/// The part of the key control entity that seals the audit on the slaves.
public protocol AuditKeeper: Sendable {
  /// Returns the records of a piece, or nil if it was altered or has an unknown key.
  func open(_ piece: AuditPiece) -> [UInt8]?
  /// Takes this daemon's own entries, as ``AuditSender/Relay`` describes.
  func relay(own request: RelayAuditRequest) async throws -> RelayAuditReply?
}

/// Reads the journal for auditors.
private struct AuditService: Sendable {
  /// The most concurrent calls of one caller. Each call holds a segment in memory.
  private static let maximumCallsOfCaller = 2
  private static let replyBytes = 512 << 10

  let node: Identity
  let journal: AuditJournal
  let keptEnd: Locked<AuditEnd?>
  let keeper: (any AuditKeeper)?
  let reading = BlockingQueue()
  let running = Locked<[Identity: Int]>([:])

  /// Returns the site to whose entries an auditor is limited because the journal of `node`
  /// covers other sites too, or nil if the auditor may read all entries.
  private func limit(of auditor: Identity, at node: Identity) -> String? {
    node.role.servesOneSite || auditor.site == Identity.mainSite ? nil : auditor.site
  }

  func search(_ call: ServerCall<AuditFilter, AuditMatches>) async throws {
    let filter = try await call.receiveMessage()
    let ids = filter.fileIDs
    guard ids.count <= AuditFilter.maximumFiles,
      ids.count == 1 || ids.allSatisfy({ $0.count == FileID.byteCount })
    else {
      throw RPCError(
        .invalidArgument, "a search names up to \(AuditFilter.maximumFiles) ids, or one prefix")
    }
    let first = ids.first ?? []
    let others = ids.count > 1 ? "and \(ids.count - 1) more" : ""
    call.context.audit(
      detail: [Array(first.prefix(32)).hex, others, filter.person.harmless(300)]
        .filter { !$0.isEmpty }.joined(separator: " "))
    // Ids cannot be guessed, and a site must see who else has opened its files.
    let namesFile = 2 * first.count >= IDPrefix.shownDigits
    let auditor = call.context.identity
    func send(_ segment: AuditSegment, of node: Identity) async throws {
      let site = namesFile ? nil : limit(of: auditor, at: node)
      for reply in await reading.run({ Self.matches(filter, of: site, in: segment) }) {
        try await call.send(reply)
      }
    }
    guard filter.pieces.isEmpty else {
      let (writer, segment, isWhole) = try await open(filter.pieces, for: auditor)
      if !isWhole { try await call.send(AuditMatches(damaged: true)) }
      return try await send(segment, of: writer)
    }
    if let end = keptEnd.withLock({ $0 }),
      let first = try await reading.run({ try journal.folder.firstSequence() })
    {
      try await call.send(
        AuditMatches(held: AuditSpan(node: node.uri, end: end, firstSequence: first)))
    }
    try await forEachSegment(call.context, newestFirst: true) { try await send($0, of: node) }
  }

  /// Returns the records of those pieces that open. All pieces must be of one daemon.
  private func open(_ pieces: [AuditPiece], for auditor: Identity) async throws -> (
    writer: Identity, records: AuditSegment, isWhole: Bool
  ) {
    let nodes = Set(pieces.map { $0.statedSpan?.node ?? "" })
    guard let keeper, nodes.count == 1, let writer = nodes.first.flatMap({ Identity(uri: $0) })
    else {
      throw RPCError(.invalidArgument, "the key control entity opens pieces, of one daemon a call")
    }
    guard !writer.role.servesOneSite || writer.site == auditor.site else {
      throw RPCError(.otherSite, "auditors of that daemon's site read its audit")
    }
    let opened = await reading.run { pieces.compactMap(keeper.open) }
    let records = AuditSegment(number: 0, bytes: opened.reduce(into: []) { $0 += $1 })
    return (writer, records, opened.count == pieces.count)
  }

  func copy(_ call: ServerCall<Empty, AuditSegmentHeader>) async throws {
    _ = try await call.receiveMessage()
    guard limit(of: call.context.identity, at: node) == nil else {
      throw RPCError(.otherSite, "this journal covers all sites; auditors of 'main' verify it")
    }
    try await forEachSegment(call.context, newestFirst: false) { segment in
      try await call.send(
        AuditSegmentHeader(number: segment.number, sizeBytes: UInt64(segment.bytes.count)))
      try await call.send(bulk: segment.bytes)
    }
  }

  private func forEachSegment(
    _ context: CallContext, newestFirst: Bool, _ body: (AuditSegment) async throws -> Void
  ) async throws {
    defer { _ = count(-1, context.identity) }
    guard count(1, context.identity) <= Self.maximumCallsOfCaller else {
      throw RPCError(.resourceExhausted, "this caller reads the audit already; try again later")
    }
    try await context.commitAudit()
    // If the disk has been full since the start, nothing was flushed, and all files are old.
    let flushed = journal.status.flushed
    let end = flushed == JournalPosition() ? JournalPosition(segment: .max) : flushed
    let numbers = try await reading.run { try journal.folder.numbers() }
    for number in newestFirst ? numbers.reversed() : numbers where number <= end.segment {
      try Task.checkCancellation()
      let segment = try await reading.run {
        try journal.folder.read(from: JournalPosition(segment: number), before: end)
      }
      try await body(segment)
    }
  }

  private func count(_ change: Int, _ caller: Identity) -> Int {
    running.withLock { running in
      let count = running[caller, default: 0] + change
      running[caller] = count == 0 ? nil : count
      return count
    }
  }

  private static func matches(_ filter: AuditFilter, of site: String?, in segment: AuditSegment)
    -> [AuditMatches]
  {
    let ids = Set(filter.fileIDs)
    var replies: [AuditMatches] = []
    var reply = AuditMatches()
    var bytes = 0
    for piece in segment.pieces().reversed() {
      if case .damage = piece { reply.damaged = true }
      guard case .record(let record) = piece, var entry = record.entry, filter.matches(entry),
        site ?? entry.site == entry.site
      else { continue }
      if let first = filter.fileIDs.first {
        entry.files.removeAll { !$0.starts(with: first) && !ids.contains($0) }
        if entry.files.isEmpty { continue }
      }
      reply.entries.append(entry)
      bytes += record.range.count
      if bytes >= replyBytes {
        replies.append(reply)
        reply = AuditMatches()
        bytes = 0
      }
    }
    return reply.entries.isEmpty && !reply.damaged ? replies : replies + [reply]
  }
}
