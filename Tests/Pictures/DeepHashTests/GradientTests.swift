import Base
import DeepHash
import Foundation
import TestScheduling
import Testing
import TrainingSteps

/// Compares the backward pass with finite differences of the forward pass, at sizes without
/// reference vectors.
@Suite(.computes) struct GradientTests {
  private struct Shape: CustomTestStringConvertible {
    let channels: Int
    let depths: [Int]
    let dims: [Int]
    let bits: Int
    let height: Int
    let width: Int
    let count: Int
    var testDescription: String {
      "\(count) of \(channels) x \(height) x \(width), depths \(depths), dims \(dims), \(bits) bits"
    }
  }

  /// Sizes around the vector width, odd image sizes, and more or fewer images than lanes.
  private static let shapes = [
    Shape(
      channels: 1, depths: [1, 1, 1, 1], dims: [5, 7, 9, 11], bits: 3, height: 37, width: 50,
      count: 3),
    Shape(
      channels: 2, depths: [2, 1, 1, 1], dims: [16, 20, 33, 17], bits: 8, height: 32, width: 45,
      count: 1),
    Shape(
      channels: 3, depths: [1, 1, 2, 2], dims: [24, 8, 40, 16], bits: 5, height: 70, width: 33,
      count: 5),
  ]

  /// A smooth function of the outputs with a known gradient.
  private static func objective(_ outputs: [Float]) -> Double {
    outputs.enumerated().reduce(0) { $0 + sin(Double($1.element) + Double($1.offset)) }
  }

  private static func slope(_ outputs: [Float]) -> [Float] {
    outputs.enumerated().map { Float(cos(Double($0.element) + Double($0.offset))) }
  }

