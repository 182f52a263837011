import Base
import DeepHash

extension HashNetwork {
  /// Returns random parameters for the start of training, as one flat vector.
  ///
  /// Kernels and matrices are normally distributed with variance 1 / inputs. Biases are 0.
  /// Normalisations have weight 1 and bias 0. `layerScale` is the initial value of the learned
  /// factor by which every residual block scales its branch: near 0 for deep networks, 0.5 for a
  /// few blocks.
  public static func initialParameters(
    _ configuration: NetworkConfiguration, layerScale: Float, seed: UInt64
  ) -> [Float] {
    let layout = ParameterLayout(configuration)
    var parameters = [Float](repeating: 0, count: layout.parameterCount)
    for (number, entry) in layout.entries.enumerated() {
      if entry.name.hasSuffix(".gamma") {
        for at in entry.range { parameters[at] = layerScale }
      } else if entry.shape.count >= 2 {
        var random = TrainingRandom.numbers(seed, .parameters, [number])
        let deviation = (1 / Double(entry.shape.dropFirst().reduce(1, *))).squareRoot()
        for at in entry.range { parameters[at] = Float(deviation * random.normal()) }
      } else if entry.name.hasSuffix(".weight") {
        for at in entry.range { parameters[at] = 1 }
      }
    }
    return parameters
  }
}
