import Dicom
import Imaging
import Messages
import SiteMessages

/// Decides whether an upload stores, unpacks, skips or refuses a file that it finds in a folder.
/// All clients use this rule (docs/reference/command-line.md).
package enum FolderRule {
  package enum Verdict: Equatable, Sendable {
    case store
    /// The file is an archive or is compressed. Clients send it, and the owner unpacks it.
    case unpack
    /// The file is no picture of a patient. The text says why.
    case skip(String)
    /// The file is or may contain a picture that cannot be stored, so the upload must fail.
    case refuse(String, advice: String)
  }

  /// The number of bytes from a file's start that ``verdict(name:start:isOnMedium:)`` needs to
  /// recognize the file's format. They suffice even for DICOM files without a preamble.
  package static let startBytes = 64 << 10
  package static let copyOnMedium = "beside a DICOMDIR, such a picture is a copy or an icon"
  package static let advice = "supported are \(ImageFormat.list) files"

  /// The signatures of ZIP, gzip, bzip2, xz, Zstandard, 7-Zip, RAR, tar and ISO 9660.
  private static let archiveMarks: [(offset: Int, bytes: [UInt8])] = [
    (0, [0x50, 0x4B, 3, 4]), (0, [0x1F, 0x8B]), (0, Array("BZh".utf8)),
    (0, [0xFD, 0x37, 0x7A, 0x58]),
    (0, [0x28, 0xB5, 0x2F, 0xFD]), (0, [0x37, 0x7A, 0xBC, 0xAF]), (0, Array("Rar!".utf8)),
    (257, Array("ustar".utf8)), (32_769, Array("CD001".utf8)),
  ]
  private static let archiveEndings = [
    "zip", "gz", "tgz", "bz2", "xz", "zst", "7z", "rar", "tar", "iso",
  ]
  /// The endings of documents and programs that have the format of an archive.
  private static let packedDocuments = [
    "docx", "xlsx", "xlsm", "pptx", "odt", "ods", "odp", "jar", "jar.xz", "pack.gz", "csv.gz",
    "tsv.gz",
  ]
  /// The endings of a viewer's icons, and of copies for browsers.
  private static let screenEndings = ["png", "jpg", "jpeg", "bmp", "gif", "webp"]
  private static let pictureEndings =
    screenEndings + Array(ImageFormat.fileEndings) + [
      "jp2", "j2k", "jxl", "heic", "avif", "pgm", "ppm", "nrrd", "mha", "mhd", "mnc", "mgh", "img",
      "rec",
    ]

  /// Decides what an upload does with a file, from its name and its first bytes.
  ///
  /// - Parameters:
  ///   - name: the file's name.
  ///   - start: the first ``startBytes`` of the file.
  ///   - isOnMedium: whether the file's folder or one above it has a DICOMDIR, as on a patient's
  ///     CD.
  package static func verdict(name: String, start: [UInt8], isOnMedium: Bool) -> Verdict {
    let name = name.lowercased()
    func ends(with endings: [String]) -> Bool { endings.contains { name.hasSuffix(".\($0)") } }
    let format = ImageFormat.sniffed(from: start)
    if format == .dicom { return isIndex(start) ? .skip("the file is a DICOMDIR") : .store }
    // Copies for browsers name no patient, so an objection or an erasure would miss them.
    if isOnMedium, format == .png || format == .jpeg || ends(with: screenEndings) {
      return .skip(copyOnMedium)
    }
    if format != nil { return .store }
    let isMarked = archiveMarks.contains { start.dropFirst($0.offset).starts(with: $0.bytes) }
    if isMarked || ends(with: archiveEndings), !ends(with: packedDocuments) {
      return .unpack
    }
    if start.isEmpty { return .refuse("\(ImageError.empty)", advice: "copy it again") }
    let unknown = "\(ImageError.unrecognisedFormat)"
    return ends(with: pictureEndings) ? .refuse(unknown, advice: advice) : .skip(unknown)
  }

  /// Whether the file is a DICOMDIR. Only the media storage SOP class (0002,0002) distinguishes it
  /// from an image.
  private static func isIndex(_ start: [UInt8]) -> Bool {
    var element: [UInt8] = [0x02, 0x00, 0x02, 0x00]
    element += Array("UI".utf8) + [20, 0] + Array("1.2.840.10008.1.3.10".utf8)
    // The element is the third one after a preamble of 128 bytes.
    return start.prefix(512).firstOffset(of: element) != nil
  }
}

extension StoreReply {
  /// A sentence that says that the file was stored with damage, or nil if it is intact. The upload
  /// of a damaged file does not count as a success.
  package var damageNote: String? {
    guard let damage = metadata?.damage, !damage.isEmpty else { return nil }
    return "stored, but it is damaged: \(damage); an intact copy replaces it"
  }
}
