import Base
import Enrollment
import ImageCipher
import ImageTestSupport
import Imaging
import Keys
import Messages
import Similarity
import TestScheduling
import Testing

@testable import ImagePipeline

@Suite(.calls) struct SealingTests {
  let model = try! TestImages.model()

  func seal(
    _ bytes: [UInt8], path: String = "a.png", labels: [Label] = [], owner: String = "mo-1",
    keys: KeyRing = TestImages.keys()
  ) throws -> SealedObject {
    try ImageSealer(owner: owner, model: model, keys: keys)
      .seal(try IncomingFile(bytes: bytes, path: path, labels: labels))
  }

  @Test func publishedKeyOfAPackedFile() {
    let file = ObjectFile(
      number: 12, fileID: .init(repeating: 0xab, count: 16),
      salt: .init(repeating: 0xcd, count: 16))
    #expect(
      SecretBytes(Array(0..<32)).key(of: file).withBytes { Array($0).hex }
        == "e3c07d2c3455bb0236b3e24cb2ffded3844ea690820596e570ac978ea3e016e9")
  }

  @Test(arguments: TestImages.kinds) func returnsTheOriginal(
    kind: (name: String, bytes: [UInt8])
  ) throws {
    let tag = Label(key: "study", value: "Kopf, axial")
    let sealed = try seal(kind.bytes, path: "/home/anna/\(kind.name)", labels: [tag])
    let opener = ImageOpener(keys: TestImages.keys())
    let record = try opener.open(sealed.record)
    #expect(try opener.file(from: sealed.bytes, of: record) == kind.bytes)
    #expect(record.tags == sealed.tags)
    #expect(record.tags.fileName == kind.name)
    #expect(record.tags.fileBytes == UInt64(kind.bytes.count))
    #expect(record.tags.fileDigest == sha256(kind.bytes))
    #expect(record.tags.labels == [tag])
    #expect(record.tags.frames == 1)
    #expect(sealed.record.sealedTag == Array(sealed.bytes.suffix(16)))
    #expect(sealed.record.sealedBytes == UInt64(sealed.bytes.count))
  }

  /// A user can open the descriptor with the version of K_QIE in the record.
  @Test func usersCanOpenTheStoredDescriptor() throws {
    let file = TestImages.png()
    let keys = TestImages.keys(imageVersions: 2)
    let record = try seal(file, keys: keys).record
    let picture = try #require(record.pictures.first)
    let place = SealedDescriptor.Place(
      fileID: try #require(FileID(record.fileID)), frame: 0, codeSpace: "radiology-1")
    let opener = DescriptorOpener(keys)
    let image = try ImageDecoder.decode(file).image
    let text = try opener.open(
      picture.sealedDescriptor, .whole, of: place, owner: "mo-1", collection: "default")
    #expect(Array(text[..<64]) == model.description(of: image).descriptor.bytes)
  }

  @Test func tagsDescribeThePicture() throws {
    let jpeg = try seal(TestImages.jpeg).tags
    #expect((jpeg.format, jpeg.width, jpeg.height) == ("jpeg", 48, 40))
    let dicom = try seal(TestImages.dicom()).tags
    #expect((dicom.format, dicom.width, dicom.height) == ("dicom", 64, 64))
  }

  /// The reference was computed with Python's hmac and hashlib.
  @Test func imageIDsMatchTheSpecification() throws {
    let keys = KeyRing(keys: [KeyID(.identity(of: "mo-1"), 1): SecretBytes(Array(0..<32))])
    let id = try SiteNaming(owner: "mo-1", keys: keys).fileID(
      fileDigest: sha256(Array("abc".utf8)))
    #expect(id.description == "ac3eeff99390dcda0cf3597ad26325e8")
  }

  @Test func sameFileGetsTheSameIDAndDifferentBytes() throws {
    let first = try seal(TestImages.png())
    let second = try seal(TestImages.png(), path: "other.png")
    #expect(first.record.fileID == second.record.fileID)
    #expect(first.bytes != second.bytes)
    #expect(first.record.wrappedDataKey != second.record.wrappedDataKey)
    let rotated = try seal(TestImages.png(), keys: TestImages.keys(imageVersions: 3))
    #expect(rotated.record.fileID == first.record.fileID)
    #expect(rotated.record.imageKeyVersion == 3)
    #expect(try seal(TestImages.png(), owner: "mo-2").record.fileID != first.record.fileID)
    let elsewhere = try seal(TestImages.png(), keys: TestImages.keys(seed: 2))
    #expect(elsewhere.record.fileID != first.record.fileID)
  }

  @Test func noPlaintextLeavesTheOwner() throws {
    let file = TestImages.dicom(side: 128)
    let sealed = try seal(file, path: "/patients/mueller.dcm")
    let outside = sealed.record.encoded() + sealed.bytes
    #expect(outside.firstRange(of: "mueller".utf8) == nil)
    #expect(outside.firstRange(of: "PHANTOM".utf8) == nil)
    #expect(sharedRuns(of: file, in: outside) == 0)
    #expect(sharedRuns(of: file, in: file) > 1000, "the comparison must find equal runs")
    let picture = try ImageDecoder.decode(file).image
    let description = model.description(of: picture)
    #expect(outside.firstRange(of: description.descriptor.bytes) == nil)
    let (plain, codes) = (description.code, sealed.record.pictures.compactMap(\.code))
    #expect(codes.count == 1)
    #expect(codes[0].code != plain.bits)
    #expect(codes[0].bits == 16)
    let mask = CodeMask(
      key: TestImages.keys().key(.index, version: 1)!, keyVersion: 1, codeSpace: model.codeSpace,
      codeBits: 16)
    #expect(codes[0].code == mask.mask(plain.bits))
  }

  /// Number of eight-byte runs that occur in both, without runs of padding.
  private func sharedRuns(of file: [UInt8], in outside: [UInt8]) -> Int {
    func runs(_ bytes: [UInt8]) -> Set<UInt64> {
      var found: Set<UInt64> = []
      for start in 0..<max(0, bytes.count - 7) where Set(bytes[start..<start + 8]).count > 3 {
        found.insert(UInt64(bigEndian: bytes, at: start)!)
      }
      return found
    }
    return runs(file).intersection(runs(outside)).count
  }

  @Test(arguments: [
    [], Array("not a picture, but called one".utf8), Array(TestImages.png().dropLast(40)),
    Array(TestImages.jpeg.prefix(200)),
  ]) func refusesUndecodableFiles(bytes: [UInt8]) throws {
    let error = #expect(throws: PipelineError.self) { try seal(bytes) }
    #expect(error?.rpcError.code == .invalidArgument)
    // Text is not an image. The other files are damaged images, which must be reported differently.
    let isText = String(validating: bytes, as: UTF8.self)?.isEmpty == false
    #expect(error?.rpcError.reason == (isText ? .notAnImage : .undecodableImage))
  }

  @Test func errorsNameMissingKeys() throws {
    let names = [TestImages.imageKey, .index, .identity(of: "mo-1")]
    for missing in names {
      var keys: [KeyID: SecretBytes] = [:]
      for name in names where name != missing { keys[KeyID(name, 1)] = TestImages.key(1) }
      #expect(throws: PipelineError.keyMissing(missing, version: 0)) {
        try seal(TestImages.png(), keys: KeyRing(keys: keys))
      }
    }
  }

  @Test func searchesUseEveryKeyVersion() throws {
    let picture = try ImageDecoder.decode(TestImages.png()).image
    let code = model.description(of: picture).code
    let before = CodeMasker(codeSpace: "s", keys: TestImages.keys(indexVersions: 1))
    let after = CodeMasker(codeSpace: "s", keys: TestImages.keys(indexVersions: 2))
    let codes = try after.all(code)
    #expect(codes.map(\.indexKeyVersion) == [1, 2])
    #expect(codes[0] == (try before.current(code)))
    #expect(codes[1] == (try after.current(code)))
    #expect(codes.allSatisfy { $0.codeSpace == "s" && $0.bits == 16 })
  }
}
