import Base
import Imaging

package enum ImageFiles {
  /// Enough to recognize DICOM files without a preamble.
  private static let headBytes = 64 << 10

  /// Why a file is not sent for which `looksLikeImage` is false.
  package static let noImage = "the file is not a \(ImageFormat.list) image"

  /// Whether the first bytes are those of an image.
  package static func looksLikeImage(_ path: String) throws(DiskError) -> Bool {
    let head = try FileReader(path).next(headBytes)
    // An empty file is probably a failed copy: do not skip it silently.
    return head.isEmpty || (ImageFormat.sniffed(from: head) != nil && !isDirectory(dicom: head))
  }

  /// Whether this is a DICOMDIR, an index of the images on a disc. Only the media storage SOP class
  /// (0002,0002) in the file meta information distinguishes it from an image.
  private static func isDirectory(dicom head: [UInt8]) -> Bool {
    var element: [UInt8] = [0x02, 0x00, 0x02, 0x00]
    element += Array("UI".utf8) + [20, 0] + Array("1.2.840.10008.1.3.10".utf8)
    // The element is the third one after a preamble of 128 bytes.
    return head.prefix(512).firstRange(of: element) != nil
  }
}
