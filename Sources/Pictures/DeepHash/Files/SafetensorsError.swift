/// An error that says why a safetensors file cannot be read or written.
public enum SafetensorsError: Error, Sendable, Equatable, CustomStringConvertible {
  case truncatedHeader(sizeBytes: Int)
  case headerTooLong(sizeBytes: UInt64)
  case malformedHeader(offset: Int, reason: String)
  case duplicateName(String)
  /// A tensor's entry lacks a field, or a field has a wrong type.
  case malformedEntry(name: String, reason: String)
  /// A tensor has a data type that the safetensors format does not define.
  case unknownDataType(name: String, dataType: String)
  case unsupportedDataType(name: String, dataType: SafetensorsDataType)
  /// A tensor's shape overflows, or does not match the number of its bytes.
  case sizeMismatch(name: String, shape: [Int], sizeBytes: Int)
  /// The byte ranges of the tensors overlap or leave a gap.
  case misplacedData(name: String, expectedOffset: Int, offset: Int)
  /// The file lacks bytes, or has bytes after the last tensor.
  case wrongFileSize(expected: Int, actual: Int)
  case tooManyTensors(count: Int)
  case missingTensor(String)

  public var description: String {
    switch self {
    case .truncatedHeader(let sizeBytes):
      "The safetensors file of \(sizeBytes) bytes ends within its header."
    case .headerTooLong(let sizeBytes):
      "The safetensors header is too long: \(sizeBytes) bytes."
    case .malformedHeader(let offset, let reason):
      "The safetensors header is malformed at byte \(offset): \(reason)."
    case .duplicateName(let name): "The safetensors header contains \(name) twice."
    case .malformedEntry(let name, let reason):
      "The safetensors entry of \(name) is malformed: \(reason)."
    case .unknownDataType(let name, let dataType):
      "The tensor \(name) has the unknown data type \(dataType)."
    case .unsupportedDataType(let name, let dataType):
      "The tensor \(name) has type \(dataType.rawValue), which cannot be read as numbers."
    case .sizeMismatch(let name, let shape, let sizeBytes):
      "The tensor \(name) has shape \(shape), which does not match its \(sizeBytes) bytes."
    case .misplacedData(let name, let expectedOffset, let offset):
      "The data of \(name) start at byte \(offset), not at byte \(expectedOffset)."
    case .wrongFileSize(let expected, let actual):
      "The safetensors file has \(actual) bytes; its header describes \(expected)."
    case .tooManyTensors(let count): "The safetensors file has too many tensors: \(count)."
    case .missingTensor(let name): "The safetensors file has no tensor named \(name)."
    }
  }
}
