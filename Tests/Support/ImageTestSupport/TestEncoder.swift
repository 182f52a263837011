import Base
import DeepHash
import ImageEncoder
import Imaging
import Similarity

/// A small encoder with random weights, and pictures that it can tell apart.
public enum TestEncoder {
  public static let settings = """
    {"model_type": "dinov2", "hidden_size": 32, "num_attention_heads": 2, "mlp_ratio": 1,
     "num_hidden_layers": 1, "patch_size": 28, "image_size": 224, "layer_norm_eps": 1e-6}
    """

  /// The hub's `model.safetensors`.
  public static func weights(seed: UInt64 = 1) throws -> [UInt8] {
    guard case .object(let keys) = try JSONValue(parsing: settings) else { return [] }
    var writer = SafetensorsWriter()
    var random = SplitMix64(seed: seed)
    for (name, shape) in try EncoderConfiguration(keys).shapes {
      let isScale = shape.count == 1 && !name.hasSuffix("bias")
      let deviation = shape.count == 2 ? 0.2 : name.contains("position") ? 1 : 0.02
      let values = (0..<shape.reduce(1, *)).map { _ in
        isScale ? 1 : Float(deviation * random.normal())
      }
      writer.add(Tensor(shape: shape, elements: values), named: name)
    }
    return try writer.encoded()
  }

  private static let models = Memo<UInt64, EncoderModel>()

  public static func model(seed: UInt64 = 1) throws -> EncoderModel {
    try models.value(for: seed) {
      try EncoderModel(
        name: "test-\(seed)", settings: [Array(settings.utf8)], weights: weights(seed: seed)
      )
      .calibrated()
    }
  }

  /// A PNG of a phantom in colour. Its class is `index % 2`, and shows only in a faint tint.
  public static func tinted(_ index: Int) -> [UInt8] {
    pictures.value(for: index) { drawTinted(index) }
  }

  private static let pictures = Memo<Int, [UInt8]>()

  private static func drawTinted(_ index: Int) -> [UInt8] {
    let grey = Phantom.slice(seed: 5, index: index / 2 + 100 * (index % 2), side: 64).image
    let samples = grey.reducedTo8Bits.samples.flatMap { value in
      let base = min(value, 250)
      return index % 2 == 0 ? [base + 5, base, base] : [base, base, base + 5]
    }
    return PngEncoder.encode(rgb: samples.map { UInt8($0) }, width: 64, height: 64)
  }
}
