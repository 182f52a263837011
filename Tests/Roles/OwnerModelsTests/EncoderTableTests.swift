import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Which encoder embeds which slices, also after removals and restarts.
@Suite(.calls, .teardown) struct EncoderTableTests {
  private func models(ct seed: UInt64?) throws -> ModelSet {
    let own = try seed.map { ["CT": PictureEncoder(try TestEncoder.model(seed: $0))] }
    return try ModelSet(
      TestImages.model(),
      encoders: EncoderTable(PictureEncoder(TestEncoder.model()), byModality: own ?? [:]))
  }

  /// A series of 61 slices, 1 mm apart.
  private let series = (0...60).map {
    slice(
      $0,
      [
        DicomTag(0x0020, 0x0037, .ds): #"1\0\0\0\1\0"#,
        DicomTag(0x0020, 0x0032, .ds): #"0\0\\#($0)"#,
      ]
    ).file()
  }

  /// The numbers of an object's files that have an embedding, and are not removed.
  private func embedded(_ view: CaseView) -> [UInt32] {
    view.visiblePictures.filter { !$0.sealedEmbedding.isEmpty }.map(\.file)
  }

  @Test func aModalityGetsItsEncoderAndReturnsToTheDefault() async throws {
    let fixture = try OwnerFixture(models: models(ct: nil))
    var ids: [[UInt8]] = []
    for (number, modality) in ["CT", "MR"].enumerated() {
      let file = slice(
        number, shade: number + 1, [.modality: modality, .seriesUID: "1.9.\(number)"])
      ids.append(try await fixture.store(file).fileID)
    }
    func encoders() async throws -> [UInt64] {
      [try await fixture.view(ids[0]), try await fixture.view(ids[1])].map(\.record.coding.encoder)
    }
    let standard = try TestEncoder.model().id
    #expect(try await fixture.daemon.recode() == (2, 0))

    let owner = try fixture.restarted(with: models(ct: 2))
    #expect(await owner.featureStatus().filesToEmbed == 2, "unread files count as waiting")
    #expect(try await owner.recode() == (1, 0))
    #expect(try await owner.recode() == (0, 0))
    #expect(try await encoders() == [TestEncoder.model(seed: 2).id, standard])

    #expect(try await fixture.restarted(with: models(ct: nil)).recode() == (1, 0))
    #expect(try await encoders() == [standard, standard])
  }

  @Test func aRemovedKeySliceIsReplacedWithoutAnotherUpload() async throws {
    let fixture = try OwnerFixture(models: models(ct: nil))
    let ids = try await fixture.store(all: series).map(\.fileID)
    _ = try await fixture.daemon.recode()
    let before = try await fixture.view(ids[0])
    let keys = Set(before.record.pictures.map(\.file))
    for file in before.record.files where keys.contains(file.number) {
      try await fixture.remove(file.fileID)
    }
    #expect(embedded(try await fixture.view(ids[0])).isEmpty)
    _ = try await fixture.daemon.recode()
    let after = embedded(try await fixture.view(ids[0]))
    #expect(after.count >= embedded(before).count - 1 && after.count >= 4)
  }

  /// An MR slice of noise. With `anatomy`, it also gets brighter from top to bottom.
  private func noise(_ number: Int, anatomy: Bool) -> [UInt8] {
    var set = slice(
      number,
      [
        .modality: "MR", DicomTag(0x0020, 0x0037, .ds): #"1\0\0\0\1\0"#,
        DicomTag(0x0020, 0x0032, .ds): #"0\0\\#(20 * number)"#,
      ])
    let numbers: [DicomTag: Int] = [
      .rows: 64, .columns: 64, .bitsAllocated: 8, .bitsStored: 8, .highBit: 7,
      .pixelRepresentation: 0,
    ]
    for (tag, value) in numbers { set.set(tag, value) }
    var random = SplitMix64(seed: UInt64(number))
    let pixels = (0..<64 * 64).map {
      Int.random(in: 1...100, using: &random) + (anatomy ? $0 / 32 : 0)
    }
    set.set(.pixelData, bytes: pixels.map { UInt8($0) })
    return set.file()
  }

  @Test(arguments: [true, false])
  func noiseIsNoKeySliceUnlessTheSeriesHasNothingElse(hasAnatomy: Bool) async throws {
    let fixture = try OwnerFixture(models: models(ct: nil))
    let slices = (0..<5).map { noise($0, anatomy: hasAnatomy && (1...3).contains($0)) }
    let id = try await fixture.store(all: slices)[0].fileID
    _ = try await fixture.daemon.recode()
    #expect(embedded(try await fixture.view(id)) == (hasAnatomy ? [1, 2, 3] : [0, 1, 2, 3, 4]))
    #expect(try await fixture.daemon.recode() == (0, 0))
  }

  @Test func aRestartDoesNotForgetTheMiddleSliceOrABox() async throws {
    let folder = try TemporaryDirectory()
    let slices = folder.path("key-slices")
    let fixture = try OwnerFixture(models: models(ct: nil)) { $0.slicesFolder = slices }
    func isEmbeddedAfterRestart(_ id: [UInt8]) async throws -> Bool {
      _ = try await fixture.restarted(with: models(ct: nil)).recode()
      let view = try await fixture.view(id)
      return view.record.files.contains { $0.fileID == id && embedded(view).contains($0.number) }
    }
    let middle = try await fixture.store(all: Array(series[...30]))[30].fileID
    let marked = try await fixture.store(all: Array(series[31...]))[29].fileID
    #expect(try await isEmbeddedAfterRestart(middle))
    #expect(try await !isEmbeddedAfterRestart(marked))
    let box = Label(key: "finding", value: "nodule", box: PictureRegion(width: 8, height: 8))
    _ = try await fixture.ask(
      ImageOwnerMethods.setLabels,
      .init(changes: [LabelChange(target: .init(name: .id(marked)), labels: [box])]))
    #expect(try await isEmbeddedAfterRestart(marked))
    #expect(try Runtime.disk.listDirectory(slices).isEmpty)
    withExtendedLifetime(folder) {}
  }
}
