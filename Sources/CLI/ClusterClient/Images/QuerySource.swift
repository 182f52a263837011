import Base
import Dicom
import Imaging
import Messages
import SiteMessages
import Terminal

/// The picture with which a person searches: a local file, or a stored case that an id or a series
/// UID names. For a folder with one series, it is the file of the central slice.
package enum QuerySource {
  case file(String, sizeBytes: UInt64)
  case stored(QueryImagesHeader.Stored)

  private static let advice =
    "the query is a \(ImageFormat.list) file, a folder with one series, an id or a series UID"
  /// The number of bytes read from a file's start: enough for the attributes before a slice's
  /// pixels.
  private static let headerBytes = 256 << 10

  /// Interprets a command-line argument as a path, an id or a series UID. An existing file or
  /// folder has priority. An abbreviated id is padded with zeros, so the caller must still look up
  /// the whole id.
  package init(_ text: String) throws {
    if !Runtime.disk.exists(text), let prefix = IDPrefix(text) {
      self = .stored(.id(prefix.first))
    } else if !Runtime.disk.exists(text), Self.isUID(text.withoutOuterBlanks) {
      self = .stored(.seriesUid(text.withoutOuterBlanks))
    } else {
      let path = Runtime.disk.isDirectory(text) ? try Self.centralSlice(in: text) : text
      let item = UploadItem(path: path, sizeBytes: try UInt64(FileReader(path).sizeBytes))
      switch try item.verdict() {
      case .store: self = .file(path, sizeBytes: item.sizeBytes)
      case .unpack:
        throw CommandFailure.noPicture(
          path, "the file is an archive or is compressed", advice: "unpack it; \(Self.advice)")
      case .skip(let why), .refuse(let why, _):
        throw CommandFailure.noPicture(path, why, advice: Self.advice)
      }
    }
  }

  private static func isUID(_ word: String) -> Bool {
    // Many files are named after their UID.
    let isFileName = ImageFormat.fileEndings.contains { word.lowercased().hasSuffix(".\($0)") }
    return word.contains(".") && DicomUID.isValid(word) || DicomUID.isMeant(by: word) && !isFileName
  }

  /// The query's path, id or UID, as messages show it.
  package var name: String {
    switch self {
    case .file(let path, _): path
    case .stored(.id(let id)), .stored(.queryID(let id)): id.hex
    case .stored(.seriesUid(let uid)): uid
    }
  }

  /// Reads the main DICOM attributes from the start of the file at `path`. Returns nil if the file
  /// cannot be read or is not DICOM.
  package static func summary(ofFile path: String) -> DicomSummary? {
    header(ofFile: path)?.summary
  }

  private static func header(ofFile path: String) -> DicomObject? {
    try? DicomObject(prefix: FileReader(path).next(headerBytes))
  }

  private static func centralSlice(in folder: String) throws -> String {
    var collector = FileCollector(recursive: true)
    collector.add(folder)
    let slices = collector.items.map {
      (path: $0.path, file: QueryCandidate(header(ofFile: $0.path)))
    }
    .filter { !$0.file.seriesUID.isEmpty }
    let series = Set(slices.map(\.file.seriesUID)).count
    guard series == 1 else {
      throw CommandFailure(
        .badInput, "\(printable(folder)) has \(series == 0 ? "no" : "\(series)") DICOM series",
        advice: "name one file, or a folder with the files of one series")
    }
    return slices[QueryCandidate.ranked(slices.map(\.file))[0]].path
  }
}
