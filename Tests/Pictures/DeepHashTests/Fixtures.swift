import Base
import DeepHash
import Foundation
import Testing

/// The files of the tests.
enum Fixture {
  static func bytes(_ name: String) throws -> [UInt8] {
    let url = Bundle.module.bundleURL.appending(path: "Resources/\(name)")
    return Array(try Data(contentsOf: url))
  }

  /// The model that is shipped with the project.
  static func defaultModelBytes() throws -> [UInt8] {
    let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent()
    let url = root.appending(path: "Models/default.safetensors")
    return Array(try Data(contentsOf: url))
  }
}

/// Weights, inputs and activations that PyTorch computed in double precision.
struct GoldenCase {
  let file: Safetensors
  let model: HashNetwork
  let input: Tensor

  init(_ name: String) throws {
    file = try Safetensors(bytes: Fixture.bytes("\(name).safetensors"))
    let prefix = "weight."
    var weights: [String: Tensor] = [:]
    for entry in file.entries where entry.name.hasPrefix(prefix) {
      weights[String(entry.name.dropFirst(prefix.count))] = try file.tensor(named: entry.name)
    }
    model = try HashNetwork(tensors: weights)
    input = try file.tensor(named: "input")
  }

  /// Outputs of the network for a tensor of images.
  func forward(_ images: Tensor) throws -> [Float] {
    try model.forward(
      batch: images.elements, count: images.shape[0], height: images.shape[2],
      width: images.shape[3])
  }

  static let names = ["tiny-1x64x64", "odd-3x33x40", "rgb-3x32x32"]
}

/// The deviation of computed values from reference values.
struct Deviation {
  let largest: Double
  let relative: Double
  let rootMeanSquare: Double

  init(_ actual: [Float], from expected: [Float]) {
    var largest = 0.0
    var difference = 0.0
    var norm = 0.0
    for (a, e) in zip(actual, expected) {
      let d = abs(Double(a) - Double(e))
      // A NaN must not count as a small deviation.
      largest = d.isNaN ? .infinity : max(largest, d)
      difference += d * d
      norm += Double(e) * Double(e)
    }
    self.largest = actual.count == expected.count ? largest : .infinity
    self.relative = (difference / norm).squareRoot()
    self.rootMeanSquare = (norm / Double(max(expected.count, 1))).squareRoot()
  }

  /// Ten times the largest error of PyTorch in single precision on the same vectors.
  var isWithinTolerance: Bool { largest <= 2e-5 && relative <= 5e-6 }

  /// The same for gradients. Their sizes differ, so the limit is relative to the root mean square.
  var isGradientWithinTolerance: Bool { relative <= 2e-5 && largest <= 2e-4 * rootMeanSquare }
}

extension SplitMix64 {
  mutating func pixels(_ count: Int) -> [Float] {
    (0..<count).map { _ in Float(next() >> 56) / 255 }
  }
}
