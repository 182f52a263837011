import Base
import Enrollment
import ImageCipher
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import Testing

@Suite(.calls) struct OpeningTests {
  let sealed: SealedObject
  let other: SealedObject
  let keys = TestImages.keys(imageVersions: 2)
  var opener: ImageOpener { ImageOpener(keys: keys) }

  init() throws {
    let sealer = ImageSealer(owner: "mo-1", model: try TestImages.model(), keys: keys)
    sealed = try sealer.seal(IncomingFile(bytes: TestImages.png(), path: "a.png", labels: []))
    other = try sealer.seal(IncomingFile(bytes: TestImages.png(1), path: "b.png", labels: []))
  }

  private func refusal(_ change: (inout ObjectRecord) -> Void) -> PipelineError? {
    var record = sealed.record
    change(&record)
    do throws(PipelineError) {
      _ = try opener.open(record)
      return nil
    } catch {
      return error
    }
  }

  @Test func opensImagesFromBeforeAKeyRotation() throws {
    let old = try ImageSealer(
      owner: "mo-1", model: TestImages.model(), keys: TestImages.keys(imageVersions: 1)
    ).seal(IncomingFile(bytes: TestImages.png16(), path: "a.png", labels: []))
    #expect(old.record.imageKeyVersion == 1)
    #expect(sealed.record.imageKeyVersion == 2)
    #expect(try opener.file(from: old.bytes, of: opener.open(old.record)) == TestImages.png16())
  }

  @Test func errorsNameTheWrongKey() {
    let stranger = ImageOpener(keys: TestImages.keys(seed: 9, imageVersions: 2))
    #expect(throws: PipelineError.otherKey(TestImages.imageKey, version: 2)) {
      try stranger.open(sealed.record)
    }
    let late = ImageOpener(keys: TestImages.keys(imageVersions: 1))
    #expect(throws: PipelineError.keyMissing(TestImages.imageKey, version: 2)) {
      try late.open(sealed.record)
    }
    let answer = PipelineError.sealBroken("the data key").rpcError
    #expect((answer.code, answer.reason) == (.dataLoss, .sealBroken))
  }

  @Test func detectsChangedRecords() throws {
    #expect(refusal { _ in } == nil)
    #expect(refusal { $0.wrappedDataKey[40] ^= 1 } == .sealBroken("the data key"))
    #expect(
      refusal { $0.wrappedDataKey = other.record.wrappedDataKey } == .sealBroken("the data key"))
    #expect(refusal { $0.sealedTags = other.record.sealedTags } == .sealBroken("the tags"))
    #expect(refusal { $0.sealedTags[20] ^= 1 } == .sealBroken("the tags"))
    // All fields of another image with this id, or with another owner's name.
    #expect(refusal { $0.fileID = other.record.fileID } == .sealBroken("the data key"))
    #expect(refusal { $0.owner = "mo-2" }?.rpcError.reason == .otherKey)
    #expect(
      refusal { ($0.owner, $0.imageKeyFingerprint) = ("mo-2", []) } == .sealBroken("the data key"))
    #expect(
      refusal { ($0.collection, $0.imageKeyFingerprint) = ("research", []) }
        == .sealBroken("the data key"))
    for change: (inout ObjectRecord) -> Void in [
      { $0.fileID = [1, 2, 3] }, { $0.wrappedDataKey = [] }, { $0.wrappedDataKey[0] = 9 },
      { $0.sealedTags = [] }, { $0.sealedTags[0] = 9 },
    ] { #expect(refusal(change)?.rpcError.reason == .malformedRecord) }
  }

  @Test func detectsChangedImages() throws {
    let record = try opener.open(sealed.record)
    for position in [0, 30, 47, 48, 500, sealed.bytes.count - 1] {
      var bytes = sealed.bytes
      bytes[position] ^= 0x10
      let error = #expect(throws: PipelineError.self) { try opener.file(from: bytes, of: record) }
      #expect(error?.rpcError.code == .dataLoss, "byte \(position)")
    }
    var bytes = sealed.bytes
    bytes[100] ^= 1
    #expect(throws: PipelineError.sealBroken("the encrypted image")) {
      try opener.file(from: bytes, of: record)
    }
    #expect(throws: PipelineError.sealBroken("the encrypted image")) {
      try opener.file(from: other.bytes, of: record)
    }
    let error = #expect(throws: PipelineError.self) { try opener.file(from: [], of: record) }
    #expect(error?.rpcError.reason == .malformedRecord)
  }

  /// Seals tags that an owner would never create. Authentication alone does not detect them.
  private func crafted(
    digest: [UInt8], file: [UInt8], _ change: (inout FileMetadata) -> Void = { _ in }
  ) throws -> (record: ObjectRecord, bytes: [UInt8]) {
    let dataKey = TestImages.key(77)
    let id = try SiteNaming(owner: "mo-1", keys: keys).fileID(fileDigest: digest)
    var tags = FileMetadata(fileBytes: UInt64(file.count), fileDigest: digest)
    change(&tags)
    let record = ObjectRecord(
      fileID: id.bytes, owner: "mo-1",
      wrappedDataKey: DataKeyWrap.wrap(
        dataKey, under: keys.key(TestImages.imageKey, version: 2)!, keyVersion: 2, fileID: id,
        entropy: SystemEntropy()),
      sealedTags: SealedTags.seal(
        tags.encoded(), dataKey: dataKey, entropy: SystemEntropy()), collection: "default")
    let bytes = StripeCipher(key: dataKey, fileBytes: file.count).seal(
      file, entropy: SystemEntropy())
    return (record, bytes)
  }

  @Test func checksTheDigestOfTheOriginal() throws {
    let lie = try crafted(digest: sha256([1]), file: [2])
    let record = try opener.open(lie.record)
    #expect(throws: PipelineError.digestMismatch) {
      try opener.file(from: lie.bytes, of: record)
    }
  }

  @Test(arguments: ["../../etc/passwd", "..", "a\u{1b}[2J", String(repeating: "x", count: 256)])
  func refusesMaliciousFileNames(name: String) throws {
    let hostile = try crafted(digest: sha256([1]), file: [1]) { $0.fileName = name }
    let error = #expect(throws: PipelineError.self) { try opener.open(hostile.record) }
    #expect(error?.rpcError.reason == .malformedRecord)
    let harmless = try crafted(digest: sha256([1]), file: [1]) { $0.fileName = "ok.png" }
    #expect(try opener.open(harmless.record).tags.fileName == "ok.png")
  }
}
