import DeepHash
import TrainingSteps

/// A model file whose parameters were converted to another precision, usually 16-bit floats, with a
/// measurement of how the conversion has changed the hash codes of sample pictures.
public struct CompactModel: Sendable {
  /// The bytes of the complete model file, after its parameters were converted to another
  /// precision, such as 16-bit floats.
  public let bytes: [UInt8]
  /// The number of pictures whose hash codes were compared before and after the model's parameters
  /// were converted to a lower precision.
  public let pictures: Int
  /// The indices of the compared pictures whose hash codes differ after the model's parameters were
  /// converted to a lower precision.
  public let changed: [Int]
  /// The largest absolute change of any network output, over the compared pictures, that converting
  /// the model to a lower precision has caused.
  public let largestChange: Float

  /// Encodes a model's parameters in `precision`, and compares the network's outputs for all
  /// pictures of `set` before and after.
  ///
  /// The pictures must have the size of the network's input. `lanes` is the number of threads.
  /// `isCancelled` is called between batches of pictures; if it returns true, the initializer
  /// throws a `CancellationError`.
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
    let before = try outputs(model)
    let after = try outputs(ModelFile(safetensors: bytes))
    let bits = model.configuration.bits
    pictures = set.count
    changed = images.filter { image in
      (image * bits..<(image + 1) * bits).contains { (before[$0] >= 0) != (after[$0] >= 0) }
    }
    largestChange = zip(before, after).reduce(0) { max($0, abs($1.0 - $1.1)) }
  }
}
