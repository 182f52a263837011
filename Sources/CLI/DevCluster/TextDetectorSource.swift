import Base
import Glibc
import PictureReading
import Terminal

/// Gets the weights of the text detector from the Hugging Face hub or from a folder.
package enum TextDetectorSource {
  /// The hub's repository with the ONNX files of PP-OCRv4 that the project RapidOCR publishes.
  package static let standardName = "SWHL/RapidOCR"
  /// The SHA-256 of each file in `TextDetector.fileNames`. The limits of the check were measured
  /// with these weights.
  private static let digests = [
    "d2a7720d45a54257208b1e13e36a8479894cb74155a5efe29462512d42f49da9",
    "48fc40f24f6d2a207a2b1091d3437eb3cc3eb6b676dc3ef9c37384005483683b",
  ]

  package static var cachedFolder: String {
    "\(EncoderSource.cachedPath.parentFolder)/text-detector"
  }

  /// Returns the folder that SFMEDIR_TEXT_DETECTOR names, an empty string for "none", or nil if the
  /// variable is not set. Throws if the folder has no weights.
  package static func chosenFolder() throws -> String? {
    guard let named = EncoderSource.variable("SFMEDIR_TEXT_DETECTOR") else { return nil }
    if named == EncoderSource.none { return "" }
    guard TextDetector.exists(in: named) else {
      let path = "\(named)/\(TextDetector.fileNames[0])"
      throw CommandFailure(DiskError(.open, path, code: ENOENT), during: "the text detector")
    }
    return named.absolutePath
  }

  /// Returns the owners' setting in a development cluster, or nil if their default is right.
  static func setting(for chosen: String?, in cluster: String) -> String? {
    guard let chosen else { return TextDetector.exists(in: cachedFolder) ? cachedFolder : nil }
    guard chosen.isEmpty else { return chosen }
    // A folder without weights switches those of the package off.
    return TextDetector.exists(in: TextDetector.packagedFolder) ? cluster : nil
  }

  /// Downloads the weights to ``cachedFolder``, unless that folder or the package has them. A
  /// failed download prints a warning instead of throwing.
  package static func provideStandard(_ output: Output) async throws {
    let folders = [cachedFolder, TextDetector.packagedFolder]
    if folders.contains(where: { TextDetector.exists(in: $0) }) { return }
    do { _ = try await fetch(standardName, to: cachedFolder, output) } catch let failure
      as CommandFailure
    {
      output.remark(failure.message)
      output.remark(
        "continuing without a text detector: only original CT, MR and PET slices leave without "
          + "names; 'sfmedir admin model fetch --text-detector' gets it")
    }
  }

  /// Reads or downloads the weights, checks their digests, and writes them into `folder`.
  ///
  /// - Parameter source: a folder, or a name on the hub.
  package static func fetch(_ source: String, to folder: String, _ output: Output) async throws
    -> TextDetector
  {
    do {
      var files: [[UInt8]] = []
      for (name, digest) in zip(TextDetector.fileNames, digests) {
        let file = PinnedFile(
          name: name, digest: digest, maximumBytes: TextDetector.maximumFileBytes,
          hubFolder: "PP-OCRv4/")
        files.append(try await file.read(from: source, like: standardName, output))
      }
      try Runtime.disk.createDirectories(folder, mode: 0o755)
      for (name, bytes) in zip(TextDetector.fileNames, files) {
        let file = try AtomicFile("\(folder)/\(name)", mode: 0o644)
        try file.write(bytes)
        try file.commit(replacing: true)
      }
      return TextDetector(files: files)
    } catch let error as DiskError {
      throw CommandFailure(error)
    }
  }
}
