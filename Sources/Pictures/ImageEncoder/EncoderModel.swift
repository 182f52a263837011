import Base
import DeepHash

/// The parsed and checked file of a pretrained encoder, the network that computes embeddings
/// (docs/formats/encoder.md). Daemons hold the file, and their confined `sfmedir-reader` processes
/// run it as a ``VisionTransformer``.
public struct EncoderModel: Sendable {
  /// How a model of the hub becomes an encoder.
  public enum Form: Sendable {
    /// With the standard input, and without the last quarter of the layers, which specialise in the
    /// photographs of a general pretraining.
    case shortened
    /// With the standard input and all layers.
    case allLayers
    /// With all layers, and the size, scaling and normalisation of its preprocessor.
    case published
  }

  public let configuration: EncoderConfiguration
  /// The encoder's version: the SHA-256 of its file in hexadecimal.
  public let version: String
  public let file: [UInt8]
  let tensors: Safetensors

  public static let maximumBytes = 512 << 20
  /// The largest accepted magnitude of a weight. Trained weights are below 100.
  private static let largestWeight: Float = 10_000
  private static let field = "encoder"

  /// The number by which records name this encoder: the first 8 bytes of its version, but never 0.
  public var id: UInt64 { max(1, UInt64(version.prefix(16), radix: 16) ?? 0) }

  /// Whether the bytes are a safetensors file whose metadata declare an encoder. Its tensors are
  /// not checked.
  public static func recognizes(_ file: [UInt8]) -> Bool {
    (try? Safetensors(bytes: file))?.metadata[field] != nil
  }

  /// Parses an encoder's file, and checks all its sizes, shapes and values. Blocks for a moment.
  public init(file: [UInt8]) throws(EncoderError) {
    tensors = try Self.parse(file)
    guard let text = tensors.metadata[Self.field] else {
      throw .unreadable(
        "it is no encoder file; 'sfmedir admin model fetch FOLDER' converts a hub model")
    }
    configuration = try EncoderConfiguration(Self.object(Array(text.utf8), "its configuration"))
    for (name, shape) in configuration.shapes {
      _ = try Self.tensor(name, shape, in: tensors)
    }
    self.file = file
    version = sha256(file).hex
  }

  /// Reads and checks the encoder's file at `path`. Blocks on the disk.
  public init(path: String) throws(EncoderError) {
    do {
      try self.init(file: Runtime.disk.read(path, maximumBytes: Self.maximumBytes))
    } catch {
      throw .unreadable("the encoder \(path) cannot be used: \(error)")
    }
  }

  /// Converts a model of the Hugging Face hub with the layout of DINOv2 or of a plain vision
  /// transformer (ViT) into an encoder's file.
  ///
  /// - Parameters:
  ///   - name: the encoder's name for people, such as "facebook/dinov2-small".
  ///   - settings: the content of `config.json`, and then that of `preprocessor_config.json` if
  ///     there is one.
  ///   - weights: the content of `model.safetensors`.
  ///   - form: how much of the published model the encoder keeps.
  public init(name: String, settings: [[UInt8]], weights: [UInt8], form: Form = .shortened)
    throws(EncoderError)
  {
    var keys: JSONObject = [:]
    var steps: JSONObject?
    for (number, bytes) in settings.enumerated() {
      let object = try Self.object(bytes, number == 0 ? "config.json" : "preprocessor_config.json")
      if number == 0 { keys = object } else { steps = object }
      for key in ["image_mean", "image_std"] { keys[key] = object[key] }
    }
    if form == .published {
      guard let steps else {
        throw .unreadable("it has no preprocessor_config.json, which says how it was published")
      }
      try Preprocessor(steps).add(to: &keys)
    }
    keys["name"] = .string(name)
    keys["spread"] = nil
    var configuration = try EncoderConfiguration(keys)
    if form == .shortened { configuration.layers = max(1, configuration.layers * 3 / 4) }
    let hub = try Self.parse(weights)
    // A classifier has the encoder under a prefix.
    let prefix = ["vit.", "dinov2."].first { hub.entry(named: $0 + "layernorm.weight") != nil }
    try self.init(configuration, from: hub) {
      (prefix ?? "") + (configuration.hasLayerScale ? $0 : Self.plainName($0))
    }
  }

  /// Returns a copy of this encoder with the same weights, but another scale for the distances
  /// between its embeddings (``EncoderConfiguration/spread``). The scale is part of the file, so
  /// the copy has another ``version``.
  public func with(spread: Double) throws(EncoderError) -> EncoderModel {
    var changed = configuration
    changed.spread = spread
    return try EncoderModel(changed, from: tensors) { $0 }
  }

  /// Writes an encoder's file from the tensors of `source`. Values are copied unchanged, so all
  /// machines write the same file.
  private init(
    _ configuration: EncoderConfiguration, from source: Safetensors, named: (String) -> String
  ) throws(EncoderError) {
    var writer = SafetensorsWriter(metadata: [Self.field: configuration.keys.line])
    var bytes = 1 << 20
    for (name, shape) in configuration.shapes {
      bytes += 4 * shape.reduce(1, *)
      guard bytes <= Self.maximumBytes else {
        throw .unreadable("its layers have more than \(Self.maximumBytes >> 20) MiB")
      }
      writer.add(try Self.tensor(named(name), shape, in: source), named: name)
    }
    let file: [UInt8]
    do { file = try writer.encoded() } catch { throw .unreadable("\(error)") }
    try self.init(file: file)
  }

  private static func plainName(_ name: String) -> String {
    let names = [
      ("norm1", "layernorm_before"), ("norm2", "layernorm_after"),
      ("mlp.fc1", "intermediate.dense"), ("mlp.fc2", "output.dense"),
    ]
    return names.reduce(name) { $0.replacing($1.0, with: $1.1) }
  }

  private static func parse(_ bytes: [UInt8]) throws(EncoderError) -> Safetensors {
    do { return try Safetensors(bytes: bytes) } catch { throw .unreadable("\(error)") }
  }

  private static func object(_ bytes: [UInt8], _ name: String) throws(EncoderError) -> JSONObject {
    guard case .object(let object)? = try? JSONValue(parsing: bytes) else {
      throw .unreadable("\(name) is not a JSON object")
    }
    return object
  }

  private static func tensor(_ name: String, _ shape: [Int], in file: Safetensors)
    throws(EncoderError) -> Tensor
  {
    if let stored = file.entry(named: name)?.shape, stored != shape {
      throw .wrongShape(tensor: name, shape: stored, expected: shape)
    }
    let tensor: Tensor
    do { tensor = try file.tensor(named: name) } catch { throw .unreadable("\(error)") }
    guard tensor.elements.allSatisfy({ abs($0) <= largestWeight }) else {
      throw .badValue(tensor: name)
    }
    return tensor
  }

  subscript(name: String) -> [Float] {
    guard let tensor = try? tensors.tensor(named: name) else {
      preconditionFailure("a checked encoder lacks \(name)")
    }
    return tensor.elements
  }
}
