internal import Base

/// Element types that the safetensors format defines.
public enum SafetensorsDataType: String, Sendable, CaseIterable {
  case bool = "BOOL"
  case uint8 = "U8"
  case int8 = "I8"
  case uint16 = "U16"
  case int16 = "I16"
  case float16 = "F16"
  case brainFloat16 = "BF16"
  case uint32 = "U32"
  case int32 = "I32"
  case float32 = "F32"
  case uint64 = "U64"
  case int64 = "I64"
  case float64 = "F64"

  /// The size of one element of this type.
  public var sizeBytes: Int {
    switch self {
    case .bool, .uint8, .int8: return 1
    case .uint16, .int16, .float16, .brainFloat16: return 2
    case .uint32, .int32, .float32: return 4
    case .uint64, .int64, .float64: return 8
    }
  }
}

/// A file of named tensors in the safetensors format: eight bytes for the header length
/// (little-endian), a JSON header, then the data of all tensors without gaps.
///
/// The file is untrusted input. The initializer checks everything: lengths before they are used,
/// unique names, shapes that match their bytes, and data ranges that cover the file exactly once.
/// Later only the name or the data type of a requested tensor can be wrong.
public struct Safetensors: Sendable {
  /// The size of the longest accepted header: enough for about 50,000 tensors.
  public static let maximumHeaderSizeBytes = 8 << 20
  /// Largest number of tensors in a file.
  public static let maximumTensorCount = 1 << 16
  /// Largest number of dimensions of a tensor.
  public static let maximumDimensionCount = 8

  /// The entry of a safetensors header that describes one tensor.
  public struct Entry: Sendable, Equatable {
    public let name: String
    public let dataType: SafetensorsDataType
    /// The extent of each dimension of the tensor, the slowest-varying first.
    public let shape: [Int]
    /// The range of the tensor's bytes, counted from the end of the file's header.
    public let dataRange: Range<Int>
  }

  /// The header entries of all tensors, in the order of their data.
  public let entries: [Entry]
  /// The free texts in the file's header, by name.
  public let metadata: [String: String]

  private let bytes: [UInt8]
  private let dataOffset: Int
  private let indexByName: [String: Int]

  /// Parses and checks a complete safetensors file.
  public init(bytes: [UInt8]) throws(SafetensorsError) {
    let headerSizeBytes = try Self.headerSize(of: bytes)
    self.dataOffset = 8 + headerSizeBytes
    self.bytes = bytes
    let members = try Self.headerMembers(of: Array(bytes[8..<dataOffset]))

    var entries: [Entry] = []
    var metadata: [String: String] = [:]
    for member in members {
      if member.key == "__metadata__" {
        metadata = try Self.metadata(from: member.value)
      } else {
        entries.append(try Self.entry(named: member.key, from: member.value))
      }
    }
    // An empty tensor has the same offset as its neighbour. Sorting by the end as well puts it
    // first.
    entries.sort {
      ($0.dataRange.lowerBound, $0.dataRange.upperBound, $0.name)
        < ($1.dataRange.lowerBound, $1.dataRange.upperBound, $1.name)
    }
    try Self.checkCoverage(of: entries, sizeBytes: bytes.count - dataOffset)
    self.entries = entries
    self.metadata = metadata
    self.indexByName = Dictionary(
      uniqueKeysWithValues: entries.indices.map { (entries[$0].name, $0) })
  }

  public func entry(named name: String) -> Entry? {
    indexByName[name].map { entries[$0] }
  }

  /// Returns the named tensor as single-precision numbers. Throws if it is missing, or is not
  /// stored as F16, F32 or F64.
  public func tensor(named name: String) throws(SafetensorsError) -> Tensor {
    guard let entry = entry(named: name) else { throw .missingTensor(name) }
    switch entry.dataType {
    case .float16: return tensor(entry) { Float(Float16(bitPattern: UInt16(littleEndian: $0))) }
    case .float32: return tensor(entry) { Float(bitPattern: UInt32(littleEndian: $0)) }
    case .float64: return tensor(entry) { Float(Double(bitPattern: UInt64(littleEndian: $0))) }
    default: throw .unsupportedDataType(name: name, dataType: entry.dataType)
    }
  }

  /// Returns the stored bytes of the named tensor, of any data type. Throws if it is missing.
  package func bytes(named name: String) throws(SafetensorsError) -> ArraySlice<UInt8> {
    guard let entry = entry(named: name) else { throw .missingTensor(name) }
    let begin = dataOffset + entry.dataRange.lowerBound
    return bytes[begin..<begin + entry.dataRange.count]
  }

