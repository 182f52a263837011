import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Which copies of an instance are versions, and which are only other encodings.
@Suite(.calls, .teardown) struct VersionTests {
  private let fixture: OwnerFixture
  private let spacing = DicomTag(0x0028, 0x0030, .ds)

  init() throws { fixture = try OwnerFixture() }

  @Test func eachCorrectedAttributeMakesAVersion() async throws {
    var set = slice(1, [spacing: "1\\1"])
    let region = DicomTag(0x0008, 0x2220, .sq)
    let corrections: [(inout DataSet) -> Void] = [
      { $0.set(spacing, "0.5\\0.5") }, { $0.set(.issuer, "OWN") }, { $0.set(.issuer, "SEASIDE") },
      { $0.set(region, items: [DataSet([.codeMeaning: "Left"])]) },
      { $0.set(region, items: [DataSet([.codeMeaning: "Right"])]) },
      { $0.set(DicomTag(0x0028, 0x1050, .ds), "40") }, { $0[.bodyPart] = nil },
      { $0.setPrivate([0, 1]) }, { $0.setPrivate([0, 0]) },
      { $0.setPrivate([7, 7], group: 0x7FE1) },
      { $0.setPrivate([7, 8], group: 0x7FE1) },
    ]
    var former = try await fixture.store(set).fileID
    var versions = [set]
    for correct in corrections {
      correct(&set)
      let reply = try await fixture.store(set)
      #expect(reply.removedIDs == [former])
      #expect(try await fixture.fetch(reply.fileID).file == set.file())
      former = reply.fileID
      versions.append(set)
    }
    for old in versions.dropLast() {
      let reply = try await fixture.store(old.implicitFile)
      #expect(reply.existed || reply.droppedReason == "InstanceReplaced")
      #expect(try await fixture.listed().map(\.fileID) == [former])
    }
  }

  @Test func otherSpellingsOfTheSameContentAreStoredAlready() async throws {
    var set = slice(1, [spacing: "1\\1", .characterSet: "ISO_IR 192", .patientName: "Müller^Jo"])
    set.setPrivate([1, 2])
    let first = try await fixture.store(set).fileID
    let spellings: [(inout DataSet) -> Void] = [
      { $0.set(spacing, "1.00\\ 1e0") }, { $0.set(.patientName, "Müller^Jo^^") },
      { $0.set(.studyDescription, "") }, { $0.set(DicomTag(0x0008, 0x0054, .ae), "PACS") },
      { $0.set(DicomTag(0x0008, 0x0000, .ul), 99) },
      { $0.set(DicomTag(0x0008, 0x2111, .st), "Lossless JPEG compression, ratio 2") },
      {
        $0.set(.characterSet, "ISO_IR 100")
        $0.set(.patientName, bytes: [0x4D, 0xFC] + Array("ller^Jo ".utf8))
      },
      { $0.setPrivate(nil) },
      {
        $0.setPrivate(nil)
        $0.setPrivate([1, 2], block: 0x11)
      },
    ]
    for respell in spellings {
      var copy = set
      respell(&copy)
      for file in [copy.file(), copy.implicitFile] {
        let reply = try await fixture.store(file)
        #expect(reply.existed && reply.fileID == first)
      }
    }
  }

  @Test func aCopyThatWouldTradePrivateAttributesIsRefused() async throws {
    var original = slice()
    original.setPrivate([1, 2])
    try await fixture.store(original)
    var stripped = slice()
    stripped.setPrivate([3, 4], group: 0x0903)
    #expect(await fixture.refusal(stripped.file())?.reason == .lossyCorrection)
  }

  @Test func aLossyCopyMustShowTheSamePicture() async throws {
    let lossy = try await fixture.store(slice().compressedWithLoss).fileID
    #expect(await fixture.refusal(slice(shade: 2).file())?.reason == .instanceConflict)
    let original = try await fixture.store(slice())
    #expect(original.removedIDs == [lossy])
    #expect(try await fixture.store(slice().compressedWithLoss).fileID == original.fileID)
    var marked = slice()
    let pixels = Array(marked.bytes(.pixelData) ?? [])
    marked.set(.pixelData, bytes: pixels.dropLast(32) + Array(repeating: 0, count: 32))
    for other in [slice(shade: 2), marked] {
      #expect(await fixture.refusal(other.compressedWithLoss.file())?.reason == .instanceConflict)
    }
  }

