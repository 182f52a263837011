import Base
import CKernels
import COpenSSL

/// The secret sharing that splits a stripe into s shares, one for each shadow, any r of which
/// restore it. It is Bai's matrix projection scheme, modulo 65537 (docs/formats/shadow.md).
///
/// The stripe is cut into m x m matrices of 16-bit words; m is 16 or 64. Each matrix S gets a new
/// random m x r matrix A, with the projection P = A (A^T A)^-1 A^T. Share i contains the vector A
/// (1, i, i^2, ...)^T. Any r such vectors span the columns of A, and so determine P.
///
/// The remainders S - P are masked with a key derived from P, then erasure-coded. So each share
/// contains 1/r of them, and fewer than r shares reveal nothing of them. All shares together have
/// s/m + s/r times the bytes of the stripe.
///
/// Shares are counted from 1. Callers must check r, the indices and all lengths.
public struct BaiScheme: Sendable {
  /// The largest threshold r that the secret sharing supports: 8. The scheme cuts data into
  /// matrices of at least 16 x 16 words, and r may be at most half their side.
  public static let maximumThreshold = Int(FIELD65537_MAXIMUM_RANK)

  /// The length of the longest stripe whose blocks have m = 16. Longer stripes have m = 64; shorter
  /// ones would be mostly padding with it.
  private var largestWithSmallBlocks = 32 << 10
  private var makeSource: @Sendable (any Entropy) -> any MatrixByteSource = {
    CounterModeBytes(entropy: $0)
  }

  public init() {}

  /// Creates the secret sharing in a reproducible form, for test vectors. It cuts every stripe into
  /// square matrices with the side `order` (16 or 64), and takes its random bytes from `source`.
  package init(order: Int, source: some MatrixByteSource) {
    largestWithSmallBlocks = order == 16 ? .max : -1
    makeSource = { _ in source }
  }

  private func layout(_ stripeByteCount: Int, _ threshold: Int) -> BaiLayout {
    BaiLayout(
      order: stripeByteCount > largestWithSmallBlocks ? 64 : 16, stripeByteCount: stripeByteCount,
      threshold: threshold)
  }

  public func shareByteCount(stripeByteCount: Int, threshold: Int) -> Int {
    let layout = layout(stripeByteCount, threshold)
    return layout.vectorByteCount + layout.shardByteCount
  }

  /// Splits one stripe into shares with the indices 1, 2 and so on, any `threshold` of which
  /// restore it. Each share needs room for ``shareByteCount(stripeByteCount:threshold:)`` bytes.
  public func split(
    _ stripe: UnsafeRawBufferPointer, of objectID: ObjectID, threshold: Int,
    into shares: [UnsafeMutablePointer<UInt8>], entropy: any Entropy
  ) {
    let layout = layout(stripe.count, threshold)
    let work = BaiWorkspace(layout)
    var stream = MatrixStream(source: makeSource(entropy))
    defer { stream.release() }
    // The last block of the stripe is padded, and random blocks may follow.
    let wholeCount = stripe.count / layout.blockBytes
    var tail = Array(stripe[(wholeCount * layout.blockBytes)...])
    let padding = layout.remainderByteCount - stripe.count
    tail += repeatElement(0, count: padding)
    let randomBytes = (layout.blockCount - layout.filledBlockCount) * layout.blockBytes
    tail.withUnsafeMutableBytes { tail in
      if randomBytes > 0 { stream.fillDirectly(.init(rebasing: tail.suffix(randomBytes))) }
      for block in 0..<layout.blockCount {
        let secret =
          block < wholeCount
          ? stripe.baseAddress! + block * layout.blockBytes
          : UnsafeRawPointer(tail.baseAddress!) + (block - wholeCount) * layout.blockBytes
        repeat { stream.draw(into: work.block) } while !work.split(secret, block, into: shares)
        if block < layout.keyedBlockCount { work.addToKey() }
      }
    }
    work.applyMask(salt: objectID)
    ShardTransform.spread(
      work.remainder, threshold: threshold, over: shares.map { $0 + layout.vectorByteCount })
  }

  /// Restores a stripe of the object `objectID` from exactly r of its shares. `indices` has the
  /// number of each share, from 1, and `stripe` must have the stripe's original length. Returns
  /// false if the shares are inconsistent, so that no split can have made them.
  public func join(
    _ shares: [UnsafePointer<UInt8>], indices: [Int], of objectID: ObjectID,
    into stripe: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let layout = layout(stripe.count, shares.count)
    let work = BaiWorkspace(layout)
    func project(_ block: Int) -> Bool {
      field65537_load(work.block, shares, block * layout.vectorBytesPerBlock)
      return field65537_project(work.block) == 1
    }
    for block in 0..<layout.keyedBlockCount {
      guard project(block) else { return false }
      work.addToKey()
    }
    ShardTransform.gather(
      shares.map { $0 + layout.vectorByteCount }, indices: indices, into: work.remainder)
    work.applyMask(salt: objectID)
    for block in 0..<layout.filledBlockCount {
      let words = work.words(of: block)
      guard project(block), field65537_shift(work.block, 1, words, words) == 0 else { return false }
    }
    stripe.copyMemory(from: UnsafeRawBufferPointer(rebasing: work.remainder[..<stripe.count]))
    return true
  }

