import Base

/// How a picture becomes the square input of an encoder (docs/formats/encoder.md).
public struct EncoderInput: Sendable, Hashable {
  /// The filters of Pillow, by their numbers in `preprocessor_config.json`.
  public enum Filter: Int, Sendable {
    case lanczos = 1
    case bilinear = 2
    case bicubic = 3
  }

  /// A publisher's scaling of the picture. The input is the central square of the result.
  public struct Scaling: Sendable, Hashable {
    /// The shorter side of the scaled picture, in pixels.
    public let side: Int
    /// Whether the longer side gets the same length.
    public let stretches: Bool
    public let filter: Filter

    public init(side: Int, stretches: Bool, filter: Filter) {
      self.side = side
      self.stretches = stretches
      self.filter = filter
    }
  }

  /// The side of the input, in pixels.
  public let side: Int
  /// The publisher's scaling, or nil if the whole picture is fitted and centred on black.
  /// Invariant: its side is at least that of the input.
  public let scaling: Scaling?

  public static let standard = EncoderInput(side: 224)
  static let sides = 32...1024

  public init(side: Int, scaling: Scaling? = nil) {
    precondition(side <= scaling?.side ?? side, "a square of \(side) from \(scaling?.side ?? 0)")
    self.side = side
    self.scaling = scaling
  }

  /// The size of the input: 8-bit samples in the shape [3][side][side].
  public var byteCount: Int { 3 * side * side }

  /// Whether the input lacks the edges of each picture, or the ends of an oblong one.
  public var cutsEdges: Bool { scaling.map { !$0.stretches || $0.side > side } ?? false }

  /// The input in words, such as "the central 224 of 256 pixels".
  public var text: String {
    guard let scaling else { return "the whole picture in \(side) pixels" }
    if !cutsEdges { return "the picture stretched to \(side) pixels" }
    return scaling.side == side
      ? "the central square in \(side) pixels" : "the central \(side) of \(scaling.side) pixels"
  }
}

/// The steps of `preprocessor_config.json`, as the library transformers reads them.
struct Preprocessor {
  private let stated: JSONObject

  init(_ stated: JSONObject) { self.stated = stated }

  /// Adds the steps to the keys of `config.json`, in the form of an encoder's file.
  func add(to keys: inout JSONObject) throws(EncoderError) {
    keys["model_type"] = .string(
      EncoderConfiguration.publishedPrefix + (keys.string("model_type") ?? ""))
    // Older files name no class, and belong to a plain vision transformer.
    let name = stated.string("image_processor_type") ?? stated.string("feature_extractor_type")
    let isBit = name?.hasPrefix("BitImageProcessor") == true
    guard isBit || name?.hasPrefix("ViT") != false else {
      throw .badSetting(key: "image_processor_type", expected: "that of ViT or Bit")
    }
    for key in ["do_resize", "do_rescale"] where stated[key] ?? true != true {
      throw .badSetting(key: key, expected: "true")
    }
    if let factor = stated["rescale_factor"], abs(255 * (Double(factor.text) ?? 0) - 1) > 1e-4 {
      throw .badSetting(key: "rescale_factor", expected: "1/255")
    }
    let scaled = try Self.size("size", in: stated, isSquare: !isBit)
    let crops = isBit && stated["do_center_crop"] ?? true == true
    guard crops || scaled.isSquare else {
      throw .badSetting(key: "do_center_crop", expected: "true, because the input must be square")
    }
    keys["input_size"] = crops ? try Self.size("crop_size", in: stated).side : scaled.side
    keys["scaled_size"] = scaled.side
    keys["stretches"] = .bool(scaled.isSquare)
    keys["resample"] = stated["resample"] ?? (isBit ? 3 : 2)
    let usual: [(key: String, bit: [Double], neutral: Double)] = [
      ("image_mean", [0.481_454_66, 0.457_827_5, 0.408_210_73], 0),
      ("image_std", [0.268_629_54, 0.261_302_58, 0.275_777_11], 1),
    ]
    for (key, bit, neutral) in usual {
      var value = stated[key] ?? (isBit ? .array(bit.map { .number($0) }) : .number(0.5))
      if stated["do_normalize"] == false { value = .number(neutral) }
      if case .array = value {
        keys[key] = value
      } else {
        keys[key] = .array([value, value, value])
      }
    }
  }

  /// Reads a size, which is a number, or has a shortest edge, or has a height and a width.
  ///
  /// - Parameter isSquare: whether a bare number stands for both sides.
  private static func size(_ key: String, in stated: JSONObject, isSquare: Bool = true)
    throws(EncoderError) -> (side: JSONValue, isSquare: Bool)
  {
    guard case .object(let size)? = stated[key] else { return (stated[key] ?? 224, isSquare) }
    if let side = size.integer("shortest_edge"), size.integer("longest_edge") == nil {
      return (JSONValue(side), false)
    }
    guard let side = size.integer("height"), side == size.integer("width") else {
      throw .badSetting(key: key, expected: "a square, or a shortest edge")
    }
    return (JSONValue(side), true)
  }
}
