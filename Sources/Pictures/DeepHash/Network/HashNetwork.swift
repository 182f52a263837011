/// A neural network that computes the hash code of a picture. It has one output for each bit of the
/// code, and the sign of the output gives the bit.
///
/// The parameters never change, so any number of threads can share one value. The outputs for a
/// picture are reproducible, but may differ by a relative 1e-6 between batches of different size
/// and between processors, because the numbers are then added in a different order.
public struct HashNetwork: Sendable {
  /// The smallest height and width of an input image, in pixels. The network scales its input down
  /// by this factor, so one pixel is left at its end.
  public static let minimumImageExtent = 32
  /// The largest height and width of an input image, in pixels. It bounds the memory of one pass.
  public static let maximumImageExtent = 2048

  public let configuration: NetworkConfiguration

  private let network: any NetworkArchitecture
  private let workspaces = WorkspacePool()

  /// The position of each parameter tensor in the flat vector ``parameters``.
  public var layout: ParameterLayout { network.layout }
  /// All parameters as one flat vector in the order of ``layout``.
  public var parameters: [Float] { network.values.values }

  /// Creates a network from one flat vector of parameters in the order of ``ParameterLayout``.
  public init(
    configuration: NetworkConfiguration, parameters: [Float]
  ) throws(NetworkError) {
    try self.init(configuration: configuration, values: FloatBuffer(parameters))
  }

  init(configuration: NetworkConfiguration, values: FloatBuffer) throws(NetworkError) {
    let network = try configuration.network(values, isTrained: false)
    try Self.checkFinite(values, in: network.layout)
    self.configuration = configuration
    self.network = network
  }

  private static func checkFinite(
    _ values: FloatBuffer, in layout: ParameterLayout
  ) throws(NetworkError) {
    for entry in layout.entries {
      for index in entry.range where !values.pointer[index].isFinite {
        throw .nonFiniteValue(name: entry.name)
      }
    }
  }

  // MARK: - Inference

  /// The most images in one pass. Larger passes need more memory and are not faster, because
  /// weights are read once for each tile anyway.
  private static let passImages = 32

  /// Runs the network on a batch of `count` images. Returns the raw outputs, image after image,
  /// with one number for each bit of the hash code. ``HashCode/init(outputs:)`` makes a code of
  /// them.
  /// - Parameter batch: the pixels in the order [count][channels][height][width], from 0 to 1.
  public func forward(
    batch: [Float], count: Int, height: Int, width: Int
  ) throws(NetworkError) -> [Float] {
    try Self.checkImageSize(height: height, width: width)
    let image = ImageExtent(
      count: 1, height: height, width: width, channels: configuration.channels)
    return run(batch, count: count, of: image, atATime: Self.passImages, observer: nil)
  }

  package static func checkImageSize(height: Int, width: Int) throws(NetworkError) {
    let accepted = minimumImageExtent...maximumImageExtent
    if !accepted.contains(height) || !accepted.contains(width) {
      throw .unusableImageSize(height: height, width: width)
    }
  }

  /// A function that receives the outputs (activations) of a layer during a pass: the name of the
  /// layer, the values in the order [image][row][column][channel], and these four sizes.
  package typealias Observer = (
    _ name: String, _ values: UnsafeBufferPointer<Float>, _ extent: ImageExtent
  ) -> Void

  /// Runs the network on a whole batch at once, returns its outputs, and passes the activations
  /// between layers to `observer`, so that they can be compared with other implementations.
  ///
  /// The network's residual blocks process a few images at a time. So the activations inside a
  /// block are reported once for each such group of images.
  package func observe(
    batch: [Float], count: Int, height: Int, width: Int, observer: @escaping Observer
  ) -> [Float] {
    let image = ImageExtent(
      count: 1, height: height, width: width, channels: configuration.channels)
    return run(batch, count: count, of: image, atATime: count, observer: observer)
  }

  private func run(
    _ batch: [Float], count: Int, of image: ImageExtent, atATime passImages: Int,
    observer: Observer?
  ) -> [Float] {
    precondition(
      count >= 0 && batch.count == count * image.elements,
      "\(batch.count) values for \(count) images of \(image.elements)")
    let bits = configuration.bits
    return [Float](unsafeUninitializedCapacity: count * bits) { outputs, written in
      written = count * bits
      batch.withUnsafeBufferPointer { batch in
        guard let images = batch.baseAddress, let results = outputs.baseAddress else { return }
        workspaces.withWorkspace { workspace in
          for first in stride(from: 0, to: count, by: passImages) {
            network.forward(
              images + first * image.elements,
              input: image.with(count: min(passImages, count - first)), in: workspace,
              purpose: .inference, outputs: results + first * bits, branchFactors: nil,
              observer: observer)
          }
        }
      }
    }
  }
}
