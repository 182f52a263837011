import Base
import DeepHash
import ImagePipeline
import ImageTestSupport
import Similarity
import TestScheduling
import TestSupport
import Testing

/// The files that a daemon reads at its start.
@Suite(.calls) struct ModelSetTests {
  private let folder: TemporaryDirectory

  init() throws {
    folder = try TemporaryDirectory("models")
    let encoder = try TestEncoder.model()
    try folder.write("model", TestImages.modelFile(bits: 16))
    try folder.write("encoder", encoder.file)
    try folder.write("other", TestEncoder.model(seed: 2).file)
    let facts: JSONObject = [
      "key": "stain", "campaign": "c", "encoder": .string(encoder.version),
      "pictures": JSONValue(9), "queries": JSONValue(9), "values": JSONValue(["a", "b"]),
    ]
    var head = SafetensorsWriter(metadata: ["head": facts.line])
    let rows = [2, Embedding.count]
    for (name, shape) in [
      ("weights", rows), ("means", rows), ("figures", [4]), ("intercepts", [2]),
    ] {
      let values = [Float](repeating: 0.5, count: shape.reduce(1, *))
      head.add(Tensor(shape: shape, elements: values), named: name)
    }
    try folder.write("head", head.encoded())
  }

  /// - Parameter names: of the model, the encoder and the heads.
  private func read(_ names: [String]) throws -> ModelSet {
    let paths = names.map { folder.path($0) }
    return try ModelSet(modelPath: paths[0], encoderPath: paths[1], headPaths: Array(paths[2...]))
  }

  @Test func matchingFilesAreReadAndTheEncoderMayBeAbsent() throws {
    #expect(try read(["model", "encoder", "head"]).pooledHeads.map(\.key) == ["stain"])
    #expect(try read(["model", "absent"]).encoder == nil)
  }

  private func read(table: [String: [String]], standard: String = "encoder") throws -> ModelSet {
    try ModelSet(
      modelPath: folder.path("model"), encoderPath: folder.path(standard),
      furtherPaths: table.mapValues { $0.map { folder.path($0) } }, headPaths: [folder.path("head")]
    )
  }

  @Test func aTableNamesEncodersByModalityInAnyLetterCase() throws {
    let models = try read(table: ["dx": ["encoder"], "CR": ["encoder"]], standard: "other")
    #expect(models.encoders.further.map(\.modalities) == [["CR", "DX"]])
    #expect(["DX", "cr", "CT", ""].map(models.encoders.slot(ofModality:)) == [1, 1, 0, 0])
    #expect(models.slotOfPooledHead == ["stain": 1])
    let former = try read(table: ["former": ["other"]]).encoders
    #expect(former.all.count == 2 && !former.embeds(by: former.all[1].id))
  }

  @Test(arguments: [
    (["XRAY": ["other"]], "encoder", "'XRAY', which is neither a modality"),
    (["DX": ["other"], "dx": ["encoder"]], "encoder", "one file for DX"),
    (["DX": ["absent"]], "encoder", "/absent cannot be used"),
    (["DX": ["encoder"]], "absent", "needs the file of its 'default'"),
  ])
  func aBadTableIsExplained(table: [String: [String]], standard: String, message: String) throws {
    let error = try #require(throws: (any Error).self) {
      try read(table: table, standard: standard)
    }
    #expect("\(error)".contains(message))
  }

  @Test(arguments: [
    (["absent", "encoder"], "cannot read the model"),
    (["encoder", "encoder"], "/encoder is not a valid model"),
    (["model", "head"], "/head cannot be used"),
    (["model", "encoder", "absent"], "/absent cannot be used"),
    (["model", "encoder", "model"], "/model cannot be used: it is not the file of a head"),
    (["model", "other", "head"], "/head cannot be used: it needs the encoder"),
    (["model", "absent", "head"], "but the daemon has none"),
    (["model", "encoder", "head", "head"], "another head for the label stain"),
  ])
  func aBadOrMismatchingFileIsExplained(names: [String], message: String) throws {
    let error = try #require(throws: (any Error).self) { try read(names) }
    #expect("\(error)".contains(message))
  }
}
