import Dicom

/// Writes the answer to a DICOMweb upload (STOW-RS) as XML, in the Native DICOM Model (PS3.19,
/// annex A.1).
public enum DicomXML {
  public static let mediaType = "application/dicom+xml"

  /// Returns the XML document of a data set.
  ///
  /// - Parameter set: a data set that has only sequences, single texts and single integers.
  public static func document(_ set: DataSet) -> String {
    """
    <?xml version="1.0" encoding="UTF-8"?>
    <NativeDicomModel xmlns="http://dicom.nema.org/PS3.19/models/NativeDICOM" xml:space="preserve">
    \(attributes(set))</NativeDicomModel>

    """
  }

  /// The keywords of the attributes in an answer, because the model requires them.
  private static let keywords: [UInt32: String] = [
    0x0008_1150: "ReferencedSOPClassUID", 0x0008_1155: "ReferencedSOPInstanceUID",
    0x0008_1190: "RetrieveURL",
    0x0008_1197: "FailureReason", 0x0008_1198: "FailedSOPSequence",
    0x0008_1199: "ReferencedSOPSequence",
    0x0008_119A: "OtherFailuresSequence", 0x0040_A160: "TextValue",
  ]

  private static func attributes(_ set: DataSet) -> String {
    set.elements.map(\.tag).map { tag in
      let items = zip(1..., set.items(tag)).map {
        "<Item number=\"\($0)\">\n\(attributes($1))</Item>"
      }
      let text = tag.vr.isText ? set.string(tag) : set.integer(tag).map { "\($0)" }
      let content = text.map { "<Value number=\"1\">\(escaped($0))</Value>" } ?? items.joined()
      let keyword = keywords[tag.number].map { " keyword=\"\($0)\"" } ?? ""
      return "<DicomAttribute tag=\"\(tag.hex)\" vr=\"\(tag.vr.name)\"\(keyword)>"
        + "\(content)</DicomAttribute>\n"
    }.joined()
  }

  private static func escaped(_ text: String) -> String {
    text.unicodeScalars.map { scalar -> String in
      // XML cannot hold control characters.
      if scalar < " " || (0xFFFE...0xFFFF).contains(scalar.value) { return "?" }
      return "<>&".unicodeScalars.contains(scalar) ? "&#\(scalar.value);" : String(scalar)
    }.joined()
  }
}
