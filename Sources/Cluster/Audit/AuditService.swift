import Base
import Messages
import RPC

extension AuditLog {
  /// Registers the RPC methods with which auditors search and copy the audit journal.
  public func register(on router: inout Router) {
    let service = AuditService(node: node, journal: journal)
    router.streaming(AuditJournalMethods.searchAudit) { try await service.search($0) }
    router.streaming(AuditJournalMethods.copyAudit) { try await service.copy($0) }
  }
}

/// Reads the journal for auditors.
private struct AuditService: Sendable {
  /// The most concurrent calls of one caller. Each call holds a segment in memory.
  private static let maximumCallsOfCaller = 2
  private static let replyBytes = 512 << 10

  let node: Identity
  let journal: AuditJournal
  let reading = BlockingQueue()
  let running = Locked<[Identity: Int]>([:])

  /// Returns the site to whose entries an auditor is limited because this journal covers other
  /// sites too, or nil if the auditor may read all entries.
  private func limit(of auditor: Identity) -> String? {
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
    let site = namesFile ? nil : limit(of: call.context.identity)
    try await forEachSegment(call.context, newestFirst: true) { segment in
      for reply in await reading.run({ Self.matches(filter, of: site, in: segment) }) {
        try await call.send(reply)
      }
    }
  }

  func copy(_ call: ServerCall<Empty, AuditSegmentHeader>) async throws {
    _ = try await call.receiveMessage()
    guard limit(of: call.context.identity) == nil else {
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
