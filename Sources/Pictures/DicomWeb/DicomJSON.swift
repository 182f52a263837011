import Base
import Dicom
import FoundationEssentials

/// Writes data sets in the DICOM JSON model (PS3.18, annex F).
public struct DicomJSON {
  /// The URL under which large binary values can be fetched by their paths. Nil omits them.
  private let bulkURL: String?

  private static let maximumInlineBytes = 1024

  public init(bulkURL: String? = nil) { self.bulkURL = bulkURL }

  /// Converts a data set into a DICOM JSON object.
  ///
  /// - Parameter set: a data set in little endian, and with value representations.
  public func object(_ set: DataSet) -> JSONObject { object(set, path: "") }

  /// Returns the bytes of the attribute at a path such as "00283010.0.00283006", or nil. A path
  /// alternates between hexadecimal tags and indices of sequence items.
  public static func bulk(at path: String, in set: DataSet) -> ArraySlice<UInt8>? {
    var steps = path.split(separator: ".")[...]
    var set = set
    while let number = steps.popFirst().flatMap({ UInt32($0, radix: 16) }) {
      let tag = DicomTag(number: number, .un)
      guard let step = steps.popFirst() else {
        // An icon may be compressed.
        if case .fragments(let all) = set[tag] { return ArraySlice(all.dropFirst().joined()) }
        return set.bytes(tag)
      }
      guard let index = Int(step), set.items(tag).indices.contains(index) else { return nil }
      set = set.items(tag)[index]
    }
    return nil
  }

  private func object(_ set: DataSet, path: String) -> JSONObject {
    var object = JSONObject()
    var elements = set.elements.filter { $0.tag.group > 2 && $0.tag.number != 0xFFFC_FFFC }
    if let pixels = set.omittedPixels {
      let tag = DicomTag(number: pixels.number, pixels.vr == .un ? .ow : pixels.vr)
      elements.append(DataSet.Element(tag: tag, value: .fragments([])))
    }
    for element in elements {
      let tag = element.tag
      let name = element.tag.hex
      var attribute = JSONObject()
      attribute.append(new: "vr", .string(tag.vr.name))
      switch element.value {
      case .items(let items):
        attribute["vr"] = "SQ"
        attribute["Value"] =
          items.isEmpty
          ? nil
          : .array(
            items.enumerated().map { .object(self.object($1, path: "\(path)\(name).\($0).")) })
      case .bytes(let bytes) where bytes.isEmpty || tag.vr == .sq: break
      // All text is in UTF-8 now.
      case .bytes where tag == .characterSet: attribute["Value"] = .array(["ISO_IR 192"])
      case .bytes(let bytes) where !tag.isPixelData:
        if let values = tag.vr.isText ? Self.texts(tag, in: set) : Self.numbers(bytes, tag.vr) {
          if !values.isEmpty { attribute["Value"] = .array(values) }
        } else if bytes.count <= Self.maximumInlineBytes {
          attribute["InlineBinary"] = .string(Data(bytes).base64EncodedString())
        } else {
          fallthrough
        }
      default: attribute["BulkDataURI"] = bulkURL.map { .string("\($0)/\(path)\(name)") }
      }
      object.append(new: name, .object(attribute))
    }
    return object
  }

  private static func texts(_ tag: DicomTag, in set: DataSet) -> [JSONValue] {
    let text = set.text(tag)
    if text.isEmpty { return [] }
    if [.lt, .st, .ut, .ur].contains(tag.vr) { return [.string(text)] }
    return text.utf8.split(separator: 0x5C, omittingEmptySubsequences: false).map { bytes in
      let value = String(decoding: ArraySlice(bytes).unpadded, as: UTF8.self)
      switch tag.vr {
      case _ where value.isEmpty: return .null
      case .is, .ds:
        if let whole = Int64(value) { return .integer(whole) }
        // Some writers use the decimal comma of their locale.
        let number = Double(value) ?? Double(value.replacing(",", with: "."))
        return number.map(JSONValue.number) ?? .null
      case .pn:
        var name = JSONObject()
        let groups = value.split(separator: "=", omittingEmptySubsequences: false)
        for (key, group) in zip(["Alphabetic", "Ideographic", "Phonetic"], groups)
        where !group.isEmpty { name.append(new: key, .string(String(group))) }
        return .object(name)
      default: return .string(value)
      }
    }
  }

  /// Decodes binary numbers. Returns nil if the type has no numbers.
  private static func numbers(_ bytes: ArraySlice<UInt8>, _ vr: ValueRepresentation) -> [JSONValue]?
  {
    func each<Number: BitwiseCopyable>(_ value: (Number) -> JSONValue) -> [JSONValue] {
      bytes.withUnsafeBytes { bytes in
        let size = MemoryLayout<Number>.size
        return (0..<bytes.count / size).map {
          value(bytes.loadUnaligned(fromByteOffset: $0 * size, as: Number.self))
        }
      }
    }
    switch vr {
    case .us: return each { (number: UInt16) in JSONValue(number) }
    case .ss: return each { (number: Int16) in JSONValue(number) }
    case .ul: return each { (number: UInt32) in JSONValue(number) }
    case .sl: return each { (number: Int32) in JSONValue(number) }
    case .uv: return each(JSONValue.unsigned)
    case .sv: return each(JSONValue.integer)
    case .fl: return each { (number: Float) in .number(Double(number)) }
    case .fd: return each(JSONValue.number)
    case .at:
      return each { (pair: UInt32) in .string(DicomTag(number: pair << 16 | pair >> 16, .un).hex) }
    default: return nil
    }
  }
}

extension ValueRepresentation {
  var name: String {
    withUnsafeBytes(of: rawValue.bigEndian) { String(decoding: $0, as: UTF8.self) }
  }
}
