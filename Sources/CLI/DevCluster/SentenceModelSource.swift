import Base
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

  package static var cachedPath: String { SentenceModelFile.path(beside: EncoderSource.cachedPath) }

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
