import Base

/// The sizes of a vision transformer, and the normalisation of its input (docs/formats/encoder.md).
public struct EncoderConfiguration: Sendable, Equatable {
  /// The encoder's name for people, such as "facebook/dinov2-small".
  public var name: String
  /// The number of channels of a transformer's token.
  public let width: Int
  public let heads: Int
  /// The number of channels inside each multilayer perceptron of the transformer.
  public let hidden: Int
  public var layers: Int
  /// The side of the square patches into which the transformer cuts a picture, in pixels.
  public let patch: Int
  /// The number of patches along a side of the pictures on which the transformer was trained. The
  /// model's file has a position embedding for each patch of that square grid.
  public let storedGrid: Int
  public let hasLayerScale: Bool
  public let epsilon: Double
  /// The means of red, green and blue that are subtracted from input values of 0 to 1.
  public let means: [Double]
  public let deviations: [Double]
  /// The scale of the distances between this encoder's embeddings: their mean distance for six
  /// fixed test pictures, relative to that of facebook/dinov2-small. Searches divide distances by
  /// it, so that the same thresholds of similarity hold for every encoder.
  public var spread = 1.0

  public let input: EncoderInput
  /// Whether the encoder runs as its publisher does: with all layers, its own input, and floats.
  public var isAsPublished: Bool { input.scaling != nil }

  /// The beginning of the `model_type` of such an encoder. A program that knows only the standard
  /// input refuses this type, and so cannot store other embeddings under the same version.
  static let publishedPrefix = "published "

  /// The number of patches along a side of the input.
  public var grid: Int { input.side / patch }
  /// The number of the transformer's tokens: the class token, and one for each patch.
  public var tokenCount: Int { 1 + grid * grid }

  public var multiplyAdds: Int {
    tokenCount * width * (3 * patch * patch + layers * (4 * width + 2 * hidden + 2 * tokenCount))
  }

  /// Reads the configuration from one JSON object with the keys of Hugging Face's `config.json` and
  /// `preprocessor_config.json`.
  package init(_ keys: JSONObject) throws(EncoderError) {
    let reader = Settings(keys: keys)
    let statedType = keys.string("model_type") ?? ""
    let type = String(statedType.trimmingPrefix(Self.publishedPrefix))
    guard ["dinov2", "vit"].contains(type) else {
      throw .badSetting(key: "model_type", expected: "dinov2 or vit")
    }
    let fixed: [(String, JSONValue)] = [
      ("hidden_act", "gelu"), ("num_channels", 3), ("qkv_bias", true), ("use_swiglu_ffn", false),
    ]
    for (key, value) in fixed where keys[key] ?? value != value {
      throw .badSetting(key: key, expected: value.text)
    }
    hasLayerScale = type == "dinov2"
    name = keys.string("name") ?? type
    guard (1...100).contains(name.utf8.count), name.utf8.allSatisfy({ (0x20...0x7E).contains($0) })
    else {
      throw .badSetting(key: "name", expected: "1 to 100 printable ASCII characters")
    }
    width = try reader.integer("hidden_size", 16...1536)
    heads = try reader.integer("num_attention_heads", 1...32)
    guard width % heads == 0 else {
      throw .badSetting(key: "num_attention_heads", expected: "a divisor of hidden_size")
    }
    hidden =
      keys["intermediate_size"] == nil
      ? width * (try reader.integer("mlp_ratio", 1...8))
      : try reader.integer("intermediate_size", 1...8 * width)
    layers = try reader.integer("num_hidden_layers", 1...48)
    patch = try reader.integer("patch_size", 8...32)
    input = type == statedType ? .standard : try reader.input()
    guard input.side % patch == 0 else {
      throw .badSetting(key: "patch_size", expected: "a divisor of \(input.side)")
    }
    storedGrid = try reader.integer("image_size", patch...128 * patch) / patch
    guard input.side / patch <= 64 else {
      throw .badSetting(key: "size", expected: "at most 64 patches")
    }
    epsilon = try reader.number("layer_norm_eps", 1e-15...0.1)
    means =
      try reader.colours("image_mean", 0...1)
      ?? (hasLayerScale ? [0.485, 0.456, 0.406] : [0.5, 0.5, 0.5])
    deviations =
      try reader.colours("image_std", 0.01...1)
      ?? (hasLayerScale ? [0.229, 0.224, 0.225] : [0.5, 0.5, 0.5])
    if keys["spread"] != nil { spread = try reader.number("spread", 0.001...100) }
  }

