import DeepHash
import TrainingSteps

/// A model file, usually in half precision, and how the reduced precision changed the codes.
public struct CompactModel: Sendable {
  /// The complete file.
  public let bytes: [UInt8]
  /// Number of compared pictures.
  public let pictures: Int
  /// Indices of the pictures whose codes changed.
  public let changed: [Int]
  /// Largest change of a network output.
  public let largestChange: Float

  /// - Parameters:
  ///   - precision: precision of the file.
  ///   - set: pictures of the size of the network's input.
  ///   - lanes: number of threads.
  ///   - isCancelled: called between passes. If it returns true, the initializer throws a
  ///     `CancellationError`.
  public init(
    _ model: ModelFile, precision: SafetensorsWriter.Precision = .half,
    comparedOn set: TrainingSet, lanes: Int, isCancelled: @Sendable () -> Bool = { false }
  ) throws {
    bytes = try model.encoded(precision: precision)
    let images = Array(0..<set.count)
    func outputs(_ model: ModelFile) throws -> [Float] {
      try TrainableNetwork(
        configuration: model.configuration, parameters: model.parameters, height: set.side,
        width: set.side, lanes: lanes
      ).checkedOutputs(of: set, images: images, isCancelled: isCancelled)
    }
    let (before, after) = (try outputs(model), try outputs(ModelFile(safetensors: bytes)))
    let bits = model.configuration.bits
    pictures = set.count
    changed = images.filter { image in
      (image * bits..<(image + 1) * bits).contains { (before[$0] >= 0) != (after[$0] >= 0) }
    }
    largestChange = zip(before, after).reduce(0) { max($0, abs($1.0 - $1.1)) }
  }
}
