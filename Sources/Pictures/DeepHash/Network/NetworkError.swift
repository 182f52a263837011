/// An error that says why a model file cannot be loaded as a hash network, or why the network
/// cannot take a picture.
public enum NetworkError: Error, Sendable, Equatable, CustomStringConvertible {
  case unreadable(SafetensorsError)
  case missingTensor(String)
  case unexpectedTensor(String)
  case wrongShape(name: String, expected: [Int], actual: [Int])
  /// A tensor whose shape determines the sizes of the network has a wrong number of dimensions.
  case wrongDimensionCount(name: String, expected: Int, actual: [Int])
  case wrongParameterCount(expected: Int, actual: Int)
  case nonFiniteValue(name: String)
  /// The sizes of the network are invalid or too large.
  case unusableConfiguration(reason: String)
  case contradictoryConfiguration(metadata: NetworkConfiguration, tensors: NetworkConfiguration)
  /// The image is so small that no pixel is left after the network's last stage, or it is too
  /// large.
  case unusableImageSize(height: Int, width: Int)

  public var description: String {
    switch self {
    case .unreadable(let error): "The model file cannot be read. \(error)"
    case .missingTensor(let name): "The model file has no tensor \(name)."
    case .unexpectedTensor(let name):
      "The model file has the tensor \(name), which is not part of the network."
    case .wrongShape(let name, let expected, let actual):
      "The tensor \(name) has shape \(actual); the network needs \(expected)."
    case .wrongDimensionCount(let name, let expected, let actual):
      "The tensor \(name) has shape \(actual); it must have \(expected) dimensions."
    case .wrongParameterCount(let expected, let actual):
      "The network has \(expected) parameters, but \(actual) were given."
    case .nonFiniteValue(let name):
      "The tensor \(name) contains a value that is not a finite number."
    case .unusableConfiguration(let reason): "The sizes of the network are invalid: \(reason)."
    case .contradictoryConfiguration(let metadata, let tensors):
      "The model file's metadata specify \(metadata), but its tensors have \(tensors)."
    case .unusableImageSize(let height, let width):
      "An image of height \(height) and width \(width) cannot be hashed: both must be from "
        + "\(HashNetwork.minimumImageExtent) to \(HashNetwork.maximumImageExtent)."
    }
  }
}
