import Base
import Messages
import RPC

/// Passes calls on to the real master. A test can count them, stop them, and falsify the answers.
public final class MasterProxy: Sendable {
  typealias Connect = @Sendable (Identity) async throws -> Channel

  private struct Hooks {
    var requests: [any WireMessage] = []
    var failures: [RPCError] = []
    var losesAnswer = false
    var gate: TestGate?
    var callsToStop = 0
    /// A `ReplyChange` for the method's reply.
    var change: (any Sendable)?
  }

  private enum ContentFault {
    case stopped(TestGate)
    case failed(RPCError)
    case spoiled
  }

  private struct State {
    var methods: [String: Hooks] = [:]
    var running = 0
    var uploads: [[UInt8]] = []
    var records: [@Sendable (inout ObjectRecord) -> Void] = []
    var contents: [[UInt8]: ContentFault] = [:]
    var changes = ChangeRewriter()
  }

  private let state = Locked(State())
  private let connect: Connect

  init(connect: @escaping Connect) { self.connect = connect }

  // MARK: Observation

  /// All requests in the order of arrival, including failed ones.
  public func requests<Request, Reply>(_ method: Method<Request, Reply>) -> [Request] {
    hooks(method.name) { $0.requests.compactMap { $0 as? Request } }
  }

  public func calls(_ method: some AnyMethod) -> Int { hooks(method.name) { $0.requests.count } }
  public var allCalls: Int { state.withLock { $0.methods.values.flatMap(\.requests).count } }
  public var runningCalls: Int { state.withLock { $0.running } }
  /// The encrypted bytes of every upload, including refused ones.
  public var uploads: [[UInt8]] { state.withLock { $0.uploads } }

  // MARK: Faults

  /// Makes the next calls of the method fail with these errors, before they reach the master.
  public func fail(_ method: some AnyMethod, with errors: [RPCError]) {
    hooks(method.name) { $0.failures = errors }
  }

  /// Lets the next call of the method take effect, but fail with UNAVAILABLE.
  public func loseAnswer(of method: some AnyMethod) { hooks(method.name) { $0.losesAnswer = true } }

  /// Stops the next calls of the method at the gate, before they reach the master.
  public func stop(_ method: some AnyMethod, at gate: TestGate, calls: Int = .max) {
    hooks(method.name) {
      $0.gate = gate
      $0.callsToStop = calls
    }
  }

  /// Sends the file's content only after the gate has opened. Its record is sent at once.
  public func stopBulk(of file: FileID, at gate: TestGate) { set(.stopped(gate), for: file) }

  /// Makes the file's content unavailable. Its record and description stay available.
  public func failContent(of file: FileID, with error: RPCError) { set(.failed(error), for: file) }

  /// Flips a bit in each piece of the file's content.
  public func spoilContent(of file: FileID) { set(.spoiled, for: file) }

  /// Changes every later record that names the file. The master does not send it again for that.
  public func alter(_ file: FileID, _ change: @escaping @Sendable (inout ObjectRecord) -> Void) {
    state.withLock {
      $0.records.append { if $0.files.contains(where: { $0.fileID == file.bytes }) { change(&$0) } }
    }
  }

  /// Changes every later message that the method returns.
  public func alter<Request, Reply>(
    _ method: Method<Request, Reply>, _ change: @escaping @Sendable (inout Reply) -> Void
  ) {
    hooks(method.name) { $0.change = ReplyChange(apply: change) }
  }

  /// Limits the objects in a message, so that listings and large changes take several messages.
  public func sendChanges(inMessagesOf count: Int) {
    state.withLock { $0.changes.objectsInMessage = count }
  }

  /// Replaces the messages of later calls of StreamChanges.
  public func alterChanges(_ change: @escaping @Sendable ([ObjectChanges]) -> [ObjectChanges]) {
    state.withLock { $0.changes.altered = change }
  }

  /// Makes every client start a new listing.
  public func beginAnotherHistory() { state.withLock { $0.changes.historyMask += 1 } }

  private func set(_ fault: ContentFault, for file: FileID) {
    state.withLock { $0.contents[file.bytes] = fault }
  }

  private func hooks<Value: Sendable>(_ method: String, _ body: (inout Hooks) -> Value) -> Value {
    state.withLock { body(&$0.methods[method, default: Hooks()]) }
  }

  // MARK: Service

  func register(on router: inout Router) {
    typealias Methods = MasterCloudMethods
    router.streaming(Methods.putObject) { try await self.putObject($0) }
    router.streaming(Methods.fetchFiles) { try await self.fetchFiles($0) }
    router.streaming(Methods.streamChanges) { try await self.streamChanges($0) }
    let all = registeredMethods.filter { $0.name.contains(".MasterCloud/") }
    for method in all where !router.methods.contains(method.name) {
      forward(method, on: &router)
    }
  }

  private func forward<Known: AnyMethod>(_ known: Known, on router: inout Router) {
    guard let method = known as? Method<Known.Request, Known.Reply> else { return }
    guard method.serverStreams else {
      return router.unary(method) { [self] request, context in
        try await pass(request, context) { master, options in
          try answer(await master.unary(method, request, options), context)
        }
      }
    }
    router.streaming(method) { [self] call in
      let request = try await call.receiveMessage()
      try await pass(request, call.context) { master, options in
        for reply in try await master.replies(method, request, options) {
          try await call.send(answer(reply, call.context))
        }
      }
    }
  }

