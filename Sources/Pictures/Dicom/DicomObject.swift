/// A DICOM file (PS3.10), or a data set without a file header.
public struct DicomObject: Sendable {
  /// Group 0002; empty if the file has no header.
  public let meta: DataSet
  public private(set) var dataSet: DataSet
  /// If the header names the wrong uncompressed syntax or none, this is the one of the content.
  public let transferSyntax: String
  /// The offset of the data set in the file. C-STORE sends the bytes from here on.
  public let dataSetOffset: Int

  /// Reads a whole file. Values share its memory.
  /// - Parameter inflatedLimit: lowers the limit for the size of a deflated data set.
  public init(_ file: [UInt8], inflatedLimit: Int = .max) throws(DicomError) {
    try self.init(file, isPrefix: false, inflatedLimit)
  }

  /// Reads the attributes before the pixels, as far as the first bytes of a file hold them intact.
  public init(prefix: [UInt8]) throws(DicomError) { try self.init(prefix, isPrefix: true, .max) }

  private init(_ file: [UInt8], isPrefix: Bool, _ inflatedLimit: Int) throws(DicomError) {
    guard let start = Self.start(of: file) else { throw .notDicom }
    var reader = DataSetReader(file[start...])
    meta = try reader.readMeta()
    dataSetOffset = reader.rest.startIndex
    let claimed = meta.string(.transferSyntaxUID) ?? TransferSyntax.implicitLittleEndian
    transferSyntax =
      TransferSyntax.plain.contains(claimed)
      ? EncodingProbe(reader.rest).syntax(claimed: claimed) : claimed
    dataSet = try DataSet(
      reader.rest, transferSyntax: transferSyntax, isPrefix: isPrefix, inflatedLimit: inflatedLimit)
  }

  /// The length of the start of a file that has all attributes before the pixels, and the header of
  /// the pixel data. Nil if these bytes do not reach that far, or are deflated.
  public static func headerBytes(of prefix: [UInt8]) -> Int? {
    guard let start = try? DicomObject(prefix: Array(prefix.prefix(1024))),
      start.transferSyntax != TransferSyntax.deflated
    else { return nil }
    var reader = DataSetReader(prefix[start.dataSetOffset...])
    return (try? reader.skipToPixels(Encoding(start.transferSyntax))).map { _ in
      reader.rest.startIndex
    }
  }

  /// The same object, but it states one frame.
  package var withOneFrame: DicomObject {
    var copy = self
    copy.dataSet.set(.numberOfFrames, 1)
    return copy
  }

  /// Whether a file has the magic word (PS3.10, section 7.1), or starts with valid elements.
  public static func recognizes(_ header: [UInt8]) -> Bool {
    guard let start = start(of: header) else { return false }
    return start > 0 || TransferSyntax.plain.contains(where: EncodingProbe(header[...]).starts)
  }

  private static func start(of file: [UInt8]) -> Int? {
    for offset in [128, 0] where file.dropFirst(offset).starts(with: "DICM".utf8) {
      return offset + 4
    }
    let groups: [[UInt8]] = [[2, 0], [8, 0], [0, 8], [0, 0, 0, 0, 4, 0, 0, 0]]
    return file.count >= 8 && groups.contains { file.starts(with: $0) } ? 0 : nil
  }

  /// The bytes of a file before its data set: preamble, "DICM" and group 0002.
  public static func header(classUID: String, instanceUID: String, transferSyntax: String)
    -> [UInt8]
  {
    var meta = DataSet([
      .mediaClassUID: classUID, .mediaInstanceUID: instanceUID, .transferSyntaxUID: transferSyntax,
      .implementationUID: DicomUID.implementation,
      DicomTag(0x0002, 0x0013, .sh): DicomUID.implementationVersion,
    ])
    meta.set(DicomTag(0x0002, 0x0001, .ob), bytes: [0, 1])
    return [UInt8](repeating: 0, count: 128) + Array("DICM".utf8)
      + meta.encoded(asGroup: 2, transferSyntax: TransferSyntax.explicitLittleEndian)
  }
}

/// A defect of a DICOM input. The descriptions contain no values of the input.
public enum DicomError: Error, Equatable, Sendable, CustomStringConvertible {
  case notDicom
  case truncated
  case malformed(offset: Int)
  case tooLarge

  public var description: String {
    switch self {
    case .notDicom: "the file is not a DICOM file"
    case .truncated: "the DICOM data end inside an attribute"
    case .malformed(let offset): "the DICOM data are damaged at byte \(offset)"
    case .tooLarge: "the DICOM data have too many attributes, levels or inflated bytes"
    }
  }
}