  @Test(arguments: [0, 1, 2], [false, true])
  func gradientsMatchFiniteDifferences(number: Int, dropsBlocks: Bool) throws {
    let shape = Self.shapes[number]
    var generator = SplitMix64(seed: UInt64(number + 1))
    let configuration = try NetworkConfiguration(
      channels: shape.channels, depths: shape.depths, dims: shape.dims, bits: shape.bits)
    var parameters = HashNetwork.initialParameters(configuration, layerScale: 0.7, seed: 3)
    // Change every parameter, because initial values of 0 and 1 could hide errors.
    for at in parameters.indices {
      parameters[at] += 0.1 * (Float.random(in: -1...1, using: &generator))
    }
    let images = generator.pixels(shape.count * shape.channels * shape.height * shape.width)
    let blocks = shape.depths.reduce(0, +)
    let factors =
      dropsBlocks
      ? (0..<blocks * shape.count).map { [Float(0), 1, 1.25][$0 % 3] } : nil
    func network(_ parameters: [Float]) throws -> TrainableNetwork {
      try TrainableNetwork(
        configuration: configuration, parameters: parameters, height: shape.height,
        width: shape.width, lanes: 2)
    }
    let (_, byParameters, byImages) = try network(parameters).gradient(
      images: images, branchFactors: factors, slope: Self.slope)

    /// The difference along a random direction checks all elements at once.
    func difference(_ move: (Double) throws -> ([Float], [Float])) throws -> Double {
      let step = 2e-3
      var values: [Double] = []
      // A five-point formula removes the effect of the curvature.
      for factor in [-2.0, -1, 1, 2] {
        let (parameters, images) = try move(factor * step)
        let outputs = try network(parameters).gradient(
          images: images, branchFactors: factors, slope: Self.slope
        ).outputs
        values.append(Self.objective(outputs))
      }
      return (8 * (values[2] - values[1]) - (values[3] - values[0])) / (12 * step)
    }
    func check(
      _ name: String, _ gradient: ArraySlice<Float>, _ direction: [Float], _ expected: Double
    ) {
      let actual = zip(gradient, direction).reduce(0.0) { $0 + Double($1.0) * Double($1.1) }
      #expect(
        abs(actual - expected) <= 2e-2 * max(0.1, abs(expected)),
        "\(name): \(actual), not \(expected)")
    }
    for entry in ParameterLayout(configuration).entries {
      let direction = entry.range.map { _ in Float.random(in: -1...1, using: &generator) }
      let expected = try difference { step in
        var moved = parameters
        for (at, value) in zip(entry.range, direction) { moved[at] += Float(step) * value }
        return (moved, images)
      }
      check(entry.name, byParameters[entry.range], direction, expected)
    }
    let direction = images.indices.map { _ in Float.random(in: -1...1, using: &generator) }
    let expected = try difference { step in
      (parameters, zip(images, direction).map { $0 + Float(step) * $1 })
    }
    check("images", byImages[...], direction, expected)
    if !dropsBlocks {
      let attacked = try network(parameters).imageGradient(images: images, slope: Self.slope)
      let deviation = Deviation(attacked, from: byImages)
      #expect(deviation.relative < 1e-5, "gradient in attacks: \(deviation)")
    }
  }

  @Test func gradientsOfLossesMatchFiniteDifferences() {
    var generator = SplitMix64(seed: 9)
    let bits = 6
    let count = 7
    let labels = (0..<count).map { $0 % 3 }
    let buffer = CodeBuffer(
      values: (0..<20 * bits).map { _ in Float.random(in: -1...1, using: &generator) },
      bits: bits, labels: (0..<20).map { $0 % 3 }, classes: 3)
    // The outputs for clean images, then those for attacked ones.
    let outputs = (0..<2 * count * bits).map { _ in Float.random(in: -2...2, using: &generator) }
    for original in HashLoss.Original.allCases {
      for adversarial in HashLoss.Adversarial.allCases {
        for isAttacked in [false, true] {
          var loss = HashLoss()
          loss.original = original
          loss.adversarial = adversarial
          loss.lambda = 0.7
          loss.phi = 0.3
          loss.chi = 0.2
          func evaluate(_ outputs: [Float]) -> (terms: HashLoss.Terms, gradient: [Float]) {
            let found = loss.evaluate(
              outputs: Array(outputs[..<(count * bits)]),
              adversarialOutputs: isAttacked ? Array(outputs[(count * bits)...]) : nil,
              labels: labels, codes: buffer.mainstay, buffer: buffer)
            return (found.terms, found.gradient + found.adversarialGradient)
          }
          let (terms, gradient) = evaluate(outputs)
          #expect(terms.adversarial == 0 || isAttacked)
          #expect(gradient.count == (isAttacked ? 2 : 1) * count * bits)
          for at in gradient.indices {
            let totals = [Float(-1e-3), 1e-3].map { step in
              var moved = outputs
              moved[at] += step
              return evaluate(moved).terms.total
            }
            #expect(
              abs(Double(gradient[at]) - (totals[1] - totals[0]) / 2e-3) < 1e-4,
              "\(original), \(adversarial), attacked \(isAttacked), \(at)")
          }
        }
      }
    }
  }

  @Test func sumsAreUpdatedWithEveryChange() {
    var generator = SplitMix64(seed: 4)
    let bits = 5
    let count = 12
    let labels = (0..<count).map { $0 % 4 }
    func values() -> [Float] { (0..<bits).map { _ in Float.random(in: -1...1, using: &generator) } }
    var current = (0..<count).map { _ in values() }
    var buffer = CodeBuffer(
      values: Array(current.joined()), bits: bits, labels: labels, classes: 4)
    for step in 0..<40 {
      current[step % count] = values()
      buffer.replace(step % count) { current[step % count][$0] }
    }
    let fresh = CodeBuffer(
      values: Array(current.joined()), bits: bits, labels: labels, classes: 4)
    // Bit for bit, in any order of changes, because a resumed run must be identical.
    #expect(buffer.values == fresh.values)
    #expect(buffer.signSums == fresh.signSums)
    let outputs = [Float](repeating: 0.3, count: 4 * bits)
    func loss(_ buffer: CodeBuffer) -> HashLoss.Terms {
      HashLoss().evaluate(
        outputs: outputs, adversarialOutputs: nil, labels: [0, 1, 2, 3], codes: buffer.mainstay,
        buffer: buffer
      ).terms
    }
    #expect(loss(buffer) == loss(fresh))
  }
}
