import Base
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct ShadowFeedTests {
  private let sharing = Sharing(threshold: 2, shadowCount: 4)
  private let key = SecretBytes(randomCount: ShadowTags.keyByteCount, entropy: SystemEntropy())

  private func splitter() throws -> ShadowSplitter {
    try BaiScheme().splitter(
      secret: SystemEntropy().bytes(3 << 20), sharing: sharing,
      imageID: try #require(ImageID(SystemEntropy().bytes(16))), epoch: 1,
      entropy: SystemEntropy(), tagKey: key)
  }

  private func read(_ body: ShadowBody) async throws -> [UInt8] {
    var bytes: [UInt8] = []
    while bytes.count < body.byteCount { for piece in try await body.next() { bytes += piece } }
    return bytes
  }

  @Test func onlyPiecesThatASlaveStillNeedsAreHeld() async throws {
    let feed = ShadowFeed(try splitter())
    await feed.close(3)
    let first = try await feed.body(0).next().count
    #expect(await feed.waiting.map { $0?.count } == [0, first, first, nil])
    #expect(await feed.tags == nil)
    // Two slaves take nothing, and the third gets its whole shadow.
    #expect(try await read(feed.body(1)).count == feed.bodyByteCount)
  }

  @Test func aRebuiltShadowWithAWrongTagIsNotStored() async throws {
    let harness = try await MasterHarness(slaves: 1, background: false)
    let splitter = try splitter()
    let feed = ShadowFeed(splitter)
    let sources = [
      Shadow(header: splitter.headers[0], body: try await read(feed.body(0))),
      Shadow(header: splitter.headers[1], body: try await read(feed.body(1))),
    ]
    let tags = try #require(await feed.tags)
    for (tag, stored) in [(tags[3], 0), (tags[2], 1)] {
      let repairer = try BaiScheme().repairer(
        lost: 3, headers: sources.map(\.header), threshold: 2,
        expectedTags: ShadowTags(key: key, tags: [1: tags[0], 2: tags[1], 3: tag]))
      try? await ShadowWriter(slaves: harness.master.slaves).write(
        ShadowBody(repairer, from: sources), named: tag, to: "scs-1", .init(timeout: .seconds(60)))
      #expect(try await Int(harness.shadowsOnSlaves()) == stored)
      #expect(harness.accepts("scs-1", for: .repair))
    }
  }

  @Test(arguments: ShadowSchemes.names) func largeImagesAreStored(scheme: String) async throws {
    let harness = try await MasterHarness(sharing: sharing, scheme: scheme)
    #expect(try await harness.returns(try await harness.store(TestImage(seed: 1, bytes: 3 << 20))))
  }
}
