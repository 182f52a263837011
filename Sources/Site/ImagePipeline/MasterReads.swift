import Base
import Cases
import Messages
import RPC

/// Sends read requests to the masters. The leader has the current state. Any other master has a
/// slightly older one.
public struct MasterReads: Sendable {
  private let leader: ServiceClient
  private let any: ServiceClient?
  private let link: MasterLink

  /// Creates a sender of read requests from clients of the masters.
  ///
  /// - Parameter any: a client for whichever master answers. If nil, only the leader is asked.
  public init(leader: ServiceClient, any: ServiceClient? = nil, link: MasterLink = MasterLink()) {
    self.link = link
    self.leader = leader
    self.any = any
  }

  /// Sends a read request to the masters. If an older state is allowed, any master may answer, so
  /// reads continue while there is no leader.
  ///
  /// - Parameters:
  ///   - maximumAgeMilliseconds: how old the answering master's state may be. 0 requires the
  ///     current state, which only the leader has.
  ///   - context: the context of the client's request that is being served, with its deadline.
  ///   - body: makes the read request with the client that it gets. It may run several times.
  public func ask<Answer: Sendable>(
    maximumAgeMilliseconds: UInt64, within context: CallContext,
    _ body: @escaping @Sendable (ServiceClient) async throws -> Answer
  ) async throws -> Answer {
    guard maximumAgeMilliseconds > 0, let any else {
      try await link.require(context)
      return try await link.run {
        try await context.retrying(attempts: 4) { try await body(leader) }
      }
    }
    if let outage = link.outage, await !reachesAnyMaster(within: context) {
      throw outage
    }
    do {
      return try await context.retrying(attempts: 2) { try await body(any) }
    } catch let old as RPCError where Self.mayBeOtherwiseNow(old) {
      // The other master's state may be too old, or a file may have been added or deleted since.
      // Ask the leader.
      do { return try await body(leader) } catch let error as RPCError
        where error.code == .unavailable
      {
        throw old.code == .unavailable ? error : old
      }
    }
  }

  /// Returns a function that fetches byte ranges of a file's encrypted content from the masters.
  /// After a failure it continues at the first missing byte.
  ///
  /// - Parameters:
  ///   - fileID: the file to read.
  ///   - object: the object whose copy of the file is wanted, or nil for any object that has the
  ///     file.
  ///   - maximumAgeMilliseconds: how old the answering master's state may be; 0 asks the leader.
  ///   - outwaitsCuts: whether a short cut of the link only delays the transfer.
  ///   - context: a function that returns the call context, with the deadline, for each range.
  public func source(
    of fileID: FileID, in object: ObjectID? = nil, maximumAgeMilliseconds: UInt64 = 0,
    outwaitsCuts: Bool = true, within context: @escaping @Sendable () -> CallContext
  ) -> SealedSource {
    { range in
      let rest = Locked(range)
      let context = context()
      let running = Locked<ClientCall<FetchFilesRequest, FetchFilesHeader>?>(nil)
      @Sendable func open(_ master: ServiceClient) async throws
        -> ClientCall<FetchFilesRequest, FetchFilesHeader>
      {
        if let call = running.withLock({ $0.take() }) { return call }
        let call = try await master.open(
          MasterCloudMethods.fetchFiles, CallOptions(within: context))
        try await call.sendLast(
          FetchFilesRequest(
            fileIDs: [fileID.bytes], maximumAgeMilliseconds: maximumAgeMilliseconds,
            range: ByteRange(rest.withLock { $0 }), objectID: object?.bytes ?? []))
        _ = try await call.receiveMessage()
        return call
      }
      @Sendable func nextPiece() async throws -> [UInt8] {
        let age = maximumAgeMilliseconds
        let (call, piece) = try await ask(maximumAgeMilliseconds: age, within: context) { master in
          let call = try await open(master)
          guard case .bulk(let piece) = try await call.receive() else {
            throw RPCError(.internalError, "the master sent too little of \(fileID)")
          }
          return (call, piece)
        }
        // A cut can discard a piece that has arrived, so only a returned one counts.
        running.withLock { $0 = call }
        rest.withLock { $0 = $0.dropFirst(piece.count) }
        return piece
      }
      return BulkReader(count: range.count) {
        do { return try await nextPiece() } catch let error as RPCError
          where error.reason == .mastersUnreachable && outwaitsCuts
        {
          guard await link.outwaitDoubt() else { throw error }
          return try await nextPiece()
        }
      }
    }
  }

  /// Whether any master answers within a second. A follower may still answer while there is no
  /// leader.
  public func reachesAnyMaster(within context: CallContext) async -> Bool {
    guard let master = any, !link.isCut else { return false }
    let request = CompletionRequest(
      digits: String(repeating: "0", count: 32),
      maximumAgeMilliseconds: Outage.longest.wholeMilliseconds)
    do {
      _ = try await master.unary(
        MasterCloudMethods.completeID, request, CallOptions(within: context, atMost: .seconds(1)))
      return true
    } catch { return error.isAnswer }
  }

  private static func mayBeOtherwiseNow(_ error: RPCError) -> Bool {
    switch error.code {
    case .cancelled, .deadlineExceeded, .invalidArgument, .permissionDenied, .unauthenticated: false
    default: true
    }
  }
}

extension CallContext {
  /// Returns a call context for a step of background work that no client waits for. Its deadline is
  /// `seconds` from now.
  public static func background(seconds: Int = 120) -> CallContext {
    CallContext(
      method: "background", caller: nil,
      deadlineNanoseconds: Runtime.clock.monotonicNanoseconds()
        + Duration.seconds(seconds).wholeNanoseconds)
  }
}
