import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import PictureReading
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// The background work of an owner with an encoder.
@Suite(.calls, .teardown) struct EmbeddingTests {
  @Test func theBacklogSurvivesARestartAndAnotherEncoderNeedsNoUpload() async throws {
    let model = try TestImages.model()
    var encoder = try TestEncoder.model()
    let fixture = try OwnerFixture(
      models: ModelSet(model, encoder: encoder))
    var ids: [[UInt8]] = []
    for index in 0..<3 { ids.append(try await fixture.store(TestImages.png(index)).fileID) }
    #expect(await fixture.daemon.featureStatus().filesToEmbed == 3, "uploads do not embed")

    for seed: UInt64 in [1, 2] {
      encoder = try TestEncoder.model(seed: seed)
      #expect(try await fixture.restarted(with: model, encoder: encoder).recode() == (3, 0))
      for id in ids {
        let picture = try await fixture.view(id).record.pictures[0]
        #expect(picture.encoder == encoder.id && picture.sealedEmbedding.count == 797)
      }
    }
    // Without an encoder, new codes leave the embeddings as they are.
    #expect(try await fixture.restarted(with: TestImages.model(seed: 8)).recode() == (3, 0))
    let picture = try await fixture.view(ids[0]).record.pictures[0]
    #expect(picture.encoder == encoder.id)
    #expect(try await fixture.hasRegions(ids[0]))
    // A damaged embedding blocks no new codes, and is computed again.
    var damaged = try await fixture.view(ids[0]).record
    let revision = damaged.revision
    damaged.pictures[0].sealedEmbedding[99] ^= 1
    damaged.pictures[0].sealedRegions = Array(repeating: 1, count: 2141)
    let change = RecodedObject(
      objectID: damaged.objectID, previousDigest: revision, pictures: damaged.pictures)
    // The masters refuse a call that has one malformed object. The others must not wait for it.
    let malformed = RecodedObject(
      objectID: [1], previousDigest: revision, pictures: damaged.pictures)
    #expect(try await fixture.owner.setCodes([malformed, change]) == 1)
    let owner = fixture.restarted(with: model, encoder: encoder)
    #expect(try await owner.jobs.pass("re-code") == (3, 0))
    #expect(await owner.featureStatus().filesToEmbed == 1)
    #expect(try await owner.recode() == (1, 0))
  }

  @Test func oneDecodingGivesASecondInputOnlyForATurnedPicture() throws {
    func picture(_ orientation: String) throws -> Reading.Picture {
      let file = slice(1, [DicomTag(0x0020, 0x0037, .ds): orientation]).file()
      let job = ReadJob(
        .middle, previewSide: 8, encoderInput: .init(side: 32), encodesAsShown: true)
      return try PictureReader.read(file, job).picture
    }
    let upright = try picture(#"1\0\0\0\1\0"#)
    let turned = try picture(#"-1\0\0\0\-1\0"#)
    #expect(upright.shownInput == nil)
    #expect(turned.shownInput == upright.encoderInput)
    #expect(turned.encoderInput == upright.encoderInput.reversed())
  }

  @Test(arguments: [false, true])
  func theMiddleOfASeriesAndAMarkedSliceAreSearchable(withEncoder: Bool) async throws {
    let encoder = withEncoder ? try TestEncoder.model() : nil
    let fixture = try OwnerFixture(models: ModelSet(TestImages.model(), encoder: encoder))
    let position = DicomTag(0x0020, 0x0032, .ds)
    let orientation = DicomTag(0x0020, 0x0037, .ds)
    let files = (0...60).map {
      slice($0, [orientation: #"1\0\0\0\1\0"#, position: #"0\0\\#($0)"#]).file()
    }
    let middle = try await fixture.store(all: Array(files[...30]))[30].fileID
    func picture(_ id: [UInt8]) async throws -> SearchablePicture? {
      _ = try await fixture.daemon.recode()
      let record = try await fixture.view(id).record
      let file = try #require(record.files.first { $0.fileID == id })
      return record.pictures.first { $0.file == file.number }
    }
    #expect(try await picture(middle) == nil)
    let last = try await fixture.store(all: Array(files[31...]))[29].fileID
    #expect(try await picture(middle)?.sealedEmbedding.isEmpty == !withEncoder)
    #expect(try await picture(last) == nil)
    let label = Label(key: "finding", value: "nodule", box: PictureRegion(width: 8, height: 8))
    _ = try await fixture.ask(
      ImageOwnerMethods.setLabels,
      .init(changes: [LabelChange(target: .init(name: .id(last)), labels: [label])]))
    #expect(try await picture(last)?.sealedEmbedding.isEmpty == !withEncoder)
  }
}
