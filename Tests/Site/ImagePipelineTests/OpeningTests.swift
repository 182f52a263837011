import Base
import ImageTestSupport
import Keys
import Messages
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import Testing

@testable import ImagePipeline

/// Records and contents from a dishonest master or owner.
@Suite(.calls) struct OpeningTests {
  private let object: TestObject

  init() async throws { object = try await TestObject(TestFiles.series(2), into: "research") }

  private func read(_ record: ObjectRecord, at site: String) throws -> [UInt8] {
    let file = try CaseView(record, keys: TestImages.keys(site: site)).open(record.files[0])
    return try file.decrypt(object.content(of: 0), permit: file.custodyPermit)
  }

  @Test func onlyAPermitThatNamesTheFileOpensIt() async throws {
    let record = try object.answer()
    let view = try CaseView(record, keys: TestImages.keys())
    let file = try view.open(record.files[0])
    let sealed = object.content(of: 0)
    let source: SealedSource = { range in BulkReader(count: range.count) { Array(sealed[range]) } }
    func permit(naming id: FileID?) throws -> Permit {
      try Gate.decide(view.gateCase(of: id, nil), for: .browsing).get()
    }
    for other in [try permit(naming: nil), try permit(naming: object.fileIDs[1])] {
      #expect(throws: PipelineError.self) { try file.decrypt(sealed, permit: other) }
      await #expect(throws: PipelineError.self) {
        try await file.content(permit: other, from: source, wholeFileBytes: 1 << 20)
      }
      await #expect(throws: PipelineError.self) {
        try await file.header(permit: other, from: source)
      }
    }
    #expect(try file.decrypt(sealed, permit: permit(naming: file.id)) == TestFiles.series(2)[0])
  }

  @Test func filesFromBeforeAKeyRotationOpen() throws {
    let file = try object.opened(keys: TestImages.keys(imageVersions: 2))
    #expect(
      try file.decrypt(object.content(of: 0), permit: file.custodyPermit) == TestFiles.series(2)[0])
  }

  @Test func errorsTellAMissingKeyFromAWrongOne() async throws {
    let error = #expect(throws: PipelineError.self) {
      try object.opened(keys: TestImages.keys(seed: 9))
    }
    #expect(error?.rpcError.reason == .sealBroken)
    let newer = try await TestObject([TestImages.png()], keys: TestImages.keys(imageVersions: 2))
    #expect(throws: PipelineError.keyMissing(TestImages.imageKey, version: 2)) {
      try newer.opened()
    }
  }

  @Test(arguments: ["main", "north"]) func eachChangedFieldOfARecordIsDetected(site: String)
    async throws
  {
    let other = try await TestObject(TestFiles.series(2, number: 2), into: "research").answer()
    var changes: [(inout ObjectRecord) -> Void] = [
      { $0.objectID = other.objectID }, { $0.objectID = [1] }, { $0.site = "south" },
      { $0.fileCount = 1 }, { $0.fileCount = .max }, { $0.pictures[0].file = 2 },
      { $0.files = other.files }, { $0.files[0].number = 1 }, { $0.files[1].number = .max },
      { $0.files[0].fileID = $0.files[1].fileID }, { $0.files[0].fileID = [] },
      { $0.files[0].salt = $0.files[1].salt }, { $0.files[0].salt = [] },
      { $0.files[0].sealed = $0.files[1].sealed }, { $0.files[0].sealed = nil },
      { $0.files.reverse() }, { $0.rows = other.rows }, { $0.rows.append($0.rows[0]) },
      { $0.rows.remove(at: 0) }, { $0.rows.remove(at: 1) }, { $0.rows.remove(at: 2) },
      { $0.rows[0].facts?.removed = [1] },
    ]
    let own: [WritableKeyPath<ObjectRecord, [UInt8]>] = [
      \.sealedSummary, \.rows[0].sealed, \.files[0].sealed!.sealedIdentity,
      \.files[0].sealed!.sealedRemainder,
    ]
    let shared: [WritableKeyPath<ObjectRecord, [UInt8]>] = [
      \.sharedSummary, \.rows[0].shared, \.rows[1].shared, \.rows[2].shared,
    ]
    for seal in (site == "main" ? own : shared) + [\.files[0].sealed!.sealedMetadata] {
      changes += [
        { $0[keyPath: seal][20] ^= 1 }, { $0[keyPath: seal][0] = 9 }, { $0[keyPath: seal] = [] },
        { $0[keyPath: seal] = other[keyPath: seal] },
      ]
    }
    let honest = try object.answer()
    _ = try read(honest, at: site)
    for (number, change) in changes.enumerated() {
      var record = honest
      change(&record)
      #expect(throws: PipelineError.self, "change \(number)") { try read(record, at: site) }
    }
  }

  @Test(arguments: ["main", "north"]) func aSoleFileCannotBeListedUnderAnotherID(site: String)
    async throws
  {
    var sole = try await TestObject([TestImages.png()], into: "research")
    _ = try sole.view(at: site)
    sole.record.files[0].fileID = object.fileIDs[0].bytes
    #expect(throws: PipelineError.self) { try sole.view(at: site) }
  }

  @Test func changedContentsAreDetected() throws {
    let file = try object.opened()
    let content = object.content(of: 0)
    var forged = [[], object.content(of: 1)]
    for position in [0, 30, 47, 48, 100, content.count - 1] {
      forged.append(content)
      forged[forged.count - 1][position] ^= 0x10
    }
    for bytes in forged {
      let error = #expect(throws: PipelineError.self) {
        try file.decrypt(bytes, permit: file.custodyPermit)
      }
      #expect(error?.rpcError.code == .dataLoss)
    }
  }

  /// Seals metadata that an owner would never create. Authentication alone does not detect them.
  private func readCrafted(_ change: (inout FileMetadata) -> Void) throws {
    var record = try object.answer()
    var metadata = try object.opened(keys: TestImages.keys(site: "north")).metadata
    change(&metadata)
    let key = ObjectKeys(own: try #require(object.rows[0].objectKey)).shared
    let sealed = PartCipher(describing: record.files[0], under: key).seal(metadata)
    record.files[0].sealed?.sealedMetadata = sealed
    _ = try read(record, at: "north")
  }

  @Test func digestAndSizesOfAFileAreChecked() {
    #expect(throws: PipelineError.digestMismatch) { try readCrafted { $0.fileDigest[0] ^= 1 } }
    #expect(throws: PipelineError.self) { try readCrafted { $0.fileBytes = .max } }
    #expect(throws: PipelineError.self) { try readCrafted { $0.attachedBytes = .max } }
  }

  @Test func maliciousFileNamesAreRefused() throws {
    try readCrafted { $0.fileName = "ok.png" }
    for name in ["../../etc/passwd", "..", "a\u{1b}[2J", String(repeating: "x", count: 256)] {
      let error = #expect(throws: PipelineError.self) { try readCrafted { $0.fileName = name } }
      #expect(error?.rpcError.reason == .malformedRecord)
    }
  }
}
