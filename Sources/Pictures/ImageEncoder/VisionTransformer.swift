import CIntegerLayers
import CKernels

/// The forward pass of a vision transformer (Dosovitskiy et al., 2021), with the layer scale of
/// DINOv2 (Oquab et al., 2024). Any number of threads can share one value.
public struct VisionTransformer: Sendable {
  /// The numbers in which the transformer multiplies (docs/formats/encoder.md#8-bit-products).
  public enum Arithmetic: Sendable {
    /// Integers of 8 and 16 bits if the processor and the model allow it, and else floats.
    case fastest
    /// Floats of 32 bits, which give nearly the same tokens on every processor.
    case floats
  }

  /// What the gradient of a block needs.
  struct Activations {
    let (first, second): (LayerNorm.Standardized, LayerNorm.Standardized)
    let qkv: [Float]
    /// The derivative of the GELU.
    let slopes: [Float]
  }

  public let configuration: EncoderConfiguration
  let side: Int
  private let preparation: Preparation
  let stem: Linear
  let blocks: [TransformerBlock]
  let norm: LayerNorm
  /// The position embeddings as [token][width]. The first has the class token added.
  private let positions: [Float]

  /// Prepares an encoder's network for square pictures of one size.
  ///
  /// - Parameter side: the side of the input in pixels, a multiple of that of a patch; or nil for
  ///   the encoder's own.
  public init(_ model: EncoderModel, side: Int? = nil, arithmetic: Arithmetic = .fastest) {
    let sizes = model.configuration
    // If all embeddings lie close together, rounding would move a picture away from its copies.
    let usesIntegers = arithmetic == .fastest && sizes.spread >= 0.5 && !sizes.isAsPublished
    self.init(model, side: side ?? sizes.input.side, for: usesIntegers ? .integers : .floats)
  }

  init(_ model: EncoderModel, side: Int, for preparation: Preparation) {
    self.preparation = preparation
    configuration = model.configuration
    precondition(side % configuration.patch == 0, "\(side) pixels for \(configuration.patch)")
    self.side = side
    let name = "embeddings.patch_embeddings.projection"
    // The detail of a patch is small beside its brightness, so bytes would lose it.
    stem = Linear(
      weight: model[name + ".weight"], bias: model[name + ".bias"],
      for: preparation == .integers ? .floats : preparation)
    blocks = (0..<configuration.layers).map { TransformerBlock(model, layer: $0, for: preparation) }
    norm = model.norm("layernorm")
    positions = Self.positions(of: model, grid: side / configuration.patch)
  }

  /// Runs the transformer on a picture, and returns its tokens after the last normalisation, in the
  /// shape [1 + patches][width]: the class token, then the patches row by row.
  /// - Parameter pixels: 8-bit samples in the shape [3][side][side], red first.
  public func tokens(of pixels: [UInt8]) -> [Float] {
    norm(forward(pixels.map { Float($0) / 255 }, record: nil)).outputs
  }

  /// Returns the tokens before the last norm.
  /// - Parameter pixels: from 0 to 1.
  func forward(_ pixels: [Float], record: ((Activations) -> Void)?) -> [Float] {
    precondition(pixels.count == 3 * side * side, "\(pixels.count) values for a side of \(side)")
    let width = configuration.width
    let hidden = configuration.hidden
    let means = configuration.means.map(Float.init)
    let deviations = configuration.deviations.map(Float.init)
    let patches = [Float](count: pixels.count) { patches in
      forEachPixel { channel, inPicture, inPatches in
        patches[inPatches] = (pixels[inPicture] - means[channel]) / deviations[channel]
      }
    }
    var tokens = positions
    let embedded = stem(patches)
    for at in embedded.indices { tokens[width + at] += embedded[at] }
    let count = tokens.count / width
    let noBias = [Float](repeating: 0, count: hidden)
    for block in blocks {
      let (attending, first) = block.firstNorm(tokens)
      let qkv = block.qkv(attending)
      block.mix.add(attention(qkv), to: &tokens)
      let (expanding, second) = block.secondNorm(tokens)
      var expanded = block.expand(expanding)
      if record == nil {
        expanded.withUnsafeMutableBufferPointer {
          sfmedir_gelu($0.baseAddress, noBias, $0.baseAddress, count, hidden)
        }
        block.contract.add(expanded, to: &tokens)
        continue
      }
      let active = [Float](count: expanded.count) {
        sfmedir_gelu_with_derivative(&expanded, noBias, 1, $0, count, hidden)
      }
      block.contract.add(active, to: &tokens)
      record?(Activations(first: first, second: second, qkv: qkv, slopes: expanded))
    }
    return tokens
  }

  private func attention(_ qkv: [Float]) -> [Float] {
    let count = qkv.count / 3 / configuration.width
    let headWidth = configuration.width / configuration.heads
    let usesWords = preparation == .integers && sfmedir_has_word_attention(count, headWidth)
    let scratchFloats =
      usesWords ? sfmedir_word_attention_scratch_floats : sfmedir_attention_scratch_floats
    var scratch = [Float](repeating: 0, count: scratchFloats(count, headWidth))
    return [Float](count: qkv.count / 3) {
      let heads = configuration.heads
      if usesWords {
        sfmedir_word_attention(qkv, $0, &scratch, count, heads, headWidth, sfmedir_best_units())
      } else {
        sfmedir_self_attention(qkv, $0, &scratch, count, heads, headWidth)
      }
    }
  }

  /// Visits each value with its index in [3][side][side] and in [patch][3][row][column].
  @inline(__always) func forEachPixel(_ visit: (_ channel: Int, Int, Int) -> Void) {
    let patch = configuration.patch
    var next = 0
    for top in stride(from: 0, to: side, by: patch) {
      for left in stride(from: 0, to: side, by: patch) {
        for channel in 0..<3 {
          for y in top..<top + patch {
            for x in left..<left + patch {
              visit(channel, (channel * side + y) * side + x, next)
              next += 1
            }
          }
        }
      }
    }
  }

  /// Resamples the stored positions as PyTorch does: bicubic, without antialiasing.
  private static func positions(of model: EncoderModel, grid: Int) -> [Float] {
    let width = model.configuration.width
    let storedGrid = model.configuration.storedGrid
    let stored = model["embeddings.position_embeddings"]
    let taps = (0..<grid).map { place in
      let source = (Double(place) + 0.5) * Double(storedGrid) / Double(grid) - 0.5
      return (-1...2).map { offset in
        let index = Int(source.rounded(.down)) + offset
        return (min(max(index, 0), storedGrid - 1), cubic(abs(source - Double(index))))
      }
    }
    var positions = zip(stored, model["embeddings.cls_token"]).map(+)
    for cell in 0..<grid * grid {
      var sums = [Double](repeating: 0, count: width)
      for (row, rowWeight) in taps[cell / grid] {
        for (column, weight) in taps[cell % grid] {
          let first = (1 + row * storedGrid + column) * width
          for at in 0..<width { sums[at] += rowWeight * weight * Double(stored[first + at]) }
        }
      }
      positions += sums.map { Float($0) }
    }
    return positions
  }

  /// The kernel of Keys (1981) with a = -0.75.
  private static func cubic(_ x: Double) -> Double {
    let inner: Double = (1.25 * x - 2.25) * x * x + 1
    return x <= 1 ? inner : ((3.75 - 0.75 * x) * x - 6) * x + 3
  }
}
