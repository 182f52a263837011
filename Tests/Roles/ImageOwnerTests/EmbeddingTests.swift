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
    let model = try TestImages.model()
    var encoder = try TestEncoder.model()
    let fixture = try OwnerFixture(
      network: await .withRealMaster(), models: ModelSet(model, encoder: encoder))
    var ids: [[UInt8]] = []
    for index in 0..<3 { ids.append(try await fixture.store(TestImages.png(index)).fileID) }
    try await fixture.owner.countCodes()
    #expect(fixture.owner.backlog.withLock { $0.imagesToEmbed } == 3, "uploads do not embed")

    for seed: UInt64 in [1, 2] {
      encoder = try TestEncoder.model(seed: seed)
      #expect(try await fixture.restarted(with: model, encoder: encoder).recode() == (3, 0))
      for id in ids {
        let picture = try await fixture.owner.record(id, .background()).pictures[0]
        #expect(picture.encoder == encoder.id && picture.sealedEmbedding.count == 801)
      }
    }
    // Without an encoder, new codes leave the embeddings as they are.
    #expect(try await fixture.restarted(with: TestImages.model(seed: 8)).recode() == (3, 0))
    let picture = try await fixture.owner.record(ids[0], .background()).pictures[0]
    #expect(picture.encoder == encoder.id && picture.sealedRegions.count == 2145)
    // A damaged embedding blocks no new codes, and is computed again.
    var damaged = try await fixture.owner.record(ids[0], .background())
    let revision = damaged.revision
    damaged.pictures[0].sealedEmbedding[99] ^= 1
    let change = RecodedObject(fileID: ids[0], previousDigest: revision, pictures: damaged.pictures)
    // The masters refuse a call that has one malformed image. The others must not wait for it.
    let malformed = RecodedObject(fileID: [1], previousDigest: revision, pictures: damaged.pictures)
    #expect(try await fixture.owner.setCodes([malformed, change]) == 1)
    let owner = fixture.restarted(with: model, encoder: encoder)
    #expect(try await owner.recode() == (3, 1))
    #expect(try await owner.recode() == (1, 0))
    await fixture.stop()
  }
}
