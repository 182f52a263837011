import Base
import ImageEncoder
import Keys
import RPC
import Similarity

/// The models of an owner's or user's daemon, from the files that its configuration names
/// (docs/design/models.md). They change only with a restart.
public struct ModelSet: Sendable {
  public let model: HashModel
  /// The pretrained encoder that computes embeddings, if there is one. Without it, searches compare
  /// only descriptors, and stored embeddings stay as they are.
  public let encoder: PictureEncoder?
  /// The heads that were learned across sites, from the files in the setting `pooled_heads`.
  /// Invariant: all are for the encoder, and no two have the same label key.
  public private(set) var pooledHeads: [Head] = []

  /// The heads of findings among these files. Invariant: all are for the encoder.
  public private(set) var pooledFindings: [PooledFindings] = []

  private static let maximumHeadBytes = 16 << 20

  public init(_ model: HashModel, encoder: EncoderModel? = nil) {
    self.model = model
    self.encoder = encoder.map(PictureEncoder.init)
  }

  /// Reads the files of the network for hash codes (`modelPath`), of the encoder for embeddings
  /// (`encoderPath`), and of the heads that were learned across sites. Blocks on the disk.
  ///
  /// There is no encoder if its path is nil or its file is missing, because it may not have been
  /// downloaded yet. A damaged file is an error.
  public init(modelPath: String, encoderPath: String?, headPaths: [String] = []) throws {
    model = try HashModel(path: modelPath)
    encoder = try encoderPath.flatMap {
      try Runtime.disk.contains($0) ? PictureEncoder.reading($0) : nil
    }
    for path in headPaths where try !addFindings(path) { pooledHeads.append(try readHead(path)) }
  }

  /// Adds the head of findings in a file. Returns false if the file is something else.
  private mutating func addFindings(_ path: String) throws(RPCError) -> Bool {
    guard let file = try? Runtime.disk.read(path, maximumBytes: Self.maximumHeadBytes),
      let pooled = try? PooledFindings(file: file)
    else { return false }
    guard encoder?.version.hasPrefix(pooled.facts.encoder) == true else {
      throw RPCError(
        .noModel,
        "the pooled head \(path) cannot be used: the daemon lacks its encoder "
          + pooled.facts.encoder.prefix(16))
    }
    pooledFindings.append(pooled)
    return true
  }

  private func readHead(_ path: String) throws(RPCError) -> Head {
    func unusable(_ reason: String) -> RPCError {
      RPCError(.noModel, "the pooled head \(path) cannot be used: \(reason)")
    }
    let pooled: PooledHead
    do {
      pooled = try PooledHead(
        file: Runtime.disk.read(path, maximumBytes: Self.maximumHeadBytes))
    } catch {
      throw unusable("\(error)")
    }
    guard encoder?.version.hasPrefix(pooled.encoder) == true else {
      throw unusable(
        "it needs the encoder \(pooled.encoder.prefix(16)), but the daemon has"
          + " \(encoder?.version.prefix(16) ?? "none")")
    }
    guard !pooledHeads.contains(where: { $0.key == pooled.head.key }) else {
      throw unusable("'pooled_heads' names another head for the label \(pooled.head.key)")
    }
    return pooled.head
  }

  /// Throws if the cluster does not list the code space of the hash network, because the masters
  /// would then refuse the network's hash codes. The check passes if the KCE does not answer,
  /// because a daemon must be able to start without the KCE.
  public func checkCodeSpace(with keys: KeySource) async throws(RPCError) {
    let need = KeyNeed.codeSpace(model.codeSpace)
    guard let ring = try? await keys.ring(meeting: [need]), !ring.meets(need) else { return }
    throw RPCError(
      .unknownCodeSpace,
      "the model has the code space '\(model.codeSpace)', but the cluster has only"
        + " \(ring.codeSpaces.joined(separator: ", ")); add it to 'code_spaces' of the key control"
        + " entity")
  }

  /// A line that names the models, for the output of `--check`.
  public var summary: String {
    "model \(model.version), codes of \(model.codeBits) bits, code space \(model.codeSpace), "
      + (encoder.map { "encoder \($0.name)" } ?? "no encoder")
      + pooledHeads.map { ", pooled head \($0.key)" }.joined()
      + pooledFindings.map { ", pooled findings of \($0.facts.kind)" }.joined()
  }
}
