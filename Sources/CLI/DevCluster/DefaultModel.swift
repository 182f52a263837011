import Base
import Glibc
import Terminal

/// Locates the file of the hash network for a development cluster.
package enum DefaultModel {
  static let fileExtension = ".safetensors"
  /// The model to use if there are several.
  private static let defaultName = "default.safetensors"

  /// Returns the absolute path of the model file, and throws if there is none.
  ///
  /// The path is `option` (the value of `--model`), else SFMEDIR_MODEL, else a model in a folder
  /// `Models` in or above `executableDirectory`, as in a source tree, else the model of the Debian
  /// package. If a folder has several models, `default.safetensors` is chosen.
  package static func find(option: String?, executableDirectory: String) throws -> String {
    let named = option ?? getenv("SFMEDIR_MODEL").map { String(cString: $0) }
    if let named, !named.isEmpty {
      guard Runtime.disk.exists(named) else {
        throw CommandFailure(DiskError(.open, named, code: ENOENT), during: "the model")
      }
      return named.absolutePath
    }
    for folder in folders(executableDirectory: executableDirectory) {
      let names = ((try? Runtime.disk.names(in: folder)) ?? []).filter {
        $0.hasSuffix(fileExtension)
      }
      if names.contains(defaultName) { return "\(folder)/\(defaultName)".absolutePath }
      if names.count == 1 { return "\(folder)/\(names[0])".absolutePath }
      if names.count > 1 {
        throw CommandFailure(
          .usage, "\(folder) contains several models: \(names.joined(separator: ", "))",
          advice: "choose one with --model FILE")
      }
    }
    throw CommandFailure(
      .notFound, "no model found in or above \(executableDirectory)",
      advice: "set --model FILE or SFMEDIR_MODEL")
  }

  static func folders(executableDirectory: String) -> [String] {
    var folders: [String] = []
    var folder = executableDirectory
    for _ in 0..<6 {
      folders.append(folder == "/" ? "/Models" : "\(folder)/Models")
      let parent = folder.parentFolder
      if parent == folder { break }
      folder = parent
    }
    return folders + ["\(executableDirectory.parentFolder)/share/sfmedir/models"]
  }
}
