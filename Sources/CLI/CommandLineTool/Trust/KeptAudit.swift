import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// The audit that the slaves keep. The leader reads its sealed pieces, and the key control entity
/// opens and searches them (docs/formats/kept-audit.md).
struct KeptAudit {
  /// The spans of each daemon whose audit this auditor may read, in the order of their URIs.
  private(set) var daemons: [(node: Identity, spans: [AuditSpan])] = []
  /// Why the list is incomplete, or nil.
  private(set) var failure: CommandFailure?
  private let cluster: ClusterConnection
  private let options: CallOptions

  init(_ cluster: ClusterConnection, _ connection: ConnectionOptions) async {
    self.cluster = cluster
    options = CallOptions(timeout: .seconds(connection.timeout ?? 3600))
    do {
      let spans = try await read(ReadAuditRequest(), timeout: cluster.timeouts.small) { call in
        var spans: [AuditSpan] = []
        while let reply = try await call.receiveMessage() { spans += reply.spans }
        return spans
      }
      daemons = Dictionary(grouping: spans, by: \.node).sorted { $0.key < $1.key }
        .compactMap { uri, spans in Identity(uri: uri).map { ($0, spans) } }
    } catch {
      failure = CommandFailure(error, during: "listing the audit on the slaves")
    }
  }

  /// Searches a daemon's pieces up to the number `last`, oldest first.
  ///
  /// - Parameter body: Gets some pieces, and the matches among them; these are `damaged` if a piece
  ///   does not open. It returns whether to continue.
  /// - Returns: Whether the slaves have all these pieces.
  func search(
    _ node: Identity, through last: UInt64, _ filter: AuditFilter, since: UInt64,
    _ body: ([AuditPiece], AuditMatches) -> Bool
  ) async throws -> Bool {
    let keyControl = cluster.keyControl()
    let request = ReadAuditRequest(node: node.uri, throughPiece: last, sinceMilliseconds: since)
    var done: UInt64 = 0
    return try await read(request, timeout: options.timeout) { call in
      var isWhole = true
      while let reply = try await call.receiveMessage() {
        if reply.hasLost { isWhole = false }
        var filter = filter
        // After a failover the call begins again.
        let pieces = reply.pieces.filter { $0.statedSpan?.lastPiece ?? 0 > done }
        guard let end = pieces.last?.statedSpan else { continue }
        // The mark of lost pieces has nothing to open.
        filter.pieces = pieces.filter { $0.statedSpan?.lostThrough ?? 0 == 0 }
        let matches = filter.pieces.isEmpty ? .init() : try await open(filter, at: keyControl)
        done = end.lastPiece
        guard body(pieces, matches) else { break }
      }
      return isWhole
    }
  }

  /// Calls the leader. A stream begins before a follower can refuse it, so this repeats the call.
  private func read<Value>(
    _ request: ReadAuditRequest, timeout: Duration,
    _ receive: (ClientCall<ReadAuditRequest, ReadAuditReply>) async throws -> Value
  ) async throws -> Value {
    let masters = try cluster.remote(.master)
    let deadline = Instant.now + cluster.timeouts.small
    while true {
      do {
        return try await masters.stream(
          MasterCloudMethods.readAudit, request, timeout: timeout, receive)
      } catch let error as RPCError
        where (error.notLeader != nil || error.reason == .leadershipChanges) && .now < deadline
      {
        try await Runtime.clock.sleep(for: .milliseconds(50))
      }
    }
  }

  private func open(_ filter: AuditFilter, at keyControl: Channel) async throws -> AuditMatches {
    let call = try await keyControl.open(AuditJournalMethods.searchAudit, options)
    defer { call.cancel() }
    try await call.sendLast(filter)
    var all = AuditMatches()
    while let reply = try await call.receiveMessage() {
      all.entries += reply.entries
      if reply.damaged { all.damaged = true }
    }
    return all
  }
}
