import Base
internal import CKernels
internal import CSentencePiece
import DeepHash

/// Turns texts into vectors that are similar if the texts mean the same.
public protocol SentenceEmbedder: Sendable {
  var name: String { get }
  /// The cosine from which two texts count as related.
  var leastSimilarity: Float { get }
  /// Returns a vector for each text. Blocks for some milliseconds for each.
  func vectors(of texts: [String]) -> [SentenceVector]
}

/// A pretrained Sentence-BERT (Reimers and Gurevych, 2019). SentencePiece divides the texts, and
/// OpenBLAS computes the layers (docs/design/search.md#the-search-by-meaning). Any number of
/// threads can share a model.
public final class SentenceModel: SentenceEmbedder, @unchecked Sendable {
  public var name: String { settings.name }
  public var leastSimilarity: Float { settings.leastSimilarity }
  private let settings: SentenceModelFile.Settings
  private let tokenizer: OpaquePointer
  private let tokens: [UInt8]
  private let tokenScales: [Float]
  /// The vector of each position, with that of the first type of tokens added.
  private let positions: [Float]
  private let firstNorm: Norm
  private let layers: [Layer]
  private var width: Int { firstNorm.weight.count }

  /// The most tokens of a text, as in the model's training.
  private static let maximumTokens = 128
  /// The ids of XLM-RoBERTa. Those of all other pieces are one higher than in SentencePiece.
  private static let startID = 0
  private static let endID = 2
  private static let unknownID = 3

  /// Reads and checks a file of `sfmedir admin model fetch --sentences`. Blocks.
  public convenience init(path: String) throws(SentenceModelError) {
    do {
      try self.init(file: Runtime.disk.read(path, maximumBytes: SentenceModelFile.maximumBytes))
    } catch {
      throw SentenceModelError(
        description: "the sentence model \(path) cannot be used: \(error); 'sfmedir admin model "
          + "fetch --sentences' gets it")
    }
  }

  public init(file: [UInt8]) throws {
    let source = try Safetensors(bytes: file)
    let table = "embeddings.position_embeddings.weight"
    guard let settings = SentenceModelFile.Settings(metadata: source.metadata),
      let shape = source.entry(named: table)?.shape, shape.count == 2,
      shape[0] >= settings.firstPosition + Self.maximumTokens, case let width = shape[1],
      width > 0, width % settings.heads == 0,
      case let type = try source.values("embeddings.token_type_embeddings.weight"),
      type.count >= width
    else { throw SentenceModelError(description: "it is another kind of file") }
    self.settings = settings
    let epsilon = settings.epsilon
    positions = try source.values(table).dropFirst(settings.firstPosition * width).enumerated()
      .map { $1 + type[$0 % width] }
    firstNorm = try Norm("embeddings.LayerNorm", in: source, width: width, epsilon: epsilon)
    let count = source.entries.count { $0.name.hasSuffix(".attention.self.query.bias") }
    layers = try (0..<count).map {
      try Layer("encoder.layer.\($0).", in: source, width: width, epsilon: epsilon)
    }
    let tokens = Array(try source.bytes(named: SentenceModelFile.tokens))
    let scales = try source.values(SentenceModelFile.tokenScales, count: tokens.count / width)
    self.tokens = tokens
    tokenScales = scales
    let pieces = Array(try source.bytes(named: SentenceModelFile.tokenizer))
    let tokenizer = sfmedir_tokenizer_create(pieces, pieces.count)
    guard let tokenizer, scales.count > max(Self.unknownID, sfmedir_tokenizer_pieces(tokenizer))
    else {
      sfmedir_tokenizer_destroy(tokenizer)
      throw SentenceModelError(description: "its tokenizer is damaged")
    }
    self.tokenizer = tokenizer
  }

  deinit { sfmedir_tokenizer_destroy(tokenizer) }

  /// Returns the mean of the last layer's tokens for each text. All texts share each product.
  public func vectors(of texts: [String]) -> [SentenceVector] {
    if texts.isEmpty { return [] }
    var rows: [Float] = []
    var spans: [Range<Int>] = []
    for ids in texts.map(ids) {
      spans.append(rows.count / width..<rows.count / width + ids.count)
      for (place, id) in ids.enumerated() {
        rows += (0..<width).map {
          Float(Int8(bitPattern: tokens[id * width + $0])) * tokenScales[id]
            + positions[place * width + $0]
        }
      }
    }
    rows = firstNorm(rows)
    for layer in layers { rows = layer(rows, texts: spans, heads: settings.heads) }
    return spans.map { span in
      var sum = [Float](repeating: 0, count: width)
      for row in span {
        for at in 0..<width { sum[at] += rows[row * width + at] }
      }
      return SentenceVector(sum)
    }
  }

