import Base
import Messages
import SiteMessages
import TestSupport

@testable import RPC

/// Bytes that both sides of a simulated call know.
enum SimulatedBytes {
  private static let pool = SeededEntropy(seed: 42).bytes(1 << 20)

  static func slice(_ offset: Int, _ count: Int) -> [UInt8] { Array(pool[offset..<offset + count]) }

  static func draw(_ time: SimulatedTime, atMost count: Int) -> (offset: Int, count: Int) {
    let count = Int(time.random(in: 0...UInt64(count)))
    return (Int(time.random(in: 0...UInt64(pool.count - count))), count)
  }
}

/// What the caller asks the handler to do. It is sent as the name of a shadow.
struct HandlerInstruction {
  enum Mode: UInt8, CaseIterable { case whole, answersEarly, refusesInTheMiddle, piecemeal }

  var mode: Mode
  var offset: Int
  var count: Int

  var name: [UInt8] {
    var bytes = [mode.rawValue]
    bytes.append(bigEndian: UInt32(offset))
    bytes.append(bigEndian: UInt32(count))
    return bytes
  }

  init(_ mode: Mode, _ offset: Int, _ count: Int) {
    self.mode = mode
    self.offset = offset
    self.count = count
  }

  init(name: [UInt8]) throws(RPCError) {
    guard name.count == 9, let mode = Mode(rawValue: name[0]) else {
      throw RPCError(.invalidArgument, "invalid instruction")
    }
    func number(_ start: Int) -> Int {
      name[start..<start + 4].reduce(0) { $0 << 8 | Int($1) }
    }
    self.init(mode, number(1), number(5))
  }

  var bytes: [UInt8] { SimulatedBytes.slice(offset, count) }
}

/// Handlers that pause, answer early, or fail in the middle. They must not outlive their calls.
final class SimulatedService: ServerInterceptor, @unchecked Sendable {
  static let refusal = RPCError(.notFound, "refused in the middle", reason: .noSuchShadow)
  private let time: SimulatedTime
  private let report: (String) -> Void
  private(set) var begun = 0
  private(set) var ended = 0

  init(_ time: SimulatedTime, report: @escaping (String) -> Void) {
    self.time = time
    self.report = report
  }

  func begins(_ context: CallContext) throws(RPCError) { begun += 1 }
  func ended(_ context: CallContext, _ record: CallRecord) { ended += 1 }

  private func pauseRandomly(_ milliseconds: UInt64 = 30) async throws {
    guard time.random(in: 0...2) > 0 else { return }
    try await time.sleep(nanoseconds: time.random(in: 0...milliseconds * 1_000_000))
  }

  private func watched<Result>(
    _ context: CallContext, _ body: () async throws -> Result
  ) async throws -> Result {
    defer {
      if time.nowNanoseconds > context.deadlineNanoseconds {
        report("\(context.method) ran past its deadline")
      }
    }
    return try await body()
  }

  func register(on router: inout Router) {
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply(shadows: 42) }
    router.unary(SlaveCloudMethods.listShadows) { [self] request, context in
      try await watched(context) {
        try await pauseRandomly()
        return ListShadowsReply(names: [request.after])
      }
    }
    router.streaming(SlaveCloudMethods.putShadow) { [self] call in
      try await watched(call.context) { try await put(call) }
    }
    router.streaming(SlaveCloudMethods.getShadow) { [self] call in
      try await watched(call.context) { try await get(call) }
    }
    router.streaming(ImageUserMethods.queryImages) { [self] call in
      try await watched(call.context) { try await echo(call) }
    }
  }

  private func put(_ call: ServerCall<PutShadowHeader, PutShadowReply>) async throws {
    let header = try await call.receiveMessage()
    let instruction = try HandlerInstruction(name: header.name)
    try await pauseRandomly()
    var received: [UInt8] = []
    switch instruction.mode {
    case .whole:
      received = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 20)
    case .answersEarly: received = instruction.bytes
    case .refusesInTheMiddle:
      _ = try await call.receive()
      throw Self.refusal
    case .piecemeal:
      while case .bulk(let bytes) = try await call.receive() {
        received += bytes
        try await pauseRandomly(5)
      }
    }
    try await call.send(PutShadowReply(existed: received == instruction.bytes))
  }

  private func get(_ call: ServerCall<GetShadowRequest, GetShadowHeader>) async throws {
    let instruction = try HandlerInstruction(name: try await call.receiveMessage().names[0])
    try await call.send(GetShadowHeader(bodyBytes: UInt64(instruction.count)))
    try await pauseRandomly()
    let bytes = instruction.bytes
    guard instruction.mode != .whole else {
      try await call.send(bulk: bytes)
      return
    }
    let half = bytes.count / 2
    try await call.send(bulk: Array(bytes[..<half]))
    if instruction.mode == .refusesInTheMiddle { throw Self.refusal }
    try await pauseRandomly()
    try await call.send(bulk: Array(bytes[half...]))
  }

  private func echo(_ call: ServerCall<QueryImagesHeader, QueryReply>) async throws {
    while let part = try await call.receive() {
      try await pauseRandomly(5)
      switch part {
      case .message(let header):
        let result = QueryResult(fileBytes: header.fileBytes)
        try await call.send(QueryReply(content: .result(result)))
      case .bulk(let bytes): try await call.send(bulk: bytes)
      }
    }
  }
}
