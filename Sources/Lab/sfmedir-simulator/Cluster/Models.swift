import Base
import DeepHash
import ImageEncoder
import Similarity

/// The files of two tiny networks with random weights. The simulation does not judge rankings.
enum Models {
  static let hash = make {
    let sizes = try NetworkConfiguration(
      channels: 1, depths: [1, 1, 1, 1], dims: [8, 8, 16, 16], bits: 16)
    let parameters = weights(ParameterLayout(sizes).parameterCount)
    return try HashNetwork(configuration: sizes, parameters: parameters).safetensors(
      metadata: [ModelField.codeSpace: "radiology-1", ModelField.side: "32"])
  }

  static let encoder = make {
    let settings: JSONObject = [
      "model_type": "dinov2", "hidden_size": 16, "num_attention_heads": 1, "mlp_ratio": 1,
      "num_hidden_layers": 1, "patch_size": 28, "image_size": 224, "layer_norm_eps": .number(1e-6),
    ]
    var writer = SafetensorsWriter()
    for (name, shape) in try EncoderConfiguration(settings).shapes {
      writer.add(Tensor(shape: shape, elements: weights(shape.reduce(1, *))), named: name)
    }
    return try EncoderModel(
      name: "tiny", settings: [Array(settings.line.utf8)], weights: writer.encoded()
    ).calibrated().file
  }

  /// Makes both files now, so that all runs share them.
  static func load() { precondition(!hash.isEmpty && !encoder.isEmpty) }

  private static func weights(_ count: Int) -> [Float] {
    var random = SplitMix64(seed: UInt64(count))
    return (0..<count).map { _ in Float(random.uniform(-0.5...0.5)) }
  }

  private static func make(_ file: () throws -> [UInt8]) -> [UInt8] {
    do { return try file() } catch { fatalError("cannot make a model: \(error)") }
  }
}
