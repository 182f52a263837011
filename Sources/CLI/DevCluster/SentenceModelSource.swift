import Base
import Glibc
import Processes
import SentenceModel
import Terminal

/// Gets the sentence model from the Hugging Face hub or from a folder.
package enum SentenceModelSource {
  package static let standardName = "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2"
  private static let heads = 12
  /// The published files with their SHA-256. The limit for related clauses was chosen with them.
  private static let files = [
    ("sentencepiece.bpe.model", "cfc8146abe2a0488e9e2a0c56de7952f7c11ab059eca145a0a727afce0db2865"),
    ("model.safetensors", "eaa086f0ffee582aeb45b36e34cdd1fe2d6de2bef61f8a559a1bbc9bd955917b"),
  ]
  private static let fileName = "sentences.safetensors"

  package static var cachedPath: String { "\(EncoderSource.cachedPath.parentFolder)/\(fileName)" }

  /// Returns the file for the users of a development cluster, or nil for none: the one that
  /// SFMEDIR_SENTENCE_MODEL names, or else that of the package or the cache.
  static var chosenPath: String? {
    if let named = EncoderSource.variable("SFMEDIR_SENTENCE_MODEL") {
      return named == EncoderSource.none ? nil : named.absolutePath
    }
    let packaged = "\(ChildProcess.programFolder.parentFolder)/share/sfmedir/models/\(fileName)"
    return [packaged, cachedPath].first { Runtime.disk.exists($0) }
  }

  /// Throws if SFMEDIR_SENTENCE_MODEL names a missing file.
  package static func checkChoice() throws {
    guard let path = chosenPath, !Runtime.disk.exists(path) else { return }
    throw CommandFailure(DiskError(.open, path, code: ENOENT), during: "the sentence model")
  }

  /// Reads or downloads the model, checks its digests, and writes its converted file to `path`.
  ///
  /// - Parameter source: a folder, or a name on the hub.
  /// - Returns: the size of the file.
  package static func fetch(_ source: String, to path: String, _ output: Output) async throws -> Int
  {
    do {
      try Runtime.disk.createDirectories(path.parentFolder, mode: 0o755)
      var contents: [[UInt8]] = []
      for (name, digest) in files {
        contents.append(
          try await PinnedFile(
            name: name, digest: digest, maximumBytes: SentenceModelFile.maximumBytes
          )
          .read(from: source, like: standardName, output))
      }
      let converted = try SentenceModelFile.converted(
        name: standardName, weights: contents[1], tokenizer: contents[0], heads: heads)
      let file = try AtomicFile(path, mode: 0o644)
      try file.write(converted)
      try file.commit(replacing: true)
      return converted.count
    } catch let error as DiskError {
      throw CommandFailure(error)
    }
  }
}
