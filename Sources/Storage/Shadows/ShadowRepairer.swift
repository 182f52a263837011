import Base

/// The part of a repair that depends on the scheme: restores bytes of the lost body from r others.
protocol RepairEngine: Sendable {
  /// Restores the bytes of `range` from those of the sources in the same range.
  ///
  /// `range` begins at a multiple of 64 and ends at one or at the end of the body. `sources` and
  /// `target` point to its start. Returns false if no split can have made these bytes.
  func repair(
    _ range: Range<Int>, from sources: [UnsafePointer<UInt8>],
    into target: UnsafeMutablePointer<UInt8>
  ) -> Bool
}

/// Restores a lost shadow in constant memory, from the bodies of r others that arrive from front to
/// back.
///
/// The new body is not verified until ``finish()`` has compared all tags, those of the r bodies and
/// of the new one. Until then, it must not count as stored. For one caller at a time.
public final class ShadowRepairer: @unchecked Sendable {
  /// The header of the lost shadow.
  public let header: ShadowHeader
  public let bodyByteCount: Int
  /// The indices of the r shadows, in the order in which ``next(_:)`` takes their pieces.
  public let indices: [Int]
  /// The number of restored bytes so far.
  public private(set) var position = 0

  private let engine: any RepairEngine
  private let expectedTags: [[UInt8]]
  private let sourceTagger: ShadowTagger
  private let ownTagger: ShadowTagger
  private let coreCount: Int
  private var isContradictory = false

  static let pieceBytes = 64 << 10

  /// - Parameter expectedTags: the tags of the sources in order, then that of the lost shadow.
  init(
    lost: ShadowHeader, sources: [ShadowHeader], bodyByteCount: Int, engine: any RepairEngine,
    expectedTags: [[UInt8]], tagKey: SecretBytes, coreCount: Int
  ) {
    header = lost
    indices = sources.map(\.index)
    self.bodyByteCount = bodyByteCount
    self.engine = engine
    self.expectedTags = expectedTags
    self.coreCount = coreCount
    sourceTagger = ShadowTagger(sources, key: tagKey)
    ownTagger = ShadowTagger([lost], key: tagKey)
  }

  /// The bytes of each body that ``next(_:)`` takes next; 0 when the new body is complete.
  public var nextByteCount: Int { min(Self.pieceBytes, bodyByteCount - position) }

  /// Returns the next piece of the new body. Takes a piece of ``nextByteCount`` bytes of each of
  /// the r others.
  public func next(_ pieces: [[UInt8]]) -> [UInt8] {
    let count = nextByteCount
    precondition(
      count > 0 && pieces.count == indices.count && pieces.allSatisfy { $0.count == count },
      "\(pieces.map(\.count)) bytes where \(indices.count) times \(count) are next")
    return [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
      withArrays(pieces) { sources in
        step(sources, count, buffer.baseAddress!)
      }
      initialized = count
    }
  }

  /// Returns the next piece of the new body from whole shadows, which include those of ``indices``.
  ///
  /// Throws `corruptShadow` if one of them is missing or has another length.
  public func next(from shadows: [Shadow]) throws(ShadowError) -> [UInt8] {
    let sources = try indices.map { index throws(ShadowError) in
      guard let shadow = shadows.first(where: { $0.index == index }),
        shadow.body.count == bodyByteCount
      else { throw .corruptShadow(index: index) }
      return shadow
    }
    let count = nextByteCount
    precondition(count > 0, "all \(bodyByteCount) bytes are done")
    return [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
      withBodies(sources) { step($0.map { $0 + position }, count, buffer.baseAddress!) }
      initialized = count
    }
  }

  private func step(
    _ sources: [UnsafePointer<UInt8>], _ count: Int, _ target: UnsafeMutablePointer<UInt8>
  ) {
    let isGood = engine.repair(position..<position + count, from: sources, into: target)
    isContradictory = isContradictory || !isGood
    sourceTagger.update(sources, byteCount: count, coreCount: coreCount)
    ownTagger.update([UnsafePointer(target)], byteCount: count, coreCount: 1)
    position += count
  }

  /// Verifies all tags. Call it once, when the new body is complete.
  ///
  /// Throws `corruptShadow` for the first source with a wrong tag, and `contradictoryShadows` if
  /// only the new body has one.
  public func finish() throws(ShadowError) {
    precondition(position == bodyByteCount, "\(position) of \(bodyByteCount) bytes are done")
    let tags = sourceTagger.finalize()
    for (place, index) in indices.enumerated()
    where !constantTimeEqual(tags[place], expectedTags[place]) {
      throw .corruptShadow(index: index)
    }
    guard !isContradictory, constantTimeEqual(ownTagger.finalize()[0], expectedTags[indices.count])
    else {
      throw .contradictoryShadows
    }
  }
}
