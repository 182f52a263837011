import Base

/// Krawczyk's "secret sharing made short": encrypts the stripe with AES-256-CTR under a new key,
/// cuts it into r data shards, computes s - r parity shards, and shares the key with Shamir's
/// scheme (docs/formats/shadow.md).
///
/// A share has 32 bytes and 1/r of the stripe. Fewer than r shares contain no information about the
/// key; AES-256 protects their part of the cipher text.
///
/// Source: H. Krawczyk, Secret sharing made short, CRYPTO '93.
public struct KrawczykScheme: ShadowScheme {
  public let name = "krawczyk"

  private static let keyBytes = 32

  public init() {}

  /// A multiple of 16.
  private func shardBytes(_ stripeByteCount: Int, _ threshold: Int) -> Int {
    max(1, (stripeByteCount + 16 * threshold - 1) / (16 * threshold)) * 16
  }

  public func shareByteCount(stripeByteCount: Int, threshold: Int) -> Int {
    Self.keyBytes + shardBytes(stripeByteCount, threshold)
  }

  public func split(
    _ stripe: UnsafeRawBufferPointer, of imageID: ImageID, threshold: Int,
    into shares: [UnsafeMutablePointer<UInt8>], entropy: any Entropy
  ) {
    var key = entropy.bytes(Self.keyBytes)
    defer { zero(&key) }
    let parts = KeySharing.split(
      key, threshold: threshold, shadowCount: shares.count, entropy: entropy)
    for (share, part) in zip(shares, parts) { share.update(from: part, count: part.count) }
    let count = threshold * shardBytes(stripe.count, threshold)
    withUnsafeTemporaryAllocation(byteCount: count, alignment: 16) { data in
      data[stripe.count...].initializeMemory(as: UInt8.self, repeating: 0)
      AES256CTR.apply(
        stripe, into: .init(rebasing: data[..<stripe.count]), key: key, counter: counterBlock(0))
      ShardTransform.spread(data, threshold: threshold, over: shares.map { $0 + Self.keyBytes })
    }
  }

  public func join(
    _ shares: [UnsafePointer<UInt8>], indices: [Int], of imageID: ImageID,
    into stripe: UnsafeMutableRawBufferPointer
  ) -> Bool {
    var key = keyShare(0, from: shares, indices)
    defer { zero(&key) }
    let count = shares.count * shardBytes(stripe.count, shares.count)
    withUnsafeTemporaryAllocation(byteCount: count, alignment: 16) { data in
      ShardTransform.gather(shares.map { $0 + Self.keyBytes }, indices: indices, into: data)
      AES256CTR.apply(
        UnsafeRawBufferPointer(rebasing: data[..<stripe.count]), into: stripe, key: key,
        counter: counterBlock(0))
    }
    return true
  }

  public func repair(
    _ lost: Int, from shares: [UnsafePointer<UInt8>], indices: [Int], stripeByteCount: Int,
    into share: UnsafeMutablePointer<UInt8>
  ) -> Bool {
    share.update(from: keyShare(lost, from: shares, indices), count: Self.keyBytes)
    ShardTransform(available: indices.map { $0 - 1 }, wanted: [lost - 1]).apply(
      shares.map { $0 + Self.keyBytes }, [share + Self.keyBytes],
      byteCount: shardBytes(stripeByteCount, shares.count))
    return true
  }

  /// The part of the key with this index; for 0 the key itself.
  private func keyShare(_ index: Int, from shares: [UnsafePointer<UInt8>], _ indices: [Int])
    -> [UInt8]
  {
    KeySharing.value(
      at: UInt8(index), indices: indices,
      shares: shares.map { Array(UnsafeBufferPointer(start: $0, count: Self.keyBytes)) })
  }
}
