import Base
import CKernels
import DeepHash
import Glibc
import Terminal

/// Searches for pictures whose gradient matches an update (Geiping et al., 2020).
///
/// The derivatives of the loss with respect to the outputs ("errors") are unknowns too, so the
/// attack does not depend on the loss function.
struct GradientInversion {
  private let side: Int
  private let network: any NetworkArchitecture
  /// The network with slightly changed parameters.
  private let moved: any NetworkArchitecture
  private let workspaces = (network: PassWorkspace(), moved: PassWorkspace())
  private let layers: [LayerTarget]
  /// The gradient of the last bias, which is the sum of the errors. AdamW hides it.
  private let errorSum: [Float]?

  /// The length of the change of parameters in the difference quotient.
  private static let differenceStep: Float = 0.003

  /// Prepares the attack on one update of a network with these parameters.
  ///
  /// - Parameter update: a gradient, or the old minus the new parameters.
  init(
    _ configuration: NetworkConfiguration, parameters: [Float], side: Int, update: [Float],
    isFromAdam: Bool
  ) throws {
    self.side = side
    network = try configuration.network(FloatBuffer(parameters), isTrained: true)
    moved = try configuration.network(FloatBuffer(parameters), isTrained: true)
    layers = network.layout.entries.filter { $0.shape.count > 1 }.map {
      LayerTarget($0, of: update, isFromAdam: isFromAdam)
    }
    errorSum = isFromAdam ? nil : update.suffix(configuration.bits)
  }

  /// Optimizes the first guesses of the pictures for `steps` steps, and returns the
  /// reconstructions.
  ///
  /// - Parameter codes: the code of each picture's class.
  func run(from guesses: [[Float]], codes: [[Float]], steps: Int, seed: UInt64) throws -> [[Float]]
  {
    // Equal guesses would stay equal without noise.
    var random = SplitMix64(seed: seed)
    var pixels = Unknowns(guesses.joined().map { $0 + 0.01 * Float(random.normal()) })
    let exactErrors = guesses.count == 1 ? errorSum?.normalized : nil
    var errors = Unknowns(exactErrors ?? codes.joined().map { -$0 / 2 })
    for step in 0..<steps {
      if Interruption.happened { throw CancellationError() }
      let slopes = slopes(pixels: pixels.values, errors: errors.values)
      // The weight of the smoothness prior falls as the match improves. An update of AdamW never
      // matches well.
      let prior: Float = 0.1 + (errorSum == nil ? 1 : 3) * slopes.distance
      let remaining = 1 - Float(step) / Float(steps)
      pixels.descend(
        slopes.pixels.adding(variationSlope(pixels.values), times: prior), rate: 0.07 * remaining)
      pixels.values = pixels.values.map { min(1, max(0, $0)) }
      if exactErrors == nil { errors.descend(slopes.errors, rate: 0.03 * remaining) }
    }
    return pixels.values.rows(of: side * side)
  }

  /// Returns the mean distance of the layers and its derivatives.
  ///
  /// Let v be the derivative of the distance with respect to the gradient. The derivative with
  /// respect to the pixels is the change of the image gradient when the parameters move along v.
  /// So first-order passes suffice.
  private func slopes(
    pixels: [Float], errors: [Float]
  ) -> (distance: Float, pixels: [Float], errors: [Float]) {
    let extent = ImageExtent(
      count: pixels.count / (side * side), height: side, width: side, channels: 1)
    func pass(
      _ network: any NetworkArchitecture, _ workspace: PassWorkspace,
      gradient: UnsafeMutablePointer<Float>?
    ) -> (outputs: [Float], imageGradient: [Float]) {
      var outputs = [Float](zeros: errors.count)
      var imageGradient = [Float](zeros: pixels.count)
      network.forward(
        pixels, input: extent, in: workspace,
        purpose: gradient == nil ? .inputGradient : .parameterGradient, outputs: &outputs,
        branchFactors: nil, observer: nil)
      network.backward(
        errors, input: extent, in: workspace, branchFactors: nil, parameterGradient: gradient,
        imageGradient: &imageGradient)
      return (outputs, imageGradient)
    }
    var gradient = [Float](zeros: network.values.count)
    let before = pass(network, workspaces.network, gradient: &gradient)
    network.unfold(&gradient)
    let matches = layers.map { $0.compare(Array(gradient[$0.range])) }
    let factor = Self.differenceStep / max(matches.map(\.slope.norm).norm, 1e-12)
    moved.values.pointer.update(from: network.values.pointer, count: gradient.count)
    for (layer, match) in zip(layers, matches) {
      sfmedir_add_scaled(
        match.slope, factor, moved.values.pointer + layer.range.lowerBound, layer.range.count)
    }
    moved.fold(lanes: 1)
    let after = pass(moved, workspaces.moved, gradient: nil)
    let share = 1 / Float(layers.count)
    return (
      share * matches.reduce(0) { $0 + $1.distance },
      after.imageGradient.subtracting(before.imageGradient).scaled(by: share / factor),
      after.outputs.subtracting(before.outputs).scaled(by: share / factor)
    )
  }

  /// The derivative of the smoothed total variation per pixel.
  private func variationSlope(_ pixels: [Float]) -> [Float] {
    var slope = [Float](zeros: pixels.count)
    func link(_ first: Int, _ second: Int) {
      let difference = pixels[first] - pixels[second]
      let sign = difference / (abs(difference) + 0.02)
      slope[first] += sign
      slope[second] -= sign
    }
    for index in pixels.indices {
      if index % side > 0 { link(index, index - 1) }
      if index / side % side > 0 { link(index, index - side) }
    }
    return slope.scaled(by: 1 / Float(pixels.count))
  }
}

/// A vector of unknowns, with the moments of the Adam optimizer that changes it.
private struct Unknowns {
  var values: [Float]
  private var first: [Float]
  private var second: [Float]
  private var steps: Float = 0

  init(_ values: [Float]) {
    self.values = values
    first = [Float](zeros: values.count)
    second = first
  }

  mutating func descend(_ slope: [Float], rate: Float) {
    let beta: Float = 0.9
    steps += 1
    let root = (1 - powf(beta, steps)).squareRoot()
    sfmedir_adamw(&values, slope, &first, &second, slope.count, 0, beta, beta, rate, root, 1e-12)
  }
}
