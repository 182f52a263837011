import Base
import DeepHash
import Foundation
import SentenceModel
import TestScheduling
import Testing

/// A tiny model with arbitrary weights. The real one is tested if SFMEDIR_SENTENCE_MODEL names it.
@Suite(.computes) struct SentenceModelTests {
  private static let width = 16

  /// A serialized unigram model of SentencePiece.
  private static var tokenizer: [UInt8] {
    let pieces: [(String, UInt8)] =
      [("<unk>", 2), ("<s>", 3), ("</s>", 3)] + ["▁left", "▁right", "▁lung", "▁"].map { ($0, 1) }
    return pieces.flatMap { text, type in
      let fields = [0x0A, UInt8(text.utf8.count)] + text.utf8 + [0x18, type]
      return [0x0A, UInt8(fields.count)] + fields
    }
  }

  private static func file(
    tokenizer: [UInt8] = tokenizer, without missing: String = "", firstPosition: Int = 0
  ) throws
    -> [UInt8]
  {
    var shapes = [
      "embeddings.word_embeddings.weight": [9, width],
      "embeddings.position_embeddings.weight": [130, width],
      "embeddings.token_type_embeddings.weight": [2, width],
    ]
    let layer = "encoder.layer.0."
    for name in ["embeddings.", layer + "attention.output.", layer + "output."] {
      shapes[name + "LayerNorm.weight"] = [width]
      shapes[name + "LayerNorm.bias"] = [width]
    }
    let square = ["self.query", "self.key", "self.value", "output.dense"].map {
      ("attention." + $0, [width, width])
    }
    for (name, shape) in square + [
      ("intermediate.dense", [4 * width, width]), ("output.dense", [width, 4 * width]),
    ] {
      shapes[layer + name + ".weight"] = shape
      shapes[layer + name + ".bias"] = [shape[0]]
    }
    var writer = SafetensorsWriter()
    for (name, shape) in shapes where name != missing {
      let values = (0..<shape.reduce(1, *)).map {
        (Float(sha256(Array("\(name) \($0)".utf8))[0]) - 128)
          / (name.hasSuffix("bias") ? 4096 : 256)
      }
      writer.add(Tensor(shape: shape, elements: values), named: name)
    }
    return try SentenceModelFile.converted(
      weights: writer.encoded(), tokenizer: tokenizer,
      .init(name: "tiny", heads: 2, firstPosition: firstPosition))
  }

  @Test func aTextHasTheSameVectorInAnyCompany() throws {
    let model = try SentenceModel(file: Self.file())
    let texts = ["left lung", "right", "", "肺 \0 lung", String(repeating: "lung ", count: 500)]
    let together = model.vectors(of: texts)
    for (text, vector) in zip(texts, together) {
      #expect(model.vectors(of: [text])[0].similarity(to: vector) > 0.9999)
    }
    #expect(together[0].similarity(to: together[1]) < 0.999)
  }

  @Test func positionsBeginWhereTheFileSays() throws {
    let vectors = try [0, 2].map {
      try SentenceModel(file: Self.file(firstPosition: $0)).vectors(of: ["left lung"])[0]
    }
    #expect(vectors[0].similarity(to: vectors[1]) < 0.999)
    #expect(throws: (any Error).self) { try SentenceModel(file: Self.file(firstPosition: 3)) }
  }

  private static let realModel = ProcessInfo.processInfo.environment["SFMEDIR_SENTENCE_MODEL"]

  /// The small model's similarities are those of transformers 5.17 with the published weights. The
  /// other ones come from the same layers in NumPy, which reproduce the former within 0.0003.
  @Test(.enabled(if: realModel?.hasPrefix("/") == true))
  func theRealModelAgreesWithItsReferenceLibrary() throws {
    let model = try SentenceModel(path: #require(Self.realModel))
    let vectors = model.vectors(of: [
      "big heart", "the heart is enlarged", "Große Pleuraergüsse beidseits",
      "épanchement pleural gauche", "右肺上叶见结节 𓀀, 1.5 cm",
    ])
    let ofSmall: [[Float]] = [
      [0.7474, 0.3919, 0.3589, 0.3371], [0.1907, 0.266, 0.3616], [0.592, 0.374], [0.4725],
    ]
    let ofStandard: [[Float]] = [
      [0.7221, 0.3737, 0.4137, 0.3569], [0.3847, 0.371, 0.4436], [0.7008, 0.6745], [0.6144],
    ]
    for (first, row) in (model.name.contains("MiniLM") ? ofSmall : ofStandard).enumerated() {
      for (other, similarity) in zip(vectors[(first + 1)...], row) {
        #expect(abs(vectors[first].similarity(to: other) - similarity) < 0.004)
      }
    }
  }

  @Test func aDamagedFileIsRefused() throws {
    let files = [
      try Self.file(tokenizer: [1, 2, 3]), Array(try Self.file().dropLast()),
      try Self.file(without: "encoder.layer.0.output.dense.bias"),
      try SafetensorsWriter().encoded(),
    ]
    for file in files { #expect(throws: (any Error).self) { try SentenceModel(file: file) } }
  }

  @Test func aVectorWithoutADirectionResemblesNothing() {
    for values: [Float] in [[0, 0], [.nan, 1], [.infinity, 1]] {
      #expect(SentenceVector(values).similarity(to: SentenceVector([1, 1])) == 0)
    }
  }
}
