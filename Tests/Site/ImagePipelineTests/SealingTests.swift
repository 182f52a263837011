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

  @Test(arguments: TestImages.kinds) func returnsTheOriginal(kind: (name: String, bytes: [UInt8]))
    async throws
  {
    let sealed = try await TestObject([kind.bytes], name: "/home/anna/\(kind.name)")
    let file = try sealed.opened()
    #expect(try file.decrypt(sealed.content(of: 0), permit: file.custodyPermit) == kind.bytes)
    #expect(try file.metadata == sealed.view().common)
    #expect(file.metadata.fileName == kind.name)
    #expect(file.metadata.fileBytes == UInt64(kind.bytes.count))
    #expect(file.metadata.fileDigest == sha256(kind.bytes))
    #expect(file.metadata.frames == 1)
    #expect(sealed.record.lastMac == Array(sealed.bytes.suffix(16)))
    #expect(sealed.record.sealedBytes == UInt64(sealed.bytes.count))
  }

  @Test func usersOfBothSitesCanOpenTheStoredDescriptor() async throws {
    let sealed = try await TestObject([TestImages.png()], into: "research")
    let expected = model.description(of: try ImageDecoder.decode(TestImages.png()).image).descriptor
    for site in ["main", "north"] {
      #expect(
        try sealed.view(at: site).pictureCipher().descriptor(of: sealed.record.pictures[0])
          == expected)
    }
  }

  @Test func metadataDescribeThePicture() async throws {
    let jpeg = try await TestObject([TestImages.jpeg]).opened().metadata
    #expect((jpeg.format, jpeg.width, jpeg.height) == ("jpeg", 48, 40))
    let dicom = try await TestObject([TestImages.dicom()]).opened().metadata
    #expect((dicom.format, dicom.width, dicom.height) == ("dicom", 64, 64))
  }

  @Test func burntInTextIsNotedWithoutPseudonymisation() async throws {
    let sealed = try await TestObject(TestFiles.series(1, [.modality: "US"]), pseudonymises: false)
    #expect(try sealed.opened().metadata.burntInText)
  }

  @Test func sameFileGetsTheSameIDAndDifferentBytes() async throws {
    let files = [TestImages.png()]
    let first = try await TestObject(files)
    let second = try await TestObject(files, name: "b.png", keys: TestImages.keys(imageVersions: 3))
    #expect(first.fileIDs == second.fileIDs && first.lineage == second.lineage)
    #expect(first.content(of: 0) != second.content(of: 0))
    #expect(first.record.objectID != second.record.objectID)
    #expect(try await TestObject(files, site: "north").fileIDs != first.fileIDs)
    #expect(try await TestObject(files, keys: TestImages.keys(seed: 2)).fileIDs != first.fileIDs)
  }

  @Test func noPlaintextLeavesTheOwner() async throws {
    let file = TestImages.dicom(side: 128)
    let sealed = try await TestObject([file], name: "/patients/mueller.dcm")
    let outside = try sealed.answer().encoded() + sealed.bytes
    #expect(outside.firstRange(of: "mueller".utf8) == nil)
    #expect(outside.firstRange(of: "PHANTOM".utf8) == nil)
    #expect(sharedRuns(of: file, in: outside) == 0)
    #expect(sharedRuns(of: file, in: file) > 1000, "the comparison must find equal runs")
    let picture = try ImageDecoder.decode(file).image
    let description = model.description(of: picture)
    #expect(outside.firstRange(of: description.descriptor.bytes) == nil)
    let plain = description.code
    let codes = sealed.record.pictures.compactMap(\.code)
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
  ]) func refusesUndecodableFiles(bytes: [UInt8]) async throws {
    let error = await #expect(throws: PipelineError.self) { try await TestObject([bytes]) }
    #expect(error?.rpcError.code == .invalidArgument)
    // Text is not an image. The other files are damaged images, which must be reported differently.
    let isText = String(validating: bytes, as: UTF8.self)?.isEmpty == false
    #expect(error?.rpcError.reason == (isText ? .noPicture : .undecodablePicture))
  }

  @Test func errorsNameMissingKeys() async throws {
    let names = [TestImages.imageKey, .index, .identity(of: "main")]
    for missing in names {
      var keys: [KeyID: SecretBytes] = [:]
      for name in names where name != missing { keys[KeyID(name, 1)] = TestImages.key(1) }
      await #expect(throws: PipelineError.keyMissing(missing, version: 0)) {
        try await TestObject([TestImages.png()], keys: KeyRing(keys: keys)).answer()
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
