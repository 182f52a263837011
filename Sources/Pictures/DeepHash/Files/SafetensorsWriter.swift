internal import Base

/// Creates a safetensors file from named tensors.
///
/// The same tensors and metadata always give the same bytes, in whatever order they were added. The
/// file has the tensors of the highest precision first, and those of equal precision sorted by
/// name, as in the format's reference library.
public struct SafetensorsWriter: Sendable {
  /// Precision in which a tensor is stored.
  public enum Precision: Sendable {
    case half, single, double

    var dataType: SafetensorsDataType {
      switch self {
      case .half: .float16
      case .single: .float32
      case .double: .float64
      }
    }
  }

  /// The free texts for the file's header by name, for example the configuration of the model.
  public var metadata: [String: String]

  private var tensors: [String: (tensor: Tensor, dataType: SafetensorsDataType)] = [:]
  private var byteTensors: [String: [UInt8]] = [:]

  public init(metadata: [String: String] = [:]) {
    self.metadata = metadata
  }

  /// Adds a tensor or replaces the one with the same name. The name `__metadata__` is reserved.
  public mutating func add(_ tensor: Tensor, named name: String, precision: Precision = .single) {
    precondition(name != "__metadata__", "\(name) is reserved by the format")
    precondition(
      tensor.shape.count <= Safetensors.maximumDimensionCount,
      "\(name) has \(tensor.shape.count) dimensions")
    tensors[name] = (tensor, precision.dataType)
  }

  /// Adds a tensor of bytes with one dimension. No other tensor may have its name.
  public mutating func add(bytes: [UInt8], named name: String) { byteTensors[name] = bytes }

  /// Returns the complete safetensors file. Throws only if it would exceed
  /// ``Safetensors/maximumTensorCount`` or ``Safetensors/maximumHeaderSizeBytes``.
  public func encoded() throws(SafetensorsError) -> [UInt8] {
    if tensors.count > Safetensors.maximumTensorCount {
      throw .tooManyTensors(count: tensors.count)
    }
    let names = tensors.keys.sorted { first, second in
      let a = tensors[first]!.dataType.sizeBytes
      let b = tensors[second]!.dataType.sizeBytes
      return a == b ? first < second : a > b
    }
    var header = headerText(names)
    // Pad with spaces, so that the data are aligned to eight bytes.
    header.append(contentsOf: repeatElement(0x20, count: (8 - header.count % 8) % 8))
    if header.count > Safetensors.maximumHeaderSizeBytes {
      throw .headerTooLong(sizeBytes: UInt64(header.count))
    }

    var file: [UInt8] = []
    for shift in 0..<8 { file.append(UInt8(truncatingIfNeeded: header.count >> (8 * shift))) }
    file.append(contentsOf: header)
    for name in names {
      let (tensor, dataType) = tensors[name]!
      Self.append(tensor, as: dataType, to: &file)
    }
    for name in byteTensors.keys.sorted() { file += byteTensors[name] ?? [] }
    return file
  }

  private func headerText(_ names: [String]) -> [UInt8] {
    var header = JSONObject()
    if !metadata.isEmpty {
      var texts = JSONObject()
      for (name, text) in metadata.sorted(by: { $0.key < $1.key }) {
        texts.append(new: name, .string(text))
      }
      header.append(new: "__metadata__", .object(texts))
    }
    var offset = 0
    func describe(_ name: String, shape: [Int], _ dataType: SafetensorsDataType) {
      let end = offset + shape.reduce(dataType.sizeBytes, *)
      header.append(
        new: name,
        .object([
          "dtype": .string(dataType.rawValue), "shape": .array(shape.map { JSONValue($0) }),
          "data_offsets": .array([JSONValue(offset), JSONValue(end)]),
        ]))
      offset = end
    }
    for name in names {
      let (tensor, dataType) = tensors[name]!
      describe(name, shape: tensor.shape, dataType)
    }
    for (name, bytes) in byteTensors.sorted(by: { $0.key < $1.key }) {
      describe(name, shape: [bytes.count], .uint8)
    }
    return Array(header.line.utf8)
  }

  private static func append(
    _ tensor: Tensor, as dataType: SafetensorsDataType, to file: inout [UInt8]
  ) {
    func store<Bits: FixedWidthInteger>(_ bits: (Float) -> Bits) {
      for element in tensor.elements {
        withUnsafeBytes(of: bits(element).littleEndian) { file.append(contentsOf: $0) }
      }
    }
    switch dataType {
    case .float16: store { Float16($0).bitPattern }
    case .float64: store { Double($0).bitPattern }
    default: store { $0.bitPattern }
    }
  }
}