  private func pass<Value>(
    _ request: some WireMessage, _ context: CallContext,
    _ body: (Channel, CallOptions) async throws -> Value
  ) async throws -> Value {
    state.withLock { $0.running += 1 }
    defer { state.withLock { $0.running -= 1 } }
    let gate = hooks(context.method) {
      $0.requests.append(request)
      $0.callsToStop -= 1
      return $0.callsToStop >= 0 ? $0.gate : nil
    }
    try await gate?.pass()
    let failure = hooks(context.method) { $0.failures.isEmpty ? nil : $0.failures.removeFirst() }
    if let failure { throw failure }
    var options = CallOptions(timeout: context.remaining)
    options.metadata = context.metadata
    return try await body(connect(context.identity), options)
  }

  private func answer<Reply: WireMessage>(_ honest: Reply, _ context: CallContext) throws -> Reply {
    let isLost = hooks(context.method) { exchange(&$0.losesAnswer, with: false) }
    if isLost { throw RPCError(.unavailable, "the answer was lost") }
    var reply = honest
    if var carrier = reply as? any RecordCarrier {
      for change in state.withLock({ $0.records }) { carrier.changeRecords(change) }
      reply = carrier as? Reply ?? reply
    }
    (hooks(context.method) { $0.change } as? ReplyChange<Reply>)?.apply(&reply)
    return reply
  }

  private func putObject(_ call: ServerCall<PutObjectHeader, PutObjectReply>) async throws {
    let header = try await call.receiveMessage()
    let count = header.group.reduce(header.record?.sealedBytes ?? 0) { $0 + $1.sealedBytes }
    let bytes = try await call.receiveBulk(count: count, maximum: 1 << 30)
    state.withLock { $0.uploads.append(bytes) }
    try await pass(header, call.context) { master, options in
      try await call.send(answer(master.put(header, bytes, options), call.context))
    }
  }

  private func fetchFiles(_ call: ServerCall<FetchFilesRequest, FetchFilesHeader>) async throws {
    var request = try await call.receiveMessage()
    try await pass(request, call.context) { master, options in
      let faults = request.withoutContent ? [:] : state.withLock { $0.contents }
      // A master may answer with the first files only. So a file with a fault comes alone.
      let sound = request.fileIDs.prefix { faults[$0] == nil }.count
      request.fileIDs = Array(request.fileIDs.prefix(max(1, sound)))
      let fault = request.fileIDs.first.flatMap { faults[$0] }
      if case .failed(let error) = fault { throw error }
      let inner = try await master.open(MasterCloudMethods.fetchFiles, options)
      try await inner.sendLast(request)
      while let part = try await inner.receive() {
        switch part {
        case .message(let header): try await call.send(answer(header, call.context))
        case .bulk(var bytes):
          if case .stopped(let gate) = fault { try await gate.pass() }
          if case .spoiled = fault, !bytes.isEmpty { bytes[bytes.count / 2] ^= 1 }
          try await call.send(bulk: bytes)
        }
      }
    }
  }

  private func streamChanges(_ call: ServerCall<StreamChangesRequest, ObjectChanges>) async throws {
    var request = try await call.receiveMessage()
    try await pass(request, call.context) { master, options in
      let rewriter = state.withLock { $0.changes }
      request.position = rewriter.masked(request.position)
      let honest = try await master.replies(MasterCloudMethods.streamChanges, request, options)
      for message in rewriter.rewritten(honest, after: request.position) {
        try await call.send(answer(message, call.context))
      }
    }
  }
}

private struct ReplyChange<Reply>: Sendable {
  let apply: @Sendable (inout Reply) -> Void
}

/// Divides and falsifies the messages of StreamChanges.
private struct ChangeRewriter {
  var objectsInMessage = Int.max
  /// The master does not recognise a position that a client got under another mask.
  var historyMask: UInt8 = 0
  var altered: @Sendable ([ObjectChanges]) -> [ObjectChanges] = { $0 }

  func masked(_ position: ChangePosition?) -> ChangePosition? {
    guard var position else { return nil }
    position.history = position.history.map { $0 ^ historyMask }
    return position
  }

  func rewritten(_ messages: [ObjectChanges], after start: ChangePosition?) -> [ObjectChanges] {
    var previous = masked(start)
    var pieces: [ObjectChanges] = []
    for var rest in messages {
      rest.position = masked(rest.position)
      let isListing = rest.startsAgain || previous?.listedThrough.isEmpty == false
      while rest.changes.count > objectsInMessage {
        var piece = rest
        piece.changes = Array(rest.changes.prefix(objectsInMessage))
        piece.position?.listedThrough = rest.changes[objectsInMessage - 1].objectID
        if !isListing { piece.position = previous }
        pieces.append(piece)
        rest.changes.removeFirst(objectsInMessage)
        rest.startsAgain = false
      }
      pieces.append(rest)
      previous = rest.position
    }
    return altered(pieces)
  }
}

/// An answer that has records.
private protocol RecordCarrier {
  mutating func changeRecords(_ change: (inout ObjectRecord) -> Void)
}

private protocol RecordList: RecordCarrier { var records: [ObjectRecord] { get set } }
private protocol SoleRecord: RecordCarrier { var record: ObjectRecord? { get set } }

extension RecordList {
  mutating func changeRecords(_ change: (inout ObjectRecord) -> Void) {
    for at in records.indices { change(&records[at]) }
  }
}

extension SoleRecord {
  mutating func changeRecords(_ change: (inout ObjectRecord) -> Void) {
    guard var changed = record else { return }
    change(&changed)
    record = changed
  }
}

extension FetchFilesHeader: RecordList {}
extension ListFilesReply: RecordList {}
extension LookupReply: RecordList {}
extension SearchResult: SoleRecord {}
extension ObjectChange: SoleRecord {}

extension ObjectChanges: RecordCarrier {
  fileprivate mutating func changeRecords(_ change: (inout ObjectRecord) -> Void) {
    for at in changes.indices { changes[at].changeRecords(change) }
  }
}
