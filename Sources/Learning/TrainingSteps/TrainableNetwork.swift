import CKernels
import DeepHash

/// A hash network whose parameters can change, with the forward and backward passes that training
/// and adversarial attacks need.
///
/// Each batch is split between several threads, each with its own ``Lane`` of memory. Only one call
/// at a time is allowed.
public final class TrainableNetwork: @unchecked Sendable {
  public let configuration: NetworkConfiguration
  public let height: Int
  public let width: Int
  let network: any NetworkArchitecture
  package let lanes: [Lane]

  public var layout: ParameterLayout { network.layout }
  public var laneCount: Int { lanes.count }
  var parameterCount: Int { network.values.count }
  var imageElements: Int { configuration.channels * height * width }
  var blockCount: Int { configuration.depths.reduce(0, +) }

  /// Creates a network for pictures of this size. `parameters` is the flat vector of
  /// ``ParameterLayout``, and `lanes` the number of threads.
  public init(
    configuration: NetworkConfiguration, parameters: [Float], height: Int, width: Int, lanes: Int
  ) throws(NetworkError) {
    precondition(lanes > 0, "\(lanes) lanes")
    try HashNetwork.checkImageSize(height: height, width: width)
    self.configuration = configuration
    self.height = height
    self.width = width
    network = try configuration.network(FloatBuffer(parameters), isTrained: true)
    self.lanes = (0..<lanes).map { _ in Lane(parameterCount: parameters.count) }
  }

  public var parameters: [Float] { network.values.values }

  public func setParameters(_ parameters: [Float]) {
    precondition(
      parameters.count == parameterCount, "\(parameters.count) parameters, not \(parameterCount)")
    network.values.pointer.update(from: parameters, count: parameterCount)
    network.fold(lanes: laneCount)
  }

  func extent(_ count: Int) -> ImageExtent {
    ImageExtent(count: count, height: height, width: width, channels: configuration.channels)
  }

  // MARK: - Passes of one lane

  /// Computes the outputs of some images, [count][l], and keeps the activations for ``backward``.
  func forward(
    lane: Lane, images: UnsafePointer<Float>, count: Int, outputs: UnsafeMutablePointer<Float>,
    branchFactors: UnsafePointer<Float>?
  ) {
    network.forward(
      images, input: extent(count), in: lane.trained, purpose: .parameterGradient,
      outputs: outputs, branchFactors: branchFactors, observer: nil)
  }

  /// Adds to the lane's gradient, in the folded form. Must follow a ``forward`` with as many
  /// images.
  func backward(
    lane: Lane, outputGradient: UnsafePointer<Float>, count: Int,
    branchFactors: UnsafePointer<Float>?, imageGradient: UnsafeMutablePointer<Float>? = nil
  ) {
    network.backward(
      outputGradient, input: extent(count), in: lane.trained, branchFactors: branchFactors,
      parameterGradient: lane.gradient.pointer, imageGradient: imageGradient)
  }

  /// Computes the gradient of an objective with respect to the pixels of `count` images, as an
  /// adversarial attack needs it, and writes it to `gradient` in the shape of `images`. `lane` is
  /// the working memory of the calling thread.
  /// - Parameter objective: receives the network's outputs, [count][bit], and overwrites each with
  ///   the objective's derivative with respect to that output.
  package func imageGradient(
    lane: Lane, images: UnsafePointer<Float>, count: Int,
    into gradient: UnsafeMutablePointer<Float>,
    objective: (UnsafeMutablePointer<Float>) -> Void
  ) {
    let outputs = lane.scratch(Scratch.outputs, count: count * configuration.bits)
    let input = extent(count)
    network.forward(
      images, input: input, in: lane.attacked, purpose: .inputGradient, outputs: outputs,
      branchFactors: nil, observer: nil)
    objective(outputs)
    network.backward(
      outputs, input: input, in: lane.attacked, branchFactors: nil, parameterGradient: nil,
      imageGradient: gradient)
  }

  enum Scratch {
    static let outputs = 0
    static let images = 1
    static let imageGradient = 2
    static let factors = 3
  }

  /// Runs the network on the pictures of a set with these indices, and returns its outputs:
  /// [picture][output]. `isCancelled` is called between batches of pictures; if it returns true,
  /// the result is incomplete.
  public func outputs(
    of set: TrainingSet, images: [Int], isCancelled: @Sendable () -> Bool = { false }
  ) -> [Float] {
    checkFits(set)
    return outputs(count: images.count, isCancelled: isCancelled) { number, out in
      out.update(from: set.image(images[number]), count: imageElements)
    }
  }

  func checkFits(_ set: TrainingSet) {
    precondition(
      height == set.side && width == set.side && configuration.channels == 1,
      "a network for \(extent(1)), grey pictures of \(set.side) x \(set.side)")
  }

  /// Runs the network on images in the shape [image][channels][height][width], and returns its
  /// outputs: [image][output].
  public func outputs(of images: [Float]) -> [Float] {
    precondition(images.count % imageElements == 0, "\(images.count) values")
    return images.withUnsafeBufferPointer { values in
      let base = values.baseAddress.map { SharedMemory(UnsafeMutablePointer(mutating: $0)) }
      return outputs(count: images.count / imageElements) { number, out in
        out.update(from: base!.pointer + number * imageElements, count: imageElements)
      }
    }
  }

  private func outputs(
    count: Int, isCancelled: @Sendable () -> Bool = { false },
    image: @Sendable (Int, UnsafeMutablePointer<Float>) -> Void
  ) -> [Float] {
    let bits = configuration.bits
    return [Float](unsafeUninitializedCapacity: count * bits) { out, written in
      written = count * bits
      guard let base = out.baseAddress else { return }
      out.initialize(repeating: 0)
      let results = SharedMemory(base)
      inPasses(count) { lane, range in
        if isCancelled() { return }
        let images = lane.scratch(Scratch.images, count: range.count * imageElements)
        for (at, number) in range.enumerated() { image(number, images + at * imageElements) }
        network.forward(
          images, input: extent(range.count), in: lane.inferring, purpose: .inference,
          outputs: results.pointer + range.lowerBound * bits, branchFactors: nil, observer: nil)
      }
    }
  }

  static let passImages = 16

  /// Splits images between the lanes, and calls `body` for the images of each pass.
  func inPasses(_ count: Int, _ body: @Sendable (Lane, Range<Int>) -> Void) {
    Lanes.inParallel(laneCount) { [self] number in
      let share = Lanes.share(of: count, lane: number, lanes: laneCount)
      for first in stride(from: share.lowerBound, to: share.upperBound, by: Self.passImages) {
        body(lanes[number], first..<min(first + Self.passImages, share.upperBound))
      }
    }
  }

  // MARK: - Gradients of all lanes

  /// Adds up the gradients of all lanes: [parameterCount].
  func collectGradient() -> UnsafeMutablePointer<Float> {
    let sum = lanes[0].gradient.pointer
    if lanes.count > 1 {
      Lanes.inParallel(lanes.count) { [self] lane in
        let range = Lanes.share(of: parameterCount, lane: lane, lanes: lanes.count)
        for other in lanes.dropFirst() {
          sfmedir_add_scaled(
            other.gradient.pointer + range.lowerBound, 1,
            lanes[0].gradient.pointer + range.lowerBound, range.count)
        }
      }
    }
    network.unfold(sum)
    return sum
  }

  func clearGradients() {
    for lane in lanes { lane.gradient.pointer.update(repeating: 0, count: parameterCount) }
  }
}