  /// Restores a stripe's share with the index `lost` from exactly r other shares, whose indices are
  /// in `indices`. Returns false if those are inconsistent, so that no split can have made them.
  ///
  /// `share` needs room for ``shareByteCount(stripeByteCount:threshold:)`` bytes.
  public func repair(
    _ lost: Int, from shares: [UnsafePointer<UInt8>], indices: [Int], stripeByteCount: Int,
    into share: UnsafeMutablePointer<UInt8>
  ) -> Bool {
    let layout = layout(stripeByteCount, shares.count)
    ShardTransform(available: indices.map { $0 - 1 }, wanted: [lost - 1]).apply(
      shares.map { $0 + layout.vectorByteCount }, [share + layout.vectorByteCount],
      byteCount: layout.shardByteCount)
    let coefficients = lagrangeCoefficients(at: lost, nodes: indices)
    return field65537_combine(shares.count, coefficients, shares, layout.vectorByteCount / 2, share)
      == 0
  }
}

/// Splits and joins in arrays, for experiments and test vectors.
extension BaiScheme {
  package func shares(
    of stripe: [UInt8], _ sharing: Sharing, objectID: ObjectID, entropy: any Entropy
  ) -> [[UInt8]] {
    let count = shareByteCount(stripeByteCount: stripe.count, threshold: sharing.threshold)
    return makeBodies(count: sharing.shadowCount, byteCount: count) { shares in
      stripe.withUnsafeBytes {
        split($0, of: objectID, threshold: sharing.threshold, into: shares, entropy: entropy)
      }
    }
  }

  /// Restores a stripe of `byteCount` bytes from exactly r of its shares, where r is the threshold
  /// with which it was split. Returns nil if the number or the lengths of the shares do not fit, or
  /// if the shares are inconsistent.
  package func stripe(
    from shares: [(index: Int, bytes: [UInt8])], byteCount: Int, objectID: ObjectID
  ) -> [UInt8]? {
    guard (2...Self.maximumThreshold).contains(shares.count) else { return nil }
    let count = shareByteCount(stripeByteCount: byteCount, threshold: shares.count)
    guard shares.allSatisfy({ $0.bytes.count == count }) else { return nil }
    return makeBytes(byteCount) { stripe in
      withArrays(shares.map(\.bytes)) {
        join($0, indices: shares.map(\.index), of: objectID, into: stripe)
      }
    }
  }
}

/// The memory for one stripe. The matrices are cleared at the end. The remainder is masked by then,
/// or has become the stripe again.
private final class BaiWorkspace {
  let block = UnsafeMutablePointer<field65537_block>.allocate(capacity: 1)
  /// The memory of all r data shards.
  let remainder: UnsafeMutableRawBufferPointer
  private let layout: BaiLayout
  private var hasher = SHA256Hasher()

  init(_ layout: BaiLayout) {
    self.layout = layout
    remainder = .allocate(byteCount: layout.threshold * layout.shardByteCount, alignment: 64)
    remainder[layout.remainderByteCount...].initializeMemory(as: UInt8.self, repeating: 0)
    block.pointee.order = layout.order
    block.pointee.rank = layout.threshold
  }

  deinit {
    sfm_zero(block, MemoryLayout<field65537_block>.size)
    block.deallocate()
    remainder.deallocate()
  }

  func words(of number: Int) -> UnsafeMutablePointer<UInt8> {
    (remainder.baseAddress! + number * layout.blockBytes).assumingMemoryBound(to: UInt8.self)
  }

  /// Writes remainder and vectors of a block. Returns false if the matrix must be drawn again.
  func split(_ secret: UnsafeRawPointer, _ number: Int, into shares: [UnsafeMutablePointer<UInt8>])
    -> Bool
  {
    let offset = number * layout.vectorBytesPerBlock
    for at in shares.indices where field65537_share(block, UInt32(at + 1), shares[at] + offset) != 0
    { return false }
    return field65537_project(block) == 1
      && field65537_shift(block, -1, secret.assumingMemoryBound(to: UInt8.self), words(of: number))
        == 0
  }

  func addToKey() {
    let count = 2 * layout.order * (layout.order + 1)
    hasher.update(UnsafeRawBufferPointer(start: field65537_triangle(block), count: count))
  }

  /// Masks or unmasks the remainder with AES-256-CTR under K_R.
  func applyMask(salt: ObjectID) {
    var digest = exchange(&hasher, with: SHA256Hasher()).finalize()
    var key = HKDF.derive(
      salt: salt.bytes, inputKeyMaterial: digest, info: "SFMedIR/bai1/Rd", byteCount: 32)
    AES256CTR.apply(
      inPlace: .init(rebasing: remainder[..<layout.remainderByteCount]), key: key,
      counter: counterBlock(0))
    zero(&digest)
    zero(&key)
  }
}

/// Returns the coefficients c with f(x) = sum of c[j] f(nodes[j]) mod 65537 for every polynomial f
/// whose degree is less than the number of nodes.
package func lagrangeCoefficients(at x: Int, nodes: [Int]) -> [UInt32] {
  let prime = Int(FIELD65537_PRIME)
  return nodes.map { node in
    var numerator = 1
    var denominator = 1
    for other in nodes where other != node {
      numerator = numerator * (x - other + prime) % prime
      denominator = denominator * (node - other + prime) % prime
    }
    return UInt32(numerator * Int(field65537_invert(UInt32(denominator))) % prime)
  }
}