  @Test func aFileThatIsTooLargeForMemoryCanBeCorrected() async throws {
    var set = slice(1, [.patientName: "WRONG"])
    for side in [DicomTag.rows, .columns] { set.set(side, 2100) }
    set.set(.pixelData, bytes: Array(repeating: 7, count: 2100 * 2100))
    let wrong = try await fixture.store(set).fileID
    #expect(try await fixture.store(set.implicitFile).existed)
    set.set(.patientName, "RIGHT")
    #expect(try await fixture.store(set).removedIDs == [wrong])
    set.set(.pixelData, bytes: Array(repeating: 8, count: 2100 * 2100))
    #expect(await fixture.refusal(set.file())?.reason == .instanceConflict)
  }

  @Test func aDocumentMovesWithACorrectionButIsNotOverwrittenFromAnotherStudy() async throws {
    var set = report("No fracture.")
    let first = try await fixture.store(set).fileID
    #expect(try await fixture.store(set.implicitFile).existed)
    var stranger = report("A fracture.")
    stranger.set(.studyUID, "1.9")
    #expect(await fixture.refusal(stranger.file())?.reason == .instanceConflict)
    set.set(.studyUID, "1.9")
    #expect(try await fixture.store(set).removedIDs == [first])
  }

  @Test func anUnseenVersionThatItsAttributesProveOlderIsDropped() async throws {
    func corrected(to name: String, from former: String, at time: String) -> DataSet {
      var record = DataSet([DicomTag(0x0400, 0x0562, .dt): time])
      record.set(DicomTag(0x0400, 0x0550, .sq), items: [DataSet([.patientName: former])])
      var set = slice(1, [.patientName: name])
      set.set(DicomTag(0x0400, 0x0561, .sq), items: [record])
      return set
    }
    try await fixture.store(corrected(to: "C", from: "B", at: "20260302"))
    for old in [slice(1, [.patientName: "B"]), corrected(to: "B", from: "A", at: "20260301")] {
      #expect(try await fixture.store(old).droppedReason == "InstanceReplaced")
    }
    #expect(try await fixture.store(corrected(to: "B", from: "C", at: "20260303")).removedIDs != [])
  }

  @Test func anOlderLosslessCopyIsRefusedAndNotDroppedBesideALossyOne() async throws {
    var record = DataSet([DicomTag(0x0400, 0x0562, .dt): "20260302"])
    record.set(DicomTag(0x0400, 0x0550, .sq), items: [DataSet([.patientName: "B"])])
    var corrected = slice(1, [.patientName: "C"]).compressedWithLoss
    corrected.set(DicomTag(0x0400, 0x0561, .sq), items: [record])
    try await fixture.store(corrected)
    #expect(await fixture.refusal(slice(1, [.patientName: "B"]).file())?.reason == .lossyCorrection)
  }

  @Test func aRepeatedFileNeedsNoFurtherCallAndNoShadow() async throws {
    let files = (1...20).map { slice($0).file() }
    try await fixture.store(all: files)
    // An owner's first change also asks for the cluster's level.
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 2)
    #expect(try await fixture.store(all: files).allSatisfy(\.existed))
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 3)
    #expect(fixture.master.calls(MasterCloudMethods.listFiles) == 0)
    #expect(fixture.master.calls(MasterCloudMethods.fetchFiles) == 0)
  }
}

extension DataSet {
  var implicitFile: [UInt8] { file(transferSyntax: TransferSyntax.implicitLittleEndian) }

  /// Sets one binary private attribute with its creator, or removes both.
  fileprivate mutating func setPrivate(
    _ value: [UInt8]?, group: UInt16 = 0x0019, block: UInt16 = 0x10
  ) {
    self[DicomTag(group, block, .lo)] = value.map { _ in .bytes(ArraySlice("VENDOR".utf8)) }
    self[DicomTag(group, block << 8 | 1, .us)] = value.map { .bytes($0[...]) }
  }
}
