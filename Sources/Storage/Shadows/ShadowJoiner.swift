import Base

/// A shadow whose body is in memory or in a file. Nobody may write to it while it is used.
public struct StoredShadow: Sendable {
  public let header: ShadowHeader
  public let body: any RandomAccessBytes
  public let bodyByteCount: Int

  public init(header: ShadowHeader, body: any RandomAccessBytes, bodyByteCount: Int) {
    self.header = header
    self.body = body
    self.bodyByteCount = bodyByteCount
  }
}

/// The part of a join that depends on the scheme: restores any part of the secret.
protocol JoinEngine: AnyObject, Sendable {
  /// Writes the bytes of `range`, which begins at a multiple of ``ShadowJoiner/pieceBytes`` and
  /// ends within the secret.
  func join(
    _ range: Range<Int>, into target: UnsafeMutableRawBufferPointer
  ) throws(ShadowError)
}

/// Restores a secret of any size in constant memory, piece by piece from front to back.
///
/// Every body has been read once for its tag before the joiner exists, and is read again for the
/// secret: at several places at once, and more than once if data shards are missing. The joiner
/// does not detect bytes that change in between. A caller that has a digest of the secret should
/// check it at the end. For one caller at a time; ``next()`` may block.
public final class ShadowJoiner: @unchecked Sendable {
  public let secretByteCount: Int
  /// The number of restored bytes so far.
  public private(set) var position = 0

  private let engine: any JoinEngine
  private let pieceByteCount: Int

  /// The size of a piece for one core. It holds whole blocks of every scheme.
  static let pieceBytes = 512 << 10

  init(secretByteCount: Int, engine: any JoinEngine, coreCount: Int) {
    self.secretByteCount = secretByteCount
    self.engine = engine
    pieceByteCount = Self.pieceBytes * max(1, coreCount / 2)
  }

  /// Returns the next piece of the secret, or nil at its end. Throws `contradictoryShadows` and
  /// errors of reading.
  public func next() throws(ShadowError) -> [UInt8]? {
    let range = position..<min(position + pieceByteCount, secretByteCount)
    if range.isEmpty { return nil }
    let piece = try makeBytes(range.count) { piece throws(ShadowError) in
      try engine.join(range, into: piece)
    }
    position = range.upperBound
    return piece
  }
}

extension StoredShadow: HeadedShadow {
  /// Reads the bodies through a small window.
  static func tags(
    of shadows: [StoredShadow], key: SecretBytes, coreCount: Int
  ) throws(ShadowError) -> [[UInt8]] {
    guard let byteCount = shadows.first?.bodyByteCount else { return [] }
    guard shadows.allSatisfy({ $0.bodyByteCount == byteCount }) else {
      var found: [[UInt8]] = []
      for shadow in shadows { found += try tags(of: [shadow], key: key, coreCount: 1) }
      return found
    }
    let windowBytes = 64 << 10
    let window = UnsafeMutableRawBufferPointer.allocate(
      byteCount: windowBytes * shadows.count, alignment: 64)
    defer { window.deallocate() }
    let tagger = ShadowTagger(shadows.map(\.header), key: key)
    for start in stride(from: 0, to: byteCount, by: windowBytes) {
      let count = min(windowBytes, byteCount - start)
      var pieces: [UnsafePointer<UInt8>] = []
      for (place, shadow) in shadows.enumerated() {
        let buffer = window.part(from: place * windowBytes, byteCount: count)
        try shadow.body.read(into: buffer, at: start)
        pieces.append(UnsafePointer(buffer.baseAddress!.assumingMemoryBound(to: UInt8.self)))
      }
      tagger.update(pieces, byteCount: count, coreCount: coreCount)
    }
    return tagger.finalize()
  }
}
