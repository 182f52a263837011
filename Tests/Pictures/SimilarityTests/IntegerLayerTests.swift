import Base
import CIntegerLayers
import CKernels
import DeepHash
import ImageEncoder
import TestScheduling
import Testing

@testable import Similarity

/// The integer kernels of the encoder, beside the same computations in floats.
@Suite(.computes, .enabled(if: sfmedir_has_byte_product(128, 16), "the processor lacks AVX2"))
struct IntegerLayerTests {
  private func normal(_ count: Int, seed: UInt64, deviation: Float = 1) -> [Float] {
    var random = SplitMix64(seed: seed)
    return (0..<count).map { _ in deviation * Float(random.normal()) }
  }

  /// Runs a kernel with all instructions that this processor has, and expects the same result.
  private func withAllUnits(count: Int, _ kernel: (inout [Float], sfmedir_units) -> Void) -> [Float]
  {
    let results = (0...sfmedir_best_units().rawValue).map { units in
      var out = [Float](repeating: .nan, count: count)
      kernel(&out, sfmedir_units(units))
      return out
    }
    #expect(results.allSatisfy { $0 == results[0] })
    return results[0]
  }

  /// Returns the largest error of the products of all rows with all columns, each divided by the
  /// lengths of its row and its column.
  private func largestError(rows: [[Float]], columns: [[Float]]) -> Float {
    let inner = rows[0].count
    var panels = [Float](repeating: .nan, count: sfmedir_byte_panel_floats(inner, columns.count))
    var scratch = [Float](repeating: .nan, count: sfmedir_byte_scratch_floats(rows.count, inner))
    sfmedir_make_byte_panels(columns.flatMap { $0 }, &panels, inner, columns.count)
    let out = withAllUnits(count: rows.count * columns.count) { out, units in
      sfmedir_byte_product(
        rows.flatMap { $0 }, panels, columns.map { _ in Float(0) }, &out, &scratch,
        rows.count, inner, columns.count, false, units)
    }
    return out.indices.reduce(0) { largest, at in
      let row = rows[at / columns.count]
      let column = columns[at % columns.count]
      let exact = zip(row, column).reduce(0) { $0 + $1.0 * $1.1 }
      let error = abs(out[at] - exact) / max(1e-9, row.length * column.length)
      return error.isNaN ? .infinity : max(largest, error)
    }
  }

  @Test(arguments: [(1, 128), (7, 384), (12, 1536)])
  func aProductIsCloseToTheExactOne(rows: Int, inner: Int) {
    let error = largestError(
      rows: (0..<rows).map { normal(inner, seed: UInt64($0), deviation: Float($0 * $0)) },
      columns: (100..<132).map { normal(inner, seed: $0, deviation: 0.02) })
    #expect(error < 5 * 0.013 / Float(inner).squareRoot())
  }

  /// A row that is parallel to a column gives the largest sums. A single channel becomes 128 values
  /// of one magnitude, so that all sums reach their bound at once.
  @Test func noSumOverflowsOrSaturates() {
    let single = (0..<128).map { channel in (0..<128).map { $0 == channel ? Float(1) : 0 } }
    let columns =
      single + (0..<15).map { normal(128, seed: $0) } + [.init(repeating: 1, count: 128)]
    let rows = columns.enumerated().map { at, column in column.map { at % 2 == 0 ? $0 : -$0 } }
    #expect(largestError(rows: rows, columns: columns) < 0.02)
  }

  @Test func aHugeChannelLeavesTheOthersTheirPrecision() {
    var row = normal(384, seed: 1)
    row[5] = 100
    var column = row
    column[5] = 0
    // Without the rotation, a byte's step would be 0.8, and round most channels to 0 or 1.
    let columns = (2..<17).map { normal(384, seed: $0) } + [column]
    #expect(largestError(rows: [row], columns: columns) < 5 * 0.013 / Float(384).squareRoot())
  }

  @Test(arguments: [(1, 1), (5, 0), (50, 1), (50, 8), (257, 1)] as [(Int, Float)])
  func attentionIsCloseToThatInFloats(tokens: Int, deviation: Float) {
    let varied = normal(tokens * 3 * 64, seed: 1, deviation: deviation)
    // Equal tokens give the largest scores and weights, and values that all add up.
    for qkv in [varied, varied.map { _ in 30 }] {
      var scratch = [Float](repeating: 0, count: sfmedir_attention_scratch_floats(tokens, 32))
      var exact = [Float](repeating: 0, count: tokens * 64)
      sfmedir_self_attention(qkv, &exact, &scratch, tokens, 2, 32)
      scratch = .init(repeating: .nan, count: sfmedir_word_attention_scratch_floats(tokens, 32))
      let found = withAllUnits(count: exact.count) {
        sfmedir_word_attention(qkv, &$0, &scratch, tokens, 2, 32, $1)
      }
      #expect(zip(found, exact).map(-).length <= 0.005 * exact.length)
    }
  }

  @Test func aNetworkInIntegersGivesNearlyTheTokensOfFloats() throws {
    let settings = """
      {"model_type": "dinov2", "hidden_size": 128, "num_attention_heads": 2, "mlp_ratio": 2,
       "num_hidden_layers": 1, "patch_size": 8, "image_size": 32, "layer_norm_eps": 1e-6}
      """
    guard case .object(let keys) = try JSONValue(parsing: settings) else {
      throw CancellationError()
    }
    var writer = SafetensorsWriter()
    for (seed, (name, shape)) in zip(UInt64(1)..., try EncoderConfiguration(keys).shapes) {
      let values = normal(shape.reduce(1, *), seed: seed, deviation: shape.count > 1 ? 0.1 : 0.7)
      writer.add(Tensor(shape: shape, elements: values), named: name)
    }
    let model = try EncoderModel(
      name: "wide", settings: [Array(settings.utf8)], weights: writer.encoded())
    let pixels = (0..<3 * 32 * 32).map { (at: Int) in UInt8(at * 7 % 251 as Int) }
    let exact = VisionTransformer(model, side: 32, arithmetic: .floats).tokens(of: pixels)
    let found = VisionTransformer(model, side: 32).tokens(of: pixels)
    // The lower limit shows that bytes are used: words alone have a smaller error.
    #expect((0.002..<0.03).contains(zip(found, exact).map(-).length / exact.length))
  }
}
