import Base
import Keys
import Messages
import RPC

/// Reads and commits the rows of a daemon's own site at the leader.
public struct SiteRows: Sendable {
  private let site: String
  private let keys: KeySource
  private let master: ServiceClient
  private let knownLevel = Locked(ClusterLevel.first)

  /// The size limit of one answer, which bounds the memory that a master can take.
  private static let maximumBytes = 512 << 20

  public init(site: String, keys: KeySource, master: ServiceClient) {
    self.site = site
    self.keys = keys
    self.master = master
  }

  /// Throws `LevelTooLow` while the cluster is below the level that changes need. Once the cluster
  /// has reached that level, the method makes no call.
  ///
  /// - Parameter role: this daemon's role. Only an owner may make a lookup, which is cheaper than
  ///   the cluster's status.
  public func requireLevel(as role: Role = .imageOwner, _ context: CallContext) async throws {
    if try await hasLevel(ClusterLevel.ofTypedRows, as: role, context) { return }
    throw RPCError(
      .levelTooLow,
      "the cluster is at level \(ClusterLevel.first), where this version only reads; install it on"
        + " all machines, then run 'sfmedir admin upgrade'")
  }

  /// Throws `LevelTooLow` while the cluster is below the level that some work of an owner needs.
  package func requireLevel(_ level: UInt32, for work: String, _ context: CallContext) async throws
  {
    if try await hasLevel(level, context) { return }
    throw RPCError(.levelTooLow, "\(work) needs level \(level); run 'sfmedir admin upgrade'")
  }

  /// Whether the cluster has reached a level. Once it has, the method makes no call.
  package func hasLevel(_ needed: UInt32, as role: Role = .imageOwner, _ context: CallContext)
    async throws -> Bool
  {
    if knownLevel.withLock({ $0 }) >= needed { return true }
    let present = try await level(as: role, context)
    knownLevel.withLock { $0 = max($0, present) }
    return present >= needed
  }

  /// Asks the leader for the cluster's level.
  package func level(as role: Role = .imageOwner, _ context: CallContext) async throws -> UInt32 {
    let stated: UInt32?
    if role == .imageOwner {
      let request = LookupRequest(typedNames: [Array(repeating: 0, count: ObjectLimits.tokenBytes)])
      stated = try await collect(MasterCloudMethods.lookup, request, context).last?.level
    } else {
      stated = try await context.retrying {
        try await master.unary(
          MasterCloudMethods.clusterStatus, Empty(), CallOptions(within: context))
      }.level
    }
    return max(ClusterLevel.first, stated ?? 0)
  }

  /// Reads rows from the leader. Returns them encrypted, with a cipher that has the keys that they
  /// need, the number of days for which changes can be undone, and whether the request's
  /// `firstRows` has left out rows.
  ///
  /// - Parameter isWanted: a filter that gets the versions of one row, and saves memory by dropping
  ///   unwanted rows as they arrive. The first and the last row of each reply message are always
  ///   kept, because their versions may continue in another message. So the result can still have
  ///   unwanted rows.
  public func read(
    _ request: ReadRowsRequest, _ context: CallContext,
    wanting isWanted: (@Sendable ([SealedRow], RowCipher) -> Bool)? = nil
  ) async throws
    -> (rows: [SealedRow], cipher: RowCipher, undoDays: UInt32, isCut: Bool)
  {
    let replies = try await collect(MasterCloudMethods.readRows, request, context) { reply in
      guard let isWanted else { return }
      let rows = reply.rows
      let cipher = RowCipher(site: site, keys: await keys.ring(opening: rows, at: site))
      // These two rows may have further versions in other messages.
      let ends = [rows.first?.name, rows.last?.name]
      reply.rows = try await compute {
        Dictionary(grouping: rows, by: \.name)
          .filter { ends.contains($0.key) || isWanted($0.value, cipher) }.flatMap(\.value)
      }
    }
    let rows = replies.flatMap(\.rows)
    let cipher = RowCipher(site: site, keys: await keys.ring(opening: rows, at: site))
    return (rows, cipher, replies.last?.undoDays ?? 0, replies.contains(where: \.isCut))
  }

  /// Calls a streaming method of the leader, and returns all its replies. Starts again after a
  /// transient failure. `reduce` may drop unneeded parts of each reply on arrival, to save memory.
  /// Throws if the remaining replies exceed 512 MiB.
  public func collect<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ context: CallContext,
    reducing reduce: @Sendable (inout Reply) async throws -> Void = { _ in }
  ) async throws -> [Reply] {
    try await context.retrying {
      let call = try await master.open(method, CallOptions(within: context))
      try await call.sendLast(request)
      var replies: [Reply] = []
      var bytes = 0
      while var reply = try await call.receiveMessage() {
        try await reduce(&reply)
        bytes += reply.encodedByteCount + MemoryLayout<Reply>.stride
        guard bytes <= Self.maximumBytes else {
          throw RPCError(.outOfRange, "this selects too much for one command; select a part")
        }
        replies.append(reply)
      }
      return replies
    }
  }

  /// Encrypts and commits new versions of rows. Throws `RowChanged` if another commit came first.
  @discardableResult
  public func commit(_ rows: [PlainRow], _ context: CallContext) async throws -> CommitReply {
    try await sealing(rows) { try await send($0, context) }
  }

  /// Commits all rows without a version conflict, and returns the indices of the conflicting rows.
  /// If a batch has a conflict, each half is committed separately.
  package func commitUnchanged(_ rows: ArraySlice<PlainRow>, _ context: CallContext) async throws
    -> [Int]
  {
    do {
      try await commit(Array(rows), context)
      return []
    } catch let refusal as RPCError where refusal.reason == .rowChanged {
      let half = rows.count / 2
      if half == 0 { return Array(rows.indices) }
      return try await commitUnchanged(rows.prefix(half), context)
        + commitUnchanged(rows.dropFirst(half), context)
    }
  }

  /// Sends a commit of rows to the leader, and repeats it until the leader answers or the caller
  /// has given up.
  public func send(_ commit: RowCommit, _ context: CallContext) async throws -> CommitReply {
    try await context.retrying {
      try await context.confirmCallerWaits()
      return try await master.unary(MasterCloudMethods.commit, commit, CallOptions(within: context))
    }
  }

  /// Encrypts rows and passes their commit to `send`. If the masters refuse the commit because one
  /// of its keys has been rotated, fetches the new keys and tries again, up to three times.
  public func sealing<Reply>(_ rows: [PlainRow], _ send: (RowCommit) async throws -> Reply)
    async throws -> Reply
  {
    func sealed() async throws -> RowCommit {
      let names = Set(rows.map(\.facts.collection)).map { CollectionName(site: site, stated: $0) }
      let ring = try await keys.ring(meeting: Set(names.map { .current(.image($0)) }))
      let cipher = RowCipher(site: site, keys: ring)
      return try await compute(sizeBytes: rows.count << 13) { try cipher.commit(of: rows) }
    }
    for _ in 0..<3 {
      do { return try await send(sealed()) } catch let refusal as RPCError
        where refusal.reason == .keyClosed
      {
        try await keys.refresh()
      }
    }
    return try await send(sealed())
  }
}
