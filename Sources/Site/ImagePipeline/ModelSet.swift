import Base
import Cases
import ImageEncoder
import Keys
import Messages
import RPC
import Similarity

/// The models of an owner's or user's daemon, from the files that its configuration names
/// (docs/operate/change-the-model.md#wait-for-the-new-codes). They change only with a restart.
public struct ModelSet: Sendable {
  public let model: HashModel
  /// The pretrained encoders that compute embeddings. Without any, searches compare only
  /// descriptors, and stored embeddings stay as they are.
  public let encoders: EncoderTable
  /// The default encoder, if there is one.
  public var encoder: PictureEncoder? { encoders.all.first }
  /// The heads that were learned across sites, from the files in the setting `pooled_heads`.
  /// Invariant: each is for one of the encoders, and no two have the same label key.
  public private(set) var pooledHeads: [Head] = []
  /// The slot of each pooled head's encoder, by the head's key.
  public private(set) var slotOfPooledHead: [String: UInt8] = [:]

  /// The heads of findings among these files. Invariant: each is for one of the encoders.
  public private(set) var pooledFindings: [PooledFindings] = []

  private static let maximumHeadBytes = 16 << 20

  public init(_ model: HashModel, encoder: EncoderModel? = nil) {
    self.init(model, encoders: EncoderTable(encoder.map(PictureEncoder.init)))
  }

  public init(_ model: HashModel, encoders: EncoderTable) {
    self.model = model
    self.encoders = encoders
  }

  /// Reads the files of the network for hash codes (`modelPath`), of the default encoder
  /// (`encoderPath`), of the other encoders (`furtherPaths`), and of the heads that were learned
  /// across sites. Blocks on the disk.
  ///
  /// There is no encoder if its path is nil or its file is missing, because it may not have been
  /// downloaded yet. A damaged file is an error.
  public init(
    modelPath: String, encoderPath: String?, furtherPaths: [String: [String]] = [:],
    headPaths: [String] = []
  ) throws {
    model = try HashModel(path: modelPath)
    encoders = try EncoderTable(standardPath: encoderPath, paths: furtherPaths)
    for path in headPaths where try !addFindings(path) { try addHead(path) }
  }

  /// Adds the head of findings in a file. Returns false if the file is something else.
  private mutating func addFindings(_ path: String) throws(RPCError) -> Bool {
    guard let file = try? Runtime.disk.read(path, maximumBytes: Self.maximumHeadBytes),
      let pooled = try? PooledFindings(file: file)
    else { return false }
    guard encoders.all.contains(where: { $0.version.hasPrefix(pooled.facts.encoder) }) else {
      throw RPCError(
        .noModel,
        "the pooled head \(path) cannot be used: the daemon lacks its encoder "
          + pooled.facts.encoder.prefix(16))
    }
    pooledFindings.append(pooled)
    return true
  }

  private mutating func addHead(_ path: String) throws(RPCError) {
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
    guard let slot = encoders.all.firstIndex(where: { $0.version.hasPrefix(pooled.encoder) }) else {
      let own = encoders.all.map { $0.version.prefix(16) }.joined(separator: ", ")
      throw unusable(
        "it needs the encoder \(pooled.encoder.prefix(16)), but the daemon has"
          + " \(own.isEmpty ? "none" : own)")
    }
    guard !pooledHeads.contains(where: { $0.key == pooled.head.key }) else {
      throw unusable("'pooled_heads' names another head for the label \(pooled.head.key)")
    }
    pooledHeads.append(pooled.head)
    slotOfPooledHead[pooled.head.key] = UInt8(slot)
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
      + encoders.further.map { ", encoder \($0.name) for \($0.use)" }.joined()
      + pooledHeads.map { ", pooled head \($0.key)" }.joined()
      + pooledFindings.map { ", pooled findings of \($0.facts.kind)" }.joined()
  }
}