  private func tensor<Bits: BitwiseCopyable>(
    _ entry: Entry, convert: (Bits) -> Float
  ) -> Tensor {
    let storage = FloatBuffer(count: entry.dataRange.count / MemoryLayout<Bits>.size)
    bytes.withUnsafeBytes { source in
      // The header can have any length, so the data may be unaligned.
      for index in 0..<storage.count {
        let offset = dataOffset + entry.dataRange.lowerBound + index * MemoryLayout<Bits>.size
        storage.pointer[index] = convert(
          source.loadUnaligned(fromByteOffset: offset, as: Bits.self))
      }
    }
    return Tensor(shape: entry.shape, storage: storage)
  }
}

// MARK: - Reading the header

extension Safetensors {
  private static func headerSize(of bytes: [UInt8]) throws(SafetensorsError) -> Int {
    if bytes.count < 8 { throw .truncatedHeader(sizeBytes: bytes.count) }
    let size = UInt64(littleEndian: bytes.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) })
    if size > UInt64(maximumHeaderSizeBytes) { throw .headerTooLong(sizeBytes: size) }
    if bytes.count - 8 < Int(size) { throw .truncatedHeader(sizeBytes: bytes.count) }
    return Int(size)
  }

  private static func headerMembers(
    of header: [UInt8]
  ) throws(SafetensorsError) -> [JSONObject.Member] {
    // The format requires the brace as the ninth byte, which identifies a file.
    if header.first != UInt8(ascii: "{") {
      throw .malformedHeader(offset: 0, reason: "it does not begin with a brace")
    }
    let parsed: JSONValue
    do throws(JSONError) {
      parsed = try JSONValue(parsing: header)
    } catch {
      switch error {
      case .malformed(let offset, let reason):
        throw .malformedHeader(offset: offset, reason: reason)
      case .repeatedKey(let name, _): throw .duplicateName(name)
      }
    }
    guard case .object(let object) = parsed else {
      throw .malformedHeader(offset: 0, reason: "it is not an object")
    }
    let members = object.members
    if members.count > maximumTensorCount { throw .tooManyTensors(count: members.count) }
    return members
  }

  private static func metadata(
    from value: JSONValue
  ) throws(SafetensorsError) -> [String: String] {
    guard case .object(let object) = value else {
      throw .malformedEntry(name: "__metadata__", reason: "it is not an object")
    }
    var metadata: [String: String] = [:]
    for member in object.members {
      guard case .string(let text) = member.value else {
        throw .malformedEntry(name: "__metadata__", reason: "\(member.key) is not a string")
      }
      metadata[member.key] = text
    }
    return metadata
  }

  private static func entry(
    named name: String, from value: JSONValue
  ) throws(SafetensorsError) -> Entry {
    guard case .object(let object) = value, object.members.count == 3 else {
      throw .malformedEntry(name: name, reason: "it is not an object with three fields")
    }
    guard let typeName = object.string("dtype") else {
      throw .malformedEntry(name: name, reason: "dtype is not a string")
    }
    guard let dataType = SafetensorsDataType(rawValue: typeName) else {
      throw .unknownDataType(name: name, dataType: typeName)
    }
    guard let shape = object["shape"]?.sizes, shape.count <= maximumDimensionCount else {
      throw .malformedEntry(name: name, reason: "shape is not an array of sizes")
    }
    guard let offsets = object["data_offsets"]?.sizes, offsets.count == 2,
      offsets[0] <= offsets[1]
    else {
      throw .malformedEntry(name: name, reason: "data_offsets is not a pair of offsets")
    }
    let sizeBytes = offsets[1] - offsets[0]
    guard let elementCount = Tensor.elementCount(of: shape),
      elementCount <= sizeBytes / dataType.sizeBytes,
      elementCount * dataType.sizeBytes == sizeBytes
    else {
      throw .sizeMismatch(name: name, shape: shape, sizeBytes: sizeBytes)
    }
    return Entry(
      name: name, dataType: dataType, shape: shape, dataRange: offsets[0]..<offsets[1])
  }

  /// Checks that every byte after the header belongs to exactly one tensor. So tensors cannot
  /// overlap, and no other data can be hidden between them.
  private static func checkCoverage(
    of entries: [Entry], sizeBytes: Int
  ) throws(SafetensorsError) {
    var end = 0
    for entry in entries {
      if entry.dataRange.lowerBound != end {
        throw .misplacedData(
          name: entry.name, expectedOffset: end, offset: entry.dataRange.lowerBound)
      }
      end = entry.dataRange.upperBound
    }
    if end != sizeBytes { throw .wrongFileSize(expected: end, actual: sizeBytes) }
  }
}

extension JSONValue {
  /// The elements of an array of non-negative integers.
  var sizes: [Int]? {
    guard case .array(let values) = self else { return nil }
    let sizes = values.compactMap { value -> Int? in
      guard case .integer(let size) = value, size >= 0 else { return nil }
      return Int(size)
    }
    return sizes.count == values.count ? sizes : nil
  }
}
