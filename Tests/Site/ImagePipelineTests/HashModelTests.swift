import Base
import Glibc
import ImagePipeline
import ImageTestSupport
import Imaging
import Similarity
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct HashModelTests {
  @Test func versionIsTheDigestOfTheFile() throws {
    let folder = try TemporaryDirectory()
    let path = try folder.write("m.safetensors", TestImages.modelFile)
    let model = try HashModel(path: path)
    #expect(model.version == sha256(TestImages.modelFile).hex)
    #expect(model.codeBits == 16)
    let picture = try ImageDecoder.decode(TestImages.png()).image
    let other = try TestImages.model()
    #expect(model.description(of: picture).code == other.description(of: picture).code)
    #expect(model.description(of: picture).descriptor == other.description(of: picture).descriptor)
    #expect(model.codeSpace == "radiology-1")
  }

  @Test func differentPicturesHaveDifferentCodes() throws {
    let model = try TestImages.model()
    let codes = try (0..<8).map {
      model.description(of: try ImageDecoder.decode(TestImages.png($0)).image).code.bits
    }
    #expect(Set(codes).count > 1, "the other tests need a model with different codes")
  }

  /// Codes of such a model can only be compared with each other.
  @Test func modelsWithoutACodeSpaceGetTheirOwn() throws {
    let file = TestImages.modelFile(bits: 16, metadata: [:])
    let model = try HashModel(safetensors: file, name: "m")
    #expect(model.codeSpace == "model-\(sha256(file).hex.prefix(16))")
  }

  @Test func refusesInvalidModels() throws {
    let folder = try TemporaryDirectory()
    let absent = #expect(throws: HashModelError.self) { try HashModel(path: folder.path("none")) }
    #expect(absent?.description.contains("does not exist") == true)
    // A FIFO without a writer must not block the start of a daemon.
    let pipe = folder.path("pipe")
    #expect(mkfifo(pipe, 0o600) == 0)
    for path in [folder.path, pipe] {
      #expect(
        throws: HashModelError.unreadable(path: path, reason: "it is not a regular file")
      ) { try HashModel(path: path) }
    }
    let text = try folder.write("t", text: "hello")
    let error = #expect(throws: HashModelError.self) { try HashModel(path: text) }
    #expect(error?.description.contains("is not a valid model") == true)
    for (bits, channels) in [(12, 1), (16, 3)] {
      let file = TestImages.modelFile(bits: bits, channels: channels)
      let error = #expect(throws: HashModelError.self) {
        try HashModel(safetensors: file, name: "m")
      }
      #expect(
        error?.description.contains("cannot be used") == true, "\(bits) bits, \(channels) channels")
    }
    // Outputs for codes of 8 and 24 bits are not a code of 32 bits.
    let several = TestImages.modelFile(bits: 32, metadata: ["heads": "[8, 24]"])
    let refused = #expect(throws: HashModelError.self) {
      try HashModel(safetensors: several, name: "m")
    }
    #expect(refused?.description.contains("[8, 24]") == true)
    let cut = Array(TestImages.modelFile.dropLast(4))
    #expect(throws: HashModelError.self) { try HashModel(safetensors: cut, name: "cut") }
  }
}
