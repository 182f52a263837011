import Base
import DeepHash
import Foundation
import ImageEncoder
import Imaging
import TestScheduling
import Testing

@testable import Similarity

private func resource(_ name: String) throws -> [UInt8] {
  Array(try Data(contentsOf: Bundle.module.bundleURL.appending(path: "Resources/\(name)")))
}

private func largestDifference(_ values: [Float], _ expected: [Float]) -> Float {
  values.count == expected.count ? zip(values, expected).reduce(0) { max($0, abs($1.0 - $1.1)) } : 9
}

extension Safetensors {
  fileprivate func signedBytes(_ name: String) throws -> [Float] {
    try bytes(named: name).map { Float(Int8(bitPattern: $0)) }
  }

  /// The references have the order row, column, channel.
  fileprivate func planes(_ name: String) throws -> [UInt8] {
    let bytes = Array(try bytes(named: name))
    if entry(named: name)?.shape.first == 3 { return bytes }
    return (0..<3).flatMap { stride(from: $0, to: bytes.count, by: 3).map { bytes[$0] } }
  }
}

/// The references are outputs of `Dinov2Model` in the Python package transformers 5.17.
@Suite(.computes) struct EncoderTests {
  /// Random weights: width 32, 2 heads, 3 layers, 5 x 5 positions.
  private let weights: [UInt8]
  private let settings: String

  init() throws {
    weights = try resource("tiny-encoder/model.safetensors")
    settings = String(decoding: try resource("tiny-encoder/config.json"), as: UTF8.self)
  }

  private func tiny(allLayers: Bool = false) throws -> EncoderModel {
    try EncoderModel(
      name: "tiny", settings: [Array(settings.utf8)], weights: weights,
      form: allLayers ? .allLayers : .shortened)
  }

  @Test(arguments: [42, 70, 112]) func tinyNetworkMatchesTheReference(side: Int) throws {
    let cases = try Safetensors(bytes: resource("tiny-encoder/cases.safetensors"))
    let pixels = try cases.planes("\(side).pixels")
    func tokens(_ model: EncoderModel) -> [Float] {
      VisionTransformer(model, side: side, arithmetic: .floats).tokens(of: pixels)
    }
    let expected = try cases.tensor(named: "\(side).tokens").elements
    #expect(largestDifference(tokens(try tiny(allLayers: true)), expected) < 1e-4)
    let model = try tiny()
    let picture = try #require(EncodedPicture(tokens: tokens(model), model.configuration))
    let vector = try cases.tensor(named: "\(side).vector2").elements
    #expect(largestDifference(picture.vector, vector) < 1e-4)
    let bytes = picture.embedding.values.map(Float.init)
    #expect(largestDifference(Array(bytes[..<64]), try cases.signedBytes("\(side).bytes2")) <= 1)
    #expect(bytes[64...].allSatisfy { $0 == 0 })
  }

  private static let standardPath: String = {
    let variables = ProcessInfo.processInfo.environment
    let cache = variables["XDG_CACHE_HOME"] ?? "\(variables["HOME"] ?? ".")/.cache"
    return "\(cache)/sfmedir/encoder.safetensors"
  }()