  var keys: JSONObject {
    let type = (isAsPublished ? Self.publishedPrefix : "") + (hasLayerScale ? "dinov2" : "vit")
    var keys: JSONObject = [
      "name": .string(name), "model_type": .string(type),
      "hidden_size": JSONValue(width), "num_attention_heads": JSONValue(heads),
      "intermediate_size": JSONValue(hidden), "num_hidden_layers": JSONValue(layers),
      "patch_size": JSONValue(patch), "image_size": JSONValue(storedGrid * patch),
      "layer_norm_eps": .number(epsilon), "image_mean": .array(means.map { .number($0) }),
      "image_std": .array(deviations.map { .number($0) }), "spread": .number(spread),
    ]
    guard let scaling = input.scaling else { return keys }
    keys["input_size"] = JSONValue(input.side)
    keys["scaled_size"] = JSONValue(scaling.side)
    keys["stretches"] = .bool(scaling.stretches)
    keys["resample"] = JSONValue(scaling.filter.rawValue)
    return keys
  }

  /// The names and shapes of all the encoder's tensors. The names are those of DINOv2 on the
  /// Hugging Face hub.
  package var shapes: [(name: String, shape: [Int])] {
    func layer(_ name: String, _ weight: [Int]) -> [(String, [Int])] {
      [(name + ".weight", weight), (name + ".bias", [weight[0]])]
    }
    var shapes = layer("embeddings.patch_embeddings.projection", [width, 3, patch, patch])
    shapes += layer("layernorm", [width])
    shapes.append(("embeddings.cls_token", [1, 1, width]))
    shapes.append(("embeddings.position_embeddings", [1, 1 + storedGrid * storedGrid, width]))
    for prefix in (0..<layers).map({ "encoder.layer.\($0)." }) {
      for name in ["attention.query", "attention.key", "attention.value", "output.dense"] {
        shapes += layer(prefix + "attention." + name, [width, width])
      }
      shapes += layer(prefix + "mlp.fc1", [hidden, width])
      shapes += layer(prefix + "mlp.fc2", [width, hidden])
      for number in 1...2 {
        shapes += layer(prefix + "norm\(number)", [width])
        if hasLayerScale { shapes.append((prefix + "layer_scale\(number).lambda1", [width])) }
      }
    }
    return shapes
  }
}

private struct Settings {
  let keys: JSONObject

  func integer(_ key: String, _ range: ClosedRange<Int>) throws(EncoderError) -> Int {
    guard let value = keys.integer(key), range.contains(Int(value)) else {
      throw .badSetting(key: key, expected: "\(range.lowerBound) to \(range.upperBound)")
    }
    return Int(value)
  }

  func number(_ key: String, _ range: ClosedRange<Double>, _ value: JSONValue? = nil)
    throws(EncoderError) -> Double
  {
    switch value ?? keys[key] {
    case .integer(let number) where range.contains(Double(number)): return Double(number)
    case .number(let number) where range.contains(number): return number
    default: throw .badSetting(key: key, expected: "\(range.lowerBound) to \(range.upperBound)")
    }
  }

  func input() throws(EncoderError) -> EncoderInput {
    let sides = EncoderInput.sides
    guard let scaled = try? integer("scaled_size", sides) else {
      throw .badSetting(key: "size", expected: "\(sides.lowerBound) to \(sides.upperBound)")
    }
    guard let side = try? integer("input_size", sides.lowerBound...scaled) else {
      throw .badSetting(key: "crop_size", expected: "\(sides.lowerBound) to \(scaled)")
    }
    guard let filter = EncoderInput.Filter(rawValue: Int(keys.integer("resample") ?? 0)) else {
      throw .badSetting(key: "resample", expected: "1 (Lanczos), 2 (bilinear) or 3 (bicubic)")
    }
    return EncoderInput(
      side: side, scaling: .init(side: scaled, stretches: keys["stretches"] == true, filter: filter)
    )
  }

  /// Reads three numbers, or returns nil if the key is absent.
  func colours(_ key: String, _ range: ClosedRange<Double>) throws(EncoderError) -> [Double]? {
    guard let value = keys[key] else { return nil }
    guard case .array(let values) = value, values.count == 3 else {
      throw .badSetting(key: key, expected: "three numbers")
    }
    return try values.map { value throws(EncoderError) in try number(key, range, value) }
  }
}
