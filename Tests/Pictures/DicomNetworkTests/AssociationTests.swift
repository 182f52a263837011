import Base
import Dicom
import TestScheduling
import Testing

@testable import DicomNetwork
@testable import Transport

@Suite(.calls) final class AssociationTests: Sendable {
  /// A peer that sends its bytes as long as they are read, and never reads.
  private final class DeafPeer: ByteTransport {
    var input: ArraySlice<UInt8> = []
    private var isPaused = false

    override func pauseReading(_ isPaused: Bool) { self.isPaused = isPaused }

    override func start() {
      owner?.transportIsReady(nil)
      while !isPaused, !input.isEmpty {
        input.prefix(4096).withUnsafeBytes { owner?.transportReceived($0) }
        input = input.dropFirst(4096)
      }
    }

    override func close() {
      owner = nil
      super.close()
    }
  }

  private let loop = EventLoop(name: "test")
  private let opening = PDU.request(
    Negotiation(from: "A", to: "B", proposing: [Syntax(DicomUID.secondaryCapture)])
  ).encoded

  deinit { loop.stop() }

  private func connect(_ input: [UInt8]) async -> (association: Association, taken: Int) {
    await withCheckedContinuation { continuation in
      loop.execute { [loop] in
        let peer = DeafPeer(loop: loop)
        peer.input = input[...]
        let association = Association(peer, timeout: .milliseconds(10))
        continuation.resume(returning: (association, input.count - peer.input.count))
      }
    }
  }

  @Test func readingPausesIfNobodyTakesTheInput() async {
    let (association, taken) = await connect([UInt8](repeating: 4, count: 1 << 20))
    association.abort()
    #expect(taken == PDU.maximumBytes + 4096)
  }

  @Test func smallUnitsLeaveInLargeWrites() async throws {
    var request = Negotiation(from: "A", to: "B", proposing: [Syntax(DicomUID.secondaryCapture)])
    request.maximumBytes = 4096
    let writes = await withCheckedContinuation { continuation in
      loop.execute { [loop, request] in
        let peer = DeafPeer(loop: loop)
        peer.input = PDU.request(request).encoded[...]
        let association = Association(peer, timeout: .seconds(100))
        nonisolated(unsafe) let transport = peer
        Task {
          _ = try? await association.receiveRequest(within: .seconds(100))
          try? await association.accept { $1.first }
          try? await association.send(data: [UInt8](repeating: 0, count: 150_000))
          loop.execute {
            var sizes: [Int] = []
            while transport.takeOutput(limit: 64 << 10, { bytes, _ in sizes.append(bytes.count) }) {
            }
            association.abort()
            continuation.resume(returning: sizes)
          }
        }
      }
    }
    #expect(writes.count == 3 && writes.reduce(0, +) > 150_000)
  }

  @Test(arguments: 0..<3) func everyWaitTimesOut(step: Int) async {
    let association = await connect(step == 0 ? Array(opening.prefix(20)) : opening).association
    await #expect(throws: AssociationError.timeout) {
      _ = try await association.receiveRequest(within: .milliseconds(10))
      try await association.accept { $1.first }
      if step == 1 { _ = try await association.receiveCommand() }
      if step == 2 { try await association.send(data: [UInt8](repeating: 0, count: 300 << 10)) }
    }
  }
}