  @Test(
    .enabled(
      if: FileManager.default.fileExists(atPath: standardPath),
      "facebook/dinov2-small is missing; 'sfmedir admin model fetch' gets it"),
    arguments: [112, 224])
  func standardEncoderMatchesTheReference(side: Int) throws {
    func picture(_ width: Int, _ height: Int, _ colours: (Int, Int) -> [Int]) -> ShownImage {
      let samples = (0..<width * height).flatMap { colours($0 % width, $0 / width) }
      return ShownImage(
        width: width, height: height, channels: samples.count / (width * height), bitsPerSample: 8,
        samples: samples.map { UInt16($0) })
    }
    func square(_ value: Int) -> Int { value * value }
    let pictures = [
      "rings": picture(side, side) { [(square($0 - 50) + 2 * square($1 - 70)) / 16 % 256] },
      "colour": picture(300, 200) { x, y in
        let tile: Int = (x / 20 + y / 20) % 2
        return [255 * x / 299, 255 * y / 199, 200 * tile]
      },
      "disc": picture(60, 90) { [square($0 - 30) + square($1 - 40) < 400 ? 220 : 20 + $1] },
    ]
    let outputs = try Safetensors(bytes: resource("dinov2-small-outputs.safetensors"))
    let model = try EncoderModel(path: Self.standardPath)
    let network = VisionTransformer(model, side: side, arithmetic: .floats)
    let fastest = VisionTransformer(model, side: side)
    for (name, picture) in pictures {
      let input = picture.fitted(side: side)
      let key = "\(name).\(side)"
      if side == 112 { #expect(try input == outputs.planes("\(key).pixels"), "\(name)") }
      let encoded = try #require(
        EncodedPicture(tokens: network.tokens(of: input), model.configuration))
      let vector = try outputs.tensor(named: "\(key).vector9").elements
      #expect(largestDifference(encoded.vector, vector) < 1e-4, "\(name)")
      let bytes = encoded.embedding.values.map(Float.init)
      #expect(largestDifference(bytes, try outputs.signedBytes("\(key).bytes9")) <= 1, "\(name)")
      let rounded = try #require(
        EncodedPicture(tokens: fastest.tokens(of: input), model.configuration))
      #expect(rounded.embedding.distance(to: encoded.embedding) < 0.004, "\(name)")
    }
    #expect(try model.calibrated().version == model.version, "its spread is the unit")
  }

  /// Without layer scales a DINOv2 is a plain ViT. So scales of 1 must give the same tokens.
  @Test func plainLayoutOfAClassifierIsRead() throws {
    let source = try Safetensors(bytes: weights)
    var plain = SafetensorsWriter()
    var scaled = SafetensorsWriter()
    for entry in source.entries {
      let tensor = try source.tensor(named: entry.name)
      if entry.name.contains("layer_scale") {
        scaled.add(Tensor(shape: [32], elements: .init(repeating: 1, count: 32)), named: entry.name)
        continue
      }
      scaled.add(tensor, named: entry.name)
      let name = entry.name.replacing("norm1", with: "layernorm_before")
        .replacing("norm2", with: "layernorm_after").replacing("mlp.fc2", with: "output.dense")
      plain.add(tensor, named: "vit." + name.replacing("mlp.fc1", with: "intermediate.dense"))
    }
    let colours = Array(#"{"image_mean": [0.1, 0.2, 0.3], "image_std": [0.4, 0.5, 0.6]}"#.utf8)
    let pixels = (0..<14_700).map { (i: Int) in UInt8(i * 7 % 251 as Int) }
    let tokens = try [("vit", plain), ("dinov2", scaled)].map { type, file in
      let settings = [Array(settings.replacing("dinov2", with: type).utf8), colours]
      let model = try EncoderModel(name: "tiny", settings: settings, weights: file.encoded())
      #expect(model.configuration.means == [0.1, 0.2, 0.3])
      return VisionTransformer(model, side: 70, arithmetic: .floats).tokens(of: pixels)
    }
    #expect(largestDifference(tokens[0], tokens[1]) < 1e-5)
  }

  @Test func gradientPredictsAChange() throws {
    let model = try tiny()
    var random = SplitMix64(seed: 3)
    let pixels = (0..<3 * 42 * 42).map { _ in Float.random(in: 0...1, using: &random) }
    let direction = (0..<10 * 32).map { _ in Float(random.normal()) }
    func measure(_ pixels: [Float]) -> (value: Float, gradient: [Float]) {
      var value: Float = 0
      let gradient = TransformerGradient(model, side: 42).gradient(at: pixels) { tokens, _ in
        value = zip(tokens, direction).reduce(0) { $0 + $1.0 * $1.1 }
        return direction
      }
      return (value, gradient)
    }
    let gradient = measure(pixels).gradient
    let ends = [0.01, -0.01].map { (step: Float) in
      measure(zip(pixels, gradient.normalized).map { $0 + step * $1 }).value
    }
    #expect(abs((ends[0] - ends[1]) / 0.02 / gradient.length - 1) < 0.01)
  }

  @Test(arguments: [
    ("hidden_size", "1000000000000"), ("hidden_size", "-32"), ("hidden_size", "48"),
    ("num_attention_heads", "0"), ("num_attention_heads", "5"), ("num_hidden_layers", "40"),
    ("patch_size", "0"), ("patch_size", "16"), ("image_size", "9223372036854775807"),
    ("mlp_ratio", "4611686018427387904"), ("layer_norm_eps", "0"), ("hidden_act", "\"relu\""),
    ("model_type", "\"bert\""), ("use_swiglu_ffn", "true"), ("num_channels", "[]"),
  ])
  func falseSettingsAreRefused(key: String, value: String) throws {
    let changed = settings.replacing(
      try Regex("\"\(key)\": [^,\\n]+"), with: "\"\(key)\": \(value)")
    #expect(changed != settings)
    #expect(throws: EncoderError.self) {
      try EncoderModel(name: "tiny", settings: [Array(changed.utf8)], weights: weights)
    }
  }

  @Test(arguments: [Float.nan, .infinity, -1e30]) func falseWeightsAreRefused(value: Float) throws {
    var file = try tiny().file
    #expect(try EncoderModel(file: file).version == sha256(file).hex)
    #expect(throws: EncoderError.self) { try EncoderModel(file: Array(file.dropLast())) }
    #expect(throws: EncoderError.self) { try EncoderModel(file: weights) }
    file.replaceSubrange((file.count - 4)..., with: withUnsafeBytes(of: value, Array.init))
    let error = #expect(throws: EncoderError.self) { try EncoderModel(file: file) }
    #expect(error?.description.contains("NaN or absurdly large") == true)
  }

  @Test func networkThatIgnoresThePictureIsRefused() throws {
    let source = try Safetensors(bytes: weights)
    var blind = SafetensorsWriter()
    for entry in source.entries {
      let values = try source.tensor(named: entry.name).elements
      let factor: Float = entry.name.hasSuffix("projection.weight") ? 0 : 1
      blind.add(Tensor(shape: entry.shape, elements: values.map { factor * $0 }), named: entry.name)
    }
    let model = try EncoderModel(
      name: "blind", settings: [Array(settings.utf8)], weights: blind.encoded())
    #expect(throws: EncoderError.uselessOutput) { try model.calibrated() }
    _ = try tiny().calibrated()
  }

  @Test(arguments: [(0.1, 0.1), (0.7, 0.4)]) func regionIsFoundAtAnyPlace(x: Double, y: Double)
    throws
  {
    let configuration = try tiny().configuration
    var random = SplitMix64(seed: 4)
    let finding = (0..<32).map { _ in Float(random.normal()) }
    func picture(findingAt corner: (x: Int, y: Int)?) throws -> EncodedPicture {
      let tokens = (0..<257 * 32).map { at -> Float in
        let column = (at / 32 - 1) % 16
        let row = (at / 32 - 1) / 16
        let isInside = corner.map { 0..<4 ~= column - $0.x && 0..<4 ~= row - $0.y } ?? false
        return Float(random.normal()) + (isInside ? finding[at % 32] : 0)
      }
      return try #require(EncodedPicture(tokens: tokens, configuration))
    }
    let candidates = try (0..<30).map { number in
      let match = Match(
        object: RandomDescriptors.object(number), frame: 0, patient: UInt64(number), series: 0,
        descriptorDistance: 0, distance: Float(number + 10))
      let corner = number == 17 ? (Int(16 * x), Int(16 * y)) : nil
      return (match, PatchCells(try picture(findingAt: corner)))
    }
    // The picture is wide, so it has margins of 4 patches above and below.
    let area = RegionQuery.Area(x: 80, y: 30, width: 40, height: 40)
    let query = RegionQuery(area, of: (160, 80), in: try picture(findingAt: (8, 7)))
    #expect(query.sorted(candidates).first?.patient == 17)
  }

  @Test func areasOutsideThePictureDoNotFit() {
    func fits(_ x: Int, _ y: Int, _ width: Int, _ height: Int) -> Bool {
      RegionQuery.Area(x: x, y: y, width: width, height: height).fits((200, 100))
    }
    #expect(fits(0, 0, 200, 100) && fits(199, 99, 1, 1))
    for (x, y, width, height) in [
      (0, 0, 201, 100), (0, 0, 200, 101), (200, 0, 1, 1), (-1, 0, 5, 5), (0, -1, 5, 5),
      (0, 0, 0, 5), (0, 0, 5, 0), (0, 0, -1, 5), (.max, 0, 1, 1), (1, 1, .max, 1), (1, 1, 1, .max),
      (.min, 0, .max, 1), (.max, .max, .max, .max), (.min, .min, .min, .min),
    ] { #expect(!fits(x, y, width, height), "\(x),\(y),\(width),\(height)") }
  }
}