  private func ids(of text: String) -> [Int] {
    var pieces = [Int32](repeating: 0, count: Self.maximumTokens - 2)
    let count = sfmedir_tokenizer_encode(tokenizer, text, &pieces, Self.maximumTokens - 2)
    return [Self.startID] + pieces.prefix(count).map { $0 == 0 ? Self.unknownID : Int($0) + 1 }
      + [Self.endID]
  }
}

/// A block of BERT (Devlin et al., 2019), which normalises after each of its two parts.
private struct Layer {
  /// Queries, keys and values in one product.
  let qkv: Dense
  let mix: Dense
  let mixNorm: Norm
  let expand: Dense
  let contract: Dense
  let lastNorm: Norm

  init(_ prefix: String, in file: Safetensors, width: Int, epsilon: Float) throws {
    let parts = ["query", "key", "value"].map { "\(prefix)attention.self.\($0)" }
    qkv = try Dense(parts, in: file, inputs: width, outputs: width)
    mix = try Dense([prefix + "attention.output.dense"], in: file, inputs: width, outputs: width)
    mixNorm = try Norm(
      prefix + "attention.output.LayerNorm", in: file, width: width, epsilon: epsilon)
    let hidden = 4 * width
    expand = try Dense([prefix + "intermediate.dense"], in: file, inputs: width, outputs: hidden)
    contract = try Dense([prefix + "output.dense"], in: file, inputs: hidden, outputs: width)
    lastNorm = try Norm(prefix + "output.LayerNorm", in: file, width: width, epsilon: epsilon)
  }

  /// - Parameter texts: the rows of each text. A token attends only to those of its own text.
  func callAsFunction(_ rows: [Float], texts: [Range<Int>], heads: Int) -> [Float] {
    let width = mix.bias.count
    let projected = qkv(rows)
    let attended = texts.flatMap { text in
      var out = [Float](repeating: 0, count: text.count * width)
      var scratch = [Float](
        repeating: 0, count: sfmedir_attention_scratch_floats(text.count, width / heads))
      let own = Array(projected[3 * width * text.lowerBound..<3 * width * text.upperBound])
      sfmedir_self_attention(own, &out, &scratch, text.count, heads, width / heads)
      return out
    }
    let mixed = mixNorm(mix(attended, adding: rows))
    var hidden = expand(mixed)
    let noBias = [Float](repeating: 0, count: expand.bias.count)
    hidden.withUnsafeMutableBufferPointer {
      sfmedir_gelu($0.baseAddress, noBias, $0.baseAddress, rows.count / width, noBias.count)
    }
    return lastNorm(contract(hidden, adding: mixed))
  }
}

private struct Dense {
  let weight: [Float]
  let bias: [Float]

  /// Joins layers that have the same inputs. `outputs` counts those of each.
  init(_ names: [String], in file: Safetensors, inputs: Int, outputs: Int) throws {
    weight = try names.flatMap { try file.values($0 + ".weight", count: inputs * outputs) }
    bias = try names.flatMap { try file.values($0 + ".bias", count: outputs) }
  }

  func callAsFunction(_ rows: [Float], adding others: [Float]? = nil) -> [Float] {
    let inputs = weight.count / bias.count
    let count = rows.count / inputs
    var sums = others ?? [Float](repeating: 0, count: count * bias.count)
    sfmedir_add_row(bias, 1, &sums, count, bias.count)
    MatrixProduct.apply(
      weight, to: rows, output: &sums, rows: count, inputs: inputs, outputs: bias.count, adds: true)
    return sums
  }
}

private struct Norm {
  let weight: [Float]
  let bias: [Float]
  let epsilon: Float

  init(_ name: String, in file: Safetensors, width: Int, epsilon: Float) throws {
    self.epsilon = epsilon
    weight = try file.values(name + ".weight", count: width)
    bias = try file.values(name + ".bias", count: width)
  }

  func callAsFunction(_ rows: [Float]) -> [Float] {
    let count = rows.count / weight.count
    var scales = [Float](repeating: 0, count: count)
    var standardized = rows
    var out = rows
    sfmedir_standardize_rows(rows, epsilon, &standardized, &scales, count, weight.count)
    sfmedir_scale_and_shift_rows(standardized, weight, bias, &out, count, weight.count)
    return out
  }
}

extension Safetensors {
  /// Returns the values of a tensor. Throws unless all are finite, and there are `count` of them.
  fileprivate func values(_ name: String, count: Int? = nil) throws -> [Float] {
    let values = try tensor(named: name).elements
    guard values.count == count ?? values.count, values.allSatisfy(\.isFinite) else {
      throw SentenceModelError(description: "its tensor \(name) is damaged")
    }
    return values
  }
}
