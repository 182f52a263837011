import Base
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing

/// Downloads from a daemon that ends its calls, as it does if their reader pauses.
@Suite(.calls) struct PausedReaderTests {
  private static let content: [UInt8] = Array(0..<100)
  private static let ids: [FileID] = [[1], [2]].map { FileID(marking: sha256($0)) }
  private static let slow = RPCError(.slowReader, "the reader does not read")

  private let network: TestNetwork
  private let server: Server
  private let site: Site
  /// For each call, the bytes after which it ends, and the digest that it states.
  private let plans = Locked<[(bytes: Int, digest: UInt8)]>([])

  init() throws {
    network = try TestNetwork()
    server = try network.serve(.imageUser, "mu-1") { [plans] router in
      router.streaming(ImageUserMethods.getFile) { call in
        let request = try await call.receiveMessage()
        let plan = plans.withLock { $0.isEmpty ? (bytes: 1000, digest: 0) : $0.removeFirst() }
        var room = plan.bytes
        for id in [request.fileID] + request.furtherIDs {
          let metadata = FileMetadata(fileDigest: [plan.digest])
          try await call.send(GetFileHeader(fileID: id, metadata: metadata, fileBytes: 100))
          try await call.send(bulk: Array(Self.content.prefix(room)))
          room -= 100
          if room < 0 { throw Self.slow }
        }
      }
      router.streaming(ImageUserMethods.getPixels) { call in
        let numbers = try await call.receiveMessage().frameNumbers
        for (at, number) in numbers.enumerated() {
          try await call.send(PixelsHeader(sizeBytes: 2))
          try await call.send(bulk: [UInt8(number)])
          if at == 1 { throw Self.slow }
          try await call.send(bulk: [0])
        }
      }
    }.server
    let channel = try network.channel(to: server.address, of: .imageUser, as: .web, "web-1")
    let person = try #require(Identity(uri: "sfmedir://test/main/reader/anna"))
    site = Site((channel, channel), for: person, reason: nil)
  }

  private func download() async throws -> [UInt8] {
    var bytes: [UInt8] = []
    _ = try await site.download(GetFileRequest(fileID: Self.ids[0].bytes)) { bytes += $1 }
    return bytes
  }

  @Test func filesGoOnAtTheByteAtWhichTheirCallHasEnded() async throws {
    plans.withLock { $0 = [(30, 0), (160, 0), (70, 0)] }
    let stream = FileStream(Self.ids.map { ($0, false) }, from: site)
    for id in Self.ids {
      #expect(try await stream.next().fileID == id.bytes)
      #expect(try await stream.read(100) == Self.content)
    }
    plans.withLock { $0 = [(30, 0), (60, 0)] }
    #expect(try await download() == Self.content)
    await network.stop([server])
  }

  @Test func framesGoOnToo() async throws {
    let (call, _) = try await site.pixels(GetPixelsRequest(frameNumbers: [7, 8]))
    var bytes: [UInt8] = []
    try await call.copy(count: 2) { bytes += $0 }
    #expect(try await call.nextHeader()?.sizeBytes == 2)
    try await call.relay(count: 2) { bytes += $0 }
    #expect(bytes == [7, 0, 8, 0])
    await network.stop([server])
  }

  @Test func aDownloadFailsIfItDoesNotAdvanceOrItsFileHasChanged() async throws {
    plans.withLock { $0 = [(30, 0), (30, 0)] }
    let stuck = await #expect(throws: RPCError.self) { try await download() }
    #expect(stuck?.reason == .slowReader)
    plans.withLock { $0 = [(30, 0), (100, 1)] }
    let changed = await #expect(throws: RPCError.self) { try await download() }
    #expect(changed?.code == .dataLoss)
    await network.stop([server])
  }
}
