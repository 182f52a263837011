import Base

/// The part of a split that depends on the scheme: writes the bodies of all shadows from front to
/// back, step by step.
///
/// For one caller at a time.
protocol SplitEngine: AnyObject {
  /// Writes the next bytes of every body and returns their number. Returns 0 if `capacity` is too
  /// small for a step or the bodies are complete.
  ///
  /// A step is so small that its bytes are still in the cache when it returns.
  func step(
    into targets: [UnsafeMutablePointer<UInt8>], capacity: Int
  ) throws(ShadowError) -> Int
}

/// Splits a secret of any size in constant memory. Returns the bodies of all shadows in parallel,
/// piece by piece from front to back, and their tags at the end.
///
/// Reads the secret at several places, not from front to back (`docs/formats`). Holds
/// ``heldByteCount`` bytes and a few hundred KiB for each core. For one caller at a time, from any
/// thread; ``next()`` blocks while the secret and the scratch file are read and written.
public final class ShadowSplitter: @unchecked Sendable {
  /// The headers of shadows 1 to s.
  public let headers: [ShadowHeader]
  /// The length of each body.
  public let bodyByteCount: Int
  /// The number of bytes of each body returned so far.
  public private(set) var position = 0

  private let engine: any SplitEngine
  private let tagger: ShadowTagger?
  private let coreCount: Int
  private let pieceByteCount: Int
  private var failure: ShadowError?

  /// The size of the largest piece for one core. The largest step of each scheme fits.
  static let pieceBytes = 64 << 10

  init(
    headers: [ShadowHeader], bodyByteCount: Int, engine: any SplitEngine, coreCount: Int,
    tagKey: SecretBytes?
  ) {
    self.headers = headers
    self.bodyByteCount = bodyByteCount
    self.engine = engine
    self.coreCount = coreCount
    tagger = tagKey.map { ShadowTagger(headers, key: $0) }
    pieceByteCount = Self.pieceBytes * max(1, coreCount / 2)
  }

  /// The largest size of the pieces that ``next()`` returns, together.
  public var heldByteCount: Int { pieceByteCount * headers.count }

  /// Returns the next piece of every body, all of the same length, or nil when the bodies are
  /// complete.
  ///
  /// After an error, every further call fails.
  public func next() throws(ShadowError) -> [[UInt8]]? {
    if let failure { throw failure }
    let wanted = min(pieceByteCount, bodyByteCount - position)
    if wanted == 0 { return nil }
    var filled = 0
    var pieces = makeBodies(count: headers.count, byteCount: wanted) { pieces in
      // The tags include bytes that were not returned, so the split cannot continue.
      do throws(ShadowError) { filled = try fill(pieces, upTo: wanted) } catch { failure = error }
    }
    if let failure { throw failure }
    for index in pieces.indices { pieces[index].removeLast(wanted - filled) }
    position += filled
    return pieces
  }

  /// Returns the tag of each shadow. Call it once, when the bodies are complete.
  public func finish() -> [[UInt8]] {
    precondition(position == bodyByteCount, "\(position) of \(bodyByteCount) bytes are done")
    return tagger?.finalize() ?? []
  }

  private func fill(
    _ pieces: [UnsafeMutablePointer<UInt8>], upTo wanted: Int
  ) throws(ShadowError) -> Int {
    var filled = 0
    while filled < wanted {
      let targets = pieces.map { $0 + filled }
      let count = try engine.step(into: targets, capacity: wanted - filled)
      if count == 0 { break }
      tagger?.update(targets.map { UnsafePointer($0) }, byteCount: count, coreCount: coreCount)
      filled += count
    }
    precondition(filled > 0, "a step of more than \(wanted) bytes")
    return filled
  }
}

/// The bytes of each body that one step covers on one core. Those of all s bodies fit into a
/// second-level cache together.
func shardStepByteCount(shadowCount: Int) -> Int {
  max(4 << 10, min(32 << 10, (320 << 10) / shadowCount / 1024 * 1024))
}
