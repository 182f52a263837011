import Base
import SentenceModel
import Terminal

/// Gets the sentence model from the Hugging Face hub or from a folder.
package enum SentenceModelSource {
  private struct Published {
    let settings: SentenceModelFile.Settings
    /// The SHA-256 and the size of `model.safetensors`.
    let digest: String
    let sizeBytes: UInt64
  }

  package static let standardName = "sentence-transformers/paraphrase-multilingual-mpnet-base-v2"
  private static let smallName = "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2"

  /// The standard model and a smaller one. Each limit for related clauses was chosen on the train
  /// part of the reports, so only these files are accepted.
  private static let models = [
    Published(
      settings: .init(
        name: standardName, heads: 12, firstPosition: 2, epsilon: 1e-5, leastSimilarity: 0.4),
      digest: "b5722100700c48b74c9c199c5f39ff9493c94d1497f719e791d4bc3861d7714a",
      sizeBytes: 1_112_201_288),
    Published(
      settings: .init(name: smallName, heads: 12),
      digest: "eaa086f0ffee582aeb45b36e34cdd1fe2d6de2bef61f8a559a1bbc9bd955917b",
      sizeBytes: 470_641_600),
  ]
  private static let tokenizer = PinnedFile(
    name: "sentencepiece.bpe.model",
    digest: "cfc8146abe2a0488e9e2a0c56de7952f7c11ab059eca145a0a727afce0db2865",
    maximumBytes: 16 << 20)
  private static let weightsName = "model.safetensors"

  package static var cachedPath: String { SentenceModelFile.path(beside: EncoderSource.cachedPath) }

  /// Reads or downloads the model, checks its digests, and writes its converted file to `path`.
  ///
  /// - Parameter source: a folder, or a name on the hub.
  /// - Returns: the name of the model, and the size of the file.
  package static func fetch(_ source: String, to path: String, _ output: Output) async throws
    -> (name: String, sizeBytes: Int)
  {
    do {
      let model = published(at: source)
      try Runtime.disk.createDirectories(path.parentFolder, mode: 0o755)
      let pieces = try await tokenizer.read(from: source, like: standardName, output)
      let weights = try await PinnedFile(
        name: weightsName, digest: model.digest, maximumBytes: Int(models[0].sizeBytes)
      ).read(from: source, like: standardName, output)
      let converted = try SentenceModelFile.converted(
        weights: weights, tokenizer: pieces, model.settings)
      let file = try AtomicFile(path, mode: 0o644)
      try file.write(converted)
      try file.commit(replacing: true)
      return (model.settings.name, converted.count)
    } catch let error as DiskError {
      throw CommandFailure(error)
    }
  }

  /// Returns the model that has this name, or else that whose size a folder's weights have. Any
  /// other source must have the files of the standard model.
  private static func published(at source: String) -> Published {
    let size = try? Runtime.disk.open("\(source)/\(weightsName)", mode: .readOnly).sizeBytes()
    return models.first { $0.settings.name == source || $0.sizeBytes == size }
      ?? models[0]
  }
}
