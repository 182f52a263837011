/// A DICOM file (PS3.10), or a data set without a file header.
public struct DicomObject: Sendable {
  /// The file meta information (group 0002). It is empty if the file has no header.
  public let meta: DataSet
  public private(set) var dataSet: DataSet
  /// The UID of the object's transfer syntax. If the file header names the wrong uncompressed
  /// syntax or none, this is the syntax that the content really has.
  public let transferSyntax: String
  /// The offset of the data set in the file. C-STORE sends the bytes from here on.
  public let dataSetOffset: Int

  /// Parses a whole DICOM file. The attributes' values share the memory of `file`.
  /// - Parameter inflatedLimit: the most bytes to which a file in the deflated transfer syntax may
  ///   expand. Values above 128 MiB count as 128 MiB.
  public init(_ file: [UInt8], inflatedLimit: Int = .max) throws(DicomError) {
    try self.init(file, isPrefix: false, inflatedLimit)
  }

  /// Parses the start of a DICOM file. The result has the attributes before the pixel data, up to
  /// the first one that is cut off or malformed.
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

  /// Returns the length of a DICOM file's start up to the value of its pixel data: all earlier
  /// attributes, and the header of the pixel data. Returns nil if `prefix` does not reach that far,
  /// is malformed or deflated, or has floating-point pixels.
  public static func headerBytes(of prefix: [UInt8]) -> Int? {
    guard let start = try? DicomObject(prefix: Array(prefix.prefix(1024))),
      start.transferSyntax != TransferSyntax.deflated
    else { return nil }
    var reader = DataSetReader(prefix[start.dataSetOffset...])
    return (try? reader.skipToPixels(Encoding(start.transferSyntax))).map { _ in
      reader.rest.startIndex
    }
  }

  /// A copy of the object whose attribute Number of Frames is 1. Its pixel data are unchanged.
  package var withOneFrame: DicomObject {
    var copy = self
    copy.dataSet.set(.numberOfFrames, 1)
    return copy
  }

  /// Whether the bytes are the start of a DICOM file: they have "DICM" at offset 128 (PS3.10,
  /// section 7.1) or at offset 0, or they start with valid DICOM attributes.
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

  /// Returns the bytes of a DICOM file before its data set: preamble, "DICM" and group 0002.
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
