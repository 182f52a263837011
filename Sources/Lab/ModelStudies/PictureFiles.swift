import Base
import Imaging
import Terminal

/// Decodes picture files in this process, for the studies of models.
enum PictureFiles {
  /// The size of the largest query file. A whole file must fit into memory.
  private static let maximumFileBytes: UInt64 = 256 << 20
  private static let queryAdvice = "the query must be a \(ImageFormat.list) file"

  /// Reads a file and returns its middle frame, which represents the file.
  static func frame(ofFile path: String) throws -> Frame {
    let bytes = try Runtime.disk.read(path, maximumBytes: Int(maximumFileBytes))
    do {
      return try middleFrame(of: bytes)
    } catch {
      throw CommandFailure(
        .badInput, "\(printable(path)): \(error)", advice: queryAdvice)
    }
  }

  static func picture(of bytes: [UInt8]) -> ShownImage? {
    try? middleFrame(of: bytes).shown
  }

  private static func middleFrame(of bytes: [UInt8]) throws(ImageError) -> Frame {
    let file = try PictureFile(bytes)
    return try file.frame(file.middleFrame)
  }
}
