import DeepHash

@testable import TrainingSteps

/// Single gradients, to compare them with other implementations.
extension TrainableNetwork {
  convenience init(_ model: HashNetwork, height: Int, width: Int, lanes: Int) throws(NetworkError) {
    try self.init(
      configuration: model.configuration, parameters: model.parameters, height: height,
      width: width, lanes: lanes)
  }

  /// Runs a forward and a backward pass.
  /// - Parameters:
  ///   - images: [image][channels][height][width].
  ///   - branchFactors: [block][image]; see ``NetworkArchitecture``.
  ///   - slope: returns the gradient with respect to the outputs, [image][l].
  func gradient(
    images: [Float], branchFactors: [Float]? = nil, slope: ([Float]) -> [Float]
  ) -> (outputs: [Float], parameters: [Float], images: [Float]) {
    let count = images.count / imageElements
    let bits = configuration.bits
    var outputs = [Float](repeating: 0, count: count * bits)
    var imageGradient = [Float](repeating: 0, count: images.count)
    let shares = lanes.indices.map { Lanes.share(of: count, lane: $0, lanes: laneCount) }
    func factors(_ share: Range<Int>) -> [Float]? {
      branchFactors.map { all in
        (0..<blockCount).flatMap {
          all[$0 * count + share.lowerBound..<$0 * count + share.upperBound]
        }
      }
    }
    clearGradients()
    for (lane, share) in zip(lanes, shares) where !share.isEmpty {
      var rows = [Float](repeating: 0, count: share.count * bits)
      let part = Array(images[share.lowerBound * imageElements..<share.upperBound * imageElements])
      forward(
        lane: lane, images: part, count: share.count, outputs: &rows, branchFactors: factors(share))
      outputs.replaceSubrange(share.lowerBound * bits..<share.upperBound * bits, with: rows)
    }
    let slopes = slope(outputs)
    for (lane, share) in zip(lanes, shares) where !share.isEmpty {
      var part = [Float](repeating: 0, count: share.count * imageElements)
      backward(
        lane: lane,
        outputGradient: Array(slopes[share.lowerBound * bits..<share.upperBound * bits]),
        count: share.count, branchFactors: factors(share), imageGradient: &part)
      imageGradient.replaceSubrange(
        share.lowerBound * imageElements..<share.upperBound * imageElements, with: part)
    }
    let sum = collectGradient()
    return (
      outputs, [Float](UnsafeBufferPointer(start: sum, count: parameterCount)), imageGradient
    )
  }

  /// The gradient with respect to the images only, computed as in attacks. `slope` is as above.
  func imageGradient(images: [Float], slope: ([Float]) -> [Float]) -> [Float] {
    let count = images.count / imageElements
    let bits = configuration.bits
    var gradient = [Float](repeating: 0, count: images.count)
    imageGradient(lane: lanes[0], images: images, count: count, into: &gradient) { outputs in
      let slopes = slope([Float](UnsafeBufferPointer(start: outputs, count: count * bits)))
      for at in slopes.indices { outputs[at] = slopes[at] }
    }
    return gradient
  }

  /// Performs a single optimizer step.
  func step(_ optimizer: inout Optimizer, gradient: [Float], rate: Float) {
    optimizer.step(network.values.pointer, gradient: gradient, rate: rate, lanes: laneCount)
    network.fold(lanes: laneCount)
  }
}

extension HashLoss {
  /// The losses of one head and their gradients with respect to f(x) and f(x*): [image][l].
  func evaluate(
    outputs: [Float], adversarialOutputs: [Float]?, labels: [Int], codes: [[Float]],
    buffer: CodeBuffer
  ) -> (terms: Terms, gradient: [Float], adversarialGradient: [Float]) {
    let clean = FloatBuffer(outputs)
    let attacked = adversarialOutputs.map { FloatBuffer($0) }
    let gradient = FloatBuffer(count: clean.count)
    let attackedGradient = attacked.map { FloatBuffer(count: $0.count) }
    func rows(_ values: FloatBuffer) -> Rows { Rows(pointer: values.pointer, stride: buffer.bits) }
    return withExtendedLifetime((clean, attacked)) {
      let terms = evaluate(
        outputs: rows(clean), adversarialOutputs: attacked.map(rows), labels: labels, codes: codes,
        buffer: buffer, gradient: rows(gradient), adversarialGradient: attackedGradient.map(rows),
        memory: Memory())
      return (terms, gradient.values, attackedGradient?.values ?? [])
    }
  }
}
