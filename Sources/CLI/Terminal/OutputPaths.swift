import Base
import Glibc

/// Makes sure that the command line can write its output files and folders, and that no output
/// overwrites an input or another output.
package enum OutputPaths {
  /// Throws if one of the paths in `outputs` cannot be written, occurs twice, or is the same file
  /// as one of the command's `inputs`. Nil entries are ignored.
  package static func check(_ outputs: [String?], inputs: [String] = []) throws {
    let outputs = outputs.compactMap { $0 }
    for (number, path) in outputs.enumerated() {
      try Runtime.disk.checkCanWrite(path)
      let others = outputs[..<number]
      if others.contains(where: { $0.absolutePath == path.absolutePath }) {
        throw CommandFailure(.usage, "\(printable(path)) is given for two outputs")
      }
      if (others + inputs).contains(where: { Runtime.disk.isSame($0, path) }) {
        throw CommandFailure(
          .usage, "\(printable(path)) is also an input or another output")
      }
    }
  }

  /// Creates a folder for patients' images that no other user can open.
  package static func makeImageFolder(_ path: String) throws(DiskError) {
    try Runtime.disk.createDirectories(path, mode: 0o700)
    guard access(path.systemPath, W_OK | X_OK) == 0 else { throw DiskError(.write, path) }
  }
}
