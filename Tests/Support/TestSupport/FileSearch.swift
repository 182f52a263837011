import Foundation

extension TemporaryDirectory {
  /// Returns the relative paths of all files that contain these bytes.
  public func files(containing bytes: [UInt8]) throws -> [String] {
    try FileManager.default.subpathsOfDirectory(atPath: path).sorted().filter {
      FileManager.default.contents(atPath: path($0))?.range(of: Data(bytes)) != nil
    }
  }
}
