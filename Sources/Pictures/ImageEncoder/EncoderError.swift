/// An error that says why files cannot be used as an encoder.
public enum EncoderError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The weights are no safetensors file, or lack a tensor.
  case unreadable(String)
  case badSetting(key: String, expected: String)
  case wrongShape(tensor: String, shape: [Int], expected: [Int])
  /// A weight is NaN, infinite or absurdly large.
  case badValue(tensor: String)
  /// The network gives the same output for different pictures, or outputs that are not finite.
  case uselessOutput

  public var description: String {
    switch self {
    case .unreadable(let reason): reason
    case .badSetting(let key, let expected): "'\(key)' in its configuration must be \(expected)"
    case .wrongShape(let tensor, let shape, let expected):
      "the tensor \(tensor) has the shape \(shape), not \(expected)"
    case .badValue(let tensor): "the tensor \(tensor) has a value that is NaN or absurdly large"
    case .uselessOutput: "its outputs are not finite, or are the same for different pictures"
    }
  }
}
