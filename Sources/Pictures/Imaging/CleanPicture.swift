import CImage
import Dicom

/// A PNG or JPEG file without its texts, Exif data, profiles and thumbnails
/// (docs/formats/pseudonym.md). It calls no decoder, so it can run in a process that has keys.
public struct CleanPicture: Sendable {
  public private(set) var file: [UInt8] = []
  /// The parts of the original that `file` repeats.
  private var shared: [Remainder.Shared] = []

  /// The chunks that define the picture, with their largest sizes.
  private static let chunks = [
    "IHDR": 13, "PLTE": 768, "tRNS": 256, "gAMA": 4, "cHRM": 32, "sRGB": 1, "sBIT": 4, "pHYs": 9,
    "IDAT": .max,
  ]

  /// Copies a PNG or JPEG file without its texts, Exif data, profiles and thumbnails. Returns nil
  /// if the file has another format, or if it cannot be split into its PNG chunks or JPEG segments.
  public init?(_ original: [UInt8]) {
    switch ImageFormat.sniffed(from: original) {
    case .png: guard copy(png: original) else { return nil }
    case .jpeg: guard copy(jpeg: original) else { return nil }
    default: return nil
    }
  }

  /// Compresses the texts, Exif data and other parts of `original` that the copy in ``file`` leaves
  /// out. ``Remainder/apply(_:to:)`` rebuilds the original from the copy and this result. Returns
  /// nil if these parts exceed `Deflate.maximumBytes`.
  public func remainder(of original: [UInt8]) -> [UInt8]? {
    Remainder.make(of: original, shared: shared)
  }

  private mutating func copy(_ range: Range<Int>, of original: [UInt8]) {
    var added = (range: range, offset: file.count)
    if let last = shared.last, last.range.upperBound == range.lowerBound,
      last.offset + last.range.count == file.count
    {
      added = (last.range.lowerBound..<range.upperBound, shared.removeLast().offset)
    }
    shared.append(added)
    file += original[range]
  }

  private mutating func copy(png original: [UInt8]) -> Bool {
    copy(0..<8, of: original)
    var rest = original[8...]
    var hasPixels = false
    var orientation = UInt8(1)
    while rest.count >= 12, case let length = rest.prefix(4).unsigned(bigEndian: true),
      length <= rest.count - 12
    {
      let name = String(decoding: rest.dropFirst(4).prefix(4), as: UTF8.self)
      if name == "IEND" { break }
      if name == "eXIf" { orientation = Self.orientation(in: rest.dropFirst(8).prefix(length)) }
      if let limit = Self.chunks[name], name == "IDAT" || !hasPixels {
        guard length <= limit else { return false }
        copy(rest.prefix(length + 12).indices, of: original)
      }
      hasPixels = hasPixels || name == "IDAT"
      rest = rest.dropFirst(length + 12)
    }
    if orientation != 1 { append(chunk: "eXIf", Self.exif(orientation)) }
    append(chunk: "IEND", [])
    return hasPixels
  }

  private mutating func append(chunk name: String, _ content: [UInt8]) {
    let body = Array(name.utf8) + content
    file.append(content.count, width: 4, bigEndian: true)
    file += body
    file.append(Deflate.checksum(of: body), width: 4, bigEndian: true)
  }

  /// Copies a JPEG file. Zeros replace the content of its metadata, and what follows the picture is
  /// cut off.
  private mutating func copy(jpeg original: [UInt8]) -> Bool {
    // Decoders accept a file without the end marker.
    var scanner = CommentScanner([ArraySlice(original + [0xFF, 0xD9])])
    guard (try? scanner.scan(transferSyntax: "1.2.840.10008.1.2.4.50")) != nil else { return false }
    for comment in scanner.comments {
      copy(file.count..<min(comment.lowerBound, original.count), of: original)
      if comment.upperBound > original.count { return finish(scanner) }
      file += repeatElement(0, count: comment.count)
    }
    copy(file.count..<original.count, of: original)
    return finish(scanner)
  }

  private mutating func finish(_ scanner: CommentScanner) -> Bool {
    guard let segment = scanner.exifSegments.first,
      case let orientation = Self.orientation(in: segment.dropFirst(6)), orientation != 1
    else { return true }
    let short = Array("Exif\0\0".utf8) + Self.exif(orientation)
    guard short.count <= segment.count, segment.endIndex <= file.count else { return false }
    file.replaceSubrange(segment.prefix(short.count).indices, with: short)
    return true
  }

  private static func orientation(in exif: ArraySlice<UInt8>) -> UInt8 {
    UInt8(exif.withUnsafeBufferPointer { image_exif_orientation($0.baseAddress, $0.count) })
  }

  /// Returns a TIFF structure whose only entry is the orientation.
  private static func exif(_ orientation: UInt8) -> [UInt8] {
    [
      0x4D, 0x4D, 0, 42, 0, 0, 0, 8, 0, 1, 1, 0x12, 0, 3, 0, 0, 0, 1, 0, orientation, 0, 0, 0, 0, 0,
      0,
    ]
  }
}
