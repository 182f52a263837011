import Base
import Messages
import SiteMessages
import TestSupport

@testable import RPC

/// A random call of a simulated client, and the check of its answer.
struct SimulatedCall: Sendable {
  enum Shape: UInt64, CaseIterable {
    case status, list, put, get, getInPieces, echo

    var isUnary: Bool { self == .status || self == .list }
  }

  /// The call succeeded with a wrong answer.
  struct WrongAnswer: Error { let what: String }

  let shape: Shape
  let instruction: HandlerInstruction
  let options: CallOptions

  static func draw(_ time: SimulatedTime) -> SimulatedCall {
    let shape = Shape(rawValue: time.random(in: 0...UInt64(Shape.allCases.count - 1)))!
    let mode = HandlerInstruction.Mode(rawValue: UInt8(time.random(in: 0...9)))
    // Most bodies are small. Some fill every window several times.
    let most = [100, 5000, 300_000][Int(time.random(in: 0...2))]
    let bytes = SimulatedBytes.draw(time, atMost: shape == .list ? 10_000 : most)
    var options = CallOptions(
      timeout: .nanoseconds(
        Int64(
          time.random(in: 0...2) == 0
            ? time.random(in: 1_000_000...2_000_000_000) : Simulation.longTimeoutNanoseconds)))
    options.waitsForReady = time.random(in: 0...1) == 0
    return SimulatedCall(
      shape: shape, instruction: HandlerInstruction(mode ?? .whole, bytes.offset, bytes.count),
      options: options)
  }

  func make(on channel: Channel, _ time: SimulatedTime) async throws {
    switch shape {
    case .status:
      let reply = try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
      try expect(reply.shadows == 42)
    case .list:
      let request = ListShadowsRequest(after: instruction.bytes)
      let reply = try await channel.unary(SlaveCloudMethods.listShadows, request, options)
      try expect(reply.names == [instruction.bytes])
    case .put: try await put(on: channel)
    case .get, .getInPieces: try await get(on: channel, time)
    case .echo: try await echo(on: channel, time)
    }
  }

  private func expect(_ isRight: Bool, _ what: String = "a wrong answer") throws {
    if !isRight { throw WrongAnswer(what: "\(shape): \(what)") }
  }

  private func put(on channel: Channel) async throws {
    let call = try await channel.open(SlaveCloudMethods.putShadow, options)
    do {
      try await call.send(
        PutShadowHeader(name: instruction.name, bodyBytes: UInt64(instruction.count)))
      try await call.send(bulk: instruction.bytes)
      try await call.finishSending()
    } catch {
      // An answer that came before everything was sent is valid. If there is none, this throws the
      // call's error.
    }
    try expect(try await call.receiveOnly().existed, "the server received other bytes")
    try expect(instruction.mode != .refusesInTheMiddle, "a refusal was lost")
  }

  private func get(on channel: Channel, _ time: SimulatedTime) async throws {
    let call = try await channel.open(SlaveCloudMethods.getShadow, options)
    try await call.sendLast(GetShadowRequest(names: [instruction.name]))
    guard let header = try await call.receiveMessage() else { throw WrongAnswer(what: "no header") }
    try expect(header.bodyBytes == UInt64(instruction.count))
    guard shape == .getInPieces else {
      let bytes = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 20)
      try expect(bytes == instruction.bytes, "other bytes")
      try expect(try await call.receive() == nil, "more than announced")
      return
    }
    var received: [UInt8] = []
    while case .bulk(let bytes) = try await call.receive() {
      received += bytes
      try await time.sleep(nanoseconds: time.random(in: 0...Self.longestPauseNanoseconds))
      // Some callers drop the call before its end.
      if time.random(in: 0...40) == 0 { return }
    }
    try expect(received == instruction.bytes, "other bytes in pieces")
  }

  static let longestPauseNanoseconds: UInt64 = 20_000_000

  private func echo(on channel: Channel, _ time: SimulatedTime) async throws {
    let call = try await channel.open(ImageUserMethods.queryImages, options)
    for round in 0..<time.random(in: 0...5) {
      try await call.send(QueryImagesHeader(fileBytes: round))
      try expect(
        try await call.receiveMessage()?.result?.fileBytes == round, "answer of another round")
      let bytes = SimulatedBytes.slice(instruction.offset, min(instruction.count, 20_000))
      try await call.send(bulk: bytes)
      let back = try await call.receiveBulk(count: UInt64(bytes.count), maximum: 1 << 20)
      try expect(back == bytes, "wrong echo")
    }
    try await call.finishSending()
    try expect(try await call.receive() == nil, "more than was sent")
  }
}
