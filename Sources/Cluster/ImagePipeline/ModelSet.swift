import Base
import Enrollment
import ImageEncoder
import Messages
import Similarity

/// The models that a daemon has at one time (docs/design/models.md).
public struct ModelSet: Sendable {
  public var current: HashModel
  /// The model of another code space during a rollout: the candidate, or the former model until
  /// its space is retired. Owners store a code of each.
  public var second: HashModel?
  /// Whether users also query in the space of ``second``.
  public var searchesSecond = false
  /// Further models. They only check the codes of fetched images.
  public var others: [HashModel] = []
  /// By code space: for each distance from 0 to the code's length, a number that does not fall.
  public var translations: [String: [UInt16]] = [:]
  /// Owners delete the codes of these spaces.
  public var retiredSpaces: Set<String> = []

  /// Nil: searches compare only descriptors, and owners leave stored embeddings as they are.
  public var encoder: EncoderModel?
  /// The heads of campaigns, all for this encoder, at most one for each key.
  public var pooledHeads: [PooledHead] = []

  public init(_ current: HashModel, encoder: EncoderModel? = nil) {
    (self.current, self.encoder) = (current, encoder)
  }

  /// The models whose codes an owner stores, one for each space. The first is the current one.
  public var stored: [HashModel] {
    guard let second, second.codeSpace != current.codeSpace else { return [current] }
    return [current, second]
  }

  /// The models with which a user queries. The first is the current one.
  public var searched: [HashModel] { searchesSecond ? stored : [current] }

  public var searchedSpaces: [String] { searched.map(\.codeSpace) }

  var all: [HashModel] { stored + others }

  /// What re-coding makes of an image's codes. A code of another space stays if there is room,
  /// because users who are behind may still query there.
  public func target(for coding: Coding) -> Coding {
    let ended = retiredSpaces.union(stored.map(\.codeSpace))
    let kept = coding.origins.filter { !ended.contains($0.codeSpace) }
    return Coding(
      sorting: Array((stored.map(\.origin) + kept).prefix(2)),
      encoder: encoder?.id ?? coding.encoder)
  }
}

/// Holds a daemon's models. A call reads ``set`` once, so a rollout never changes them under it.
public final class ModelSource: Sendable {
  /// An owner's images that wait for re-coding.
  public struct Backlog: Equatable, Sendable {
    /// Images whose codes differ from those of ``ModelSet/target(for:)``.
    public var imagesToRecode: UInt64 = 0
    /// Those of them without a code in the space of the current model.
    public var imagesWithoutCode: UInt64 = 0
    /// Images whose key slices the present encoder has not seen.
    public var imagesToEmbed: UInt64 = 0

    /// An image that needs both counts twice.
    public var images: UInt64 { imagesToRecode + imagesToEmbed }
  }

  /// Signalled when an owner may have images to re-code or to embed.
  public let work = Wakeup()
  private let models: Locked<ModelSet>
  private let counts = Locked<[CodingCount]?>(nil)

  public init(_ model: HashModel, encoder: EncoderModel? = nil) {
    models = Locked(ModelSet(model, encoder: encoder))
  }

  public var set: ModelSet { models.withLock { $0 } }

  public func replace(with set: ModelSet) {
    if !models.withLock({ exchange(&$0, with: set) }).codes(like: set) { work.signal() }
  }

  /// Nil at a user, and until the masters have counted the owner's images.
  public var backlog: Backlog? {
    let models = self.set
    return counts.withLock { $0 }?.reduce(into: Backlog()) { backlog, count in
      let coding = count.coding ?? Coding()
      let target = models.target(for: coding)
      // The limit keeps a master's numbers from overflowing the sums.
      let images = min(count.images, 1 << 40)
      if target.encoder != coding.encoder { backlog.imagesToEmbed += images }
      guard target.origins != coding.origins else { return }
      backlog.imagesToRecode += images
      if !coding.origins.contains(where: { $0.codeSpace == models.current.codeSpace }) {
        backlog.imagesWithoutCode += images
      }
    }
  }

  public func update(counts counted: [CodingCount]) { counts.withLock { $0 = counted } }
}

extension ModelSet {
  /// Whether both give an image the same codes and embeddings.
  public func codes(like other: ModelSet) -> Bool {
    stored.map(\.origin) == other.stored.map(\.origin) && retiredSpaces == other.retiredSpaces
      && encoder?.id == other.encoder?.id
  }
}

extension HashModel {
  /// How a code names this model.
  public var origin: CodeOrigin {
    CodeOrigin(codeSpace: codeSpace, model: UInt64(version.prefix(16), radix: 16) ?? 0)
  }
}

extension ModelSource {
  /// Reads the files that a daemon's configuration names. Blocks.
  ///
  /// A missing encoder is no error, because it may not have been fetched. A damaged one is.
  public convenience init(modelPath: String, encoderPath: String?) throws {
    let model = try HashModel(path: modelPath)
    guard let encoderPath, try PrivateFile.isThere(encoderPath) else {
      self.init(model)
      return
    }
    self.init(model, encoder: try EncoderModel(path: encoderPath))
  }

  /// For the daemon's start.
  public var summary: String {
    let (model, encoder) = (set.current, set.encoder?.configuration.name)
    return "model \(model.version), codes of \(model.codeBits) bits, "
      + (encoder.map { "encoder \($0)" } ?? "no encoder")
  }
}
