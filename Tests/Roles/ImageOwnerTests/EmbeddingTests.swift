import Base
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import ImageOwner

/// The background work of an owner with an encoder, and a real master.
@Suite(.calls) struct EmbeddingTests {
  @Test func theBacklogSurvivesARestartAndAnotherEncoderNeedsNoUpload() async throws {
    let first = try OwnerFixture(network: await .withRealMaster())
    var set = ModelSet(try TestImages.model(), encoder: try TestEncoder.model())
    first.owner.models.replace(with: set)
    var ids: [[UInt8]] = []
    for index in 0..<3 { ids.append(try await first.store(TestImages.png(index)).imageID) }
    try await first.owner.countCodes()
    #expect(first.owner.models.backlog?.imagesToEmbed == 3, "uploads do not embed")

    await first.server.shutdown(graceMilliseconds: 100)
    let second = try OwnerFixture(network: first.network)
    let workers = Workers(clock: ManualClock(), logger: CapturedLog().logger)
    second.owner.start(on: workers)
    for seed: UInt64 in [1, 2] {
      set.encoder = try TestEncoder.model(seed: seed)
      second.owner.models.replace(with: set)
      await TestSupport.eventually { second.owner.models.backlog?.imagesToEmbed == 0 }
      for id in ids {
        let picture = try await second.owner.record(id, .background()).pictures[0]
        #expect(picture.encoder == set.encoder?.id && picture.sealedEmbedding.count == 801)
      }
    }
    // Without an encoder, new codes leave the embeddings as they are.
    await workers.stop()
    second.owner.models.replace(with: ModelSet(try TestImages.model(seed: 8)))
    #expect(try await second.owner.recode(to: second.owner.models.set) == (3, 0))
    let picture = try await second.owner.record(ids[0], .background()).pictures[0]
    #expect(picture.encoder == set.encoder?.id && picture.sealedRegions.count == 2145)
    // A damaged embedding blocks no new codes, and is computed again.
    var damaged = try await second.owner.record(ids[0], .background())
    let revision = damaged.revision
    damaged.pictures[0].sealedEmbedding[99] ^= 1
    let change = RecodedImage(imageID: ids[0], previousDigest: revision, pictures: damaged.pictures)
    // The masters refuse a call that has one malformed image. The others must not wait for it.
    let malformed = RecodedImage(imageID: [1], previousDigest: revision, pictures: damaged.pictures)
    #expect(try await second.owner.setCodes([malformed, change]) == 1)
    second.owner.models.replace(with: set)
    #expect(try await second.owner.recode(to: set) == (3, 1))
    #expect(try await second.owner.recode(to: set) == (1, 0))
    await first.network.stop([second.server])
  }
}
