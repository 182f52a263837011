import Base
import DeepHash

/// The reason why a file is no usable sentence model.
public struct SentenceModelError: Error, CustomStringConvertible {
  public let description: String
}

/// The file of a sentence model: a BERT with the tokenizer of XLM-RoBERTa
/// (docs/formats/encoder.md#the-sentence-model).
public enum SentenceModelFile {
  public static let maximumBytes = 512 << 20

  /// What the weights of a model do not say. The file has it as metadata.
  public struct Settings: Sendable {
    public let name: String
    let heads: Int
    /// The position of a text's first token: 0 in BERT, and 2 in RoBERTa.
    let firstPosition: Int
    /// The number that each normalisation adds to the variance.
    let epsilon: Float
    let leastSimilarity: Float

    public init(
      name: String, heads: Int, firstPosition: Int = 0, epsilon: Float = 1e-12,
      leastSimilarity: Float = 0.5
    ) {
      self.name = name
      self.heads = heads
      self.firstPosition = firstPosition
      self.epsilon = epsilon
      self.leastSimilarity = leastSimilarity
    }

    init?(metadata: [String: String]) {
      guard let name = metadata["sentence_model"],
        let heads = Int(metadata["heads"] ?? ""), heads > 0,
        let first = UInt8(metadata["first_position"] ?? "0"),
        let epsilon = Float(metadata["epsilon"] ?? "1e-12"), epsilon > 0,
        let least = Float(metadata["least_similarity"] ?? "0.5"), (0...1).contains(least)
      else { return nil }
      self.init(
        name: name, heads: heads, firstPosition: Int(first), epsilon: epsilon,
        leastSimilarity: least)
    }

    var metadata: [String: String] {
      [
        "sentence_model": name, "heads": "\(heads)", "first_position": "\(firstPosition)",
        "epsilon": "\(epsilon)", "least_similarity": "\(leastSimilarity)",
      ]
    }
  }

  /// Returns the path of the model that belongs to an encoder, whose own file may be missing.
  public static func path(beside encoderPath: String) -> String {
    "\(encoderPath.parentFolder)/sentences.safetensors"
  }

  static let tokenizer = "tokenizer"
  /// The vectors of all tokens as signed bytes, and the factor for each vector.
  static let tokens = "tokens"
  static let tokenScales = "token_scales"

  /// Converts a model of the Hugging Face hub. The vectors of the tokens, which are most of it, are
  /// rounded to bytes.
  ///
  /// - Parameters:
  ///   - weights: the content of `model.safetensors`.
  ///   - tokenizer: the content of `sentencepiece.bpe.model`.
  public static func converted(weights: [UInt8], tokenizer: [UInt8], _ settings: Settings)
    throws -> [UInt8]
  {
    let source = try Safetensors(bytes: weights)
    var writer = SafetensorsWriter(metadata: settings.metadata)
    let table = "embeddings.word_embeddings.weight"
    for entry in source.entries where entry.dataType == .float32 {
      guard entry.name != table, !entry.name.hasPrefix("pooler.") else { continue }
      writer.add(try source.tensor(named: entry.name), named: entry.name, precision: .half)
    }
    guard let entry = source.entry(named: table), entry.dataType == .float32,
      entry.shape.count == 2, entry.shape[1] > 0
    else { throw SentenceModelError(description: "it has no vectors of tokens") }
    var bytes: [UInt8] = []
    var scales: [Float] = []
    bytes.reserveCapacity(entry.dataRange.count / 4)
    try source.bytes(named: table).withUnsafeBytes { values in
      for start in stride(from: 0, to: values.count, by: 4 * entry.shape[1]) {
        let row = (0..<entry.shape[1]).map {
          values.loadUnaligned(fromByteOffset: start + 4 * $0, as: Float.self)
        }
        let vector = SentenceVector(row)
        bytes += vector.values.map(UInt8.init(bitPattern:))
        scales.append((row.map(abs).max() ?? 0) / SentenceVector.largest)
      }
    }
    writer.add(bytes: bytes, named: tokens)
    writer.add(Tensor(shape: [scales.count], elements: scales), named: tokenScales)
    writer.add(bytes: tokenizer, named: Self.tokenizer)
    return try writer.encoded()
  }
}
