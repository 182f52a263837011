import Base

/// The positions of the stripes in an encrypted object (the secret), and of each stripe's share in
/// the bytes of a shadow (docs/formats/shadow.md).
///
/// A secret has one or more parts, such as the contents of its files. Each part begins with a new
/// stripe.
public struct StripeLayout: Sendable {
  /// The length of the stripes in which an encrypted object is split into shadows. Each part of the
  /// object, such as a file's content, begins a new stripe, so its last stripe may be shorter.
  public static let stripeBytes = 256 << 10
  /// The size of the largest encrypted object that can be split into shadows: 2 TiB. The limit only
  /// keeps the arithmetic in range.
  public static let maximumSecretBytes: UInt64 = 1 << 41

  let scheme: BaiScheme
  /// The threshold r: the number of shadows that restore the encrypted object.
  public let threshold: Int
  /// Where each part begins, and then the end.
  private var starts = [(stripe: 0, secret: 0, body: 0)]

  public init(secretByteCount: UInt64, threshold: Int) throws(ShadowError) {
    try self.init(parts: [secretByteCount], threshold: threshold)
  }

  /// Computes the positions of the stripes of an encrypted object that consists of several parts,
  /// such as the contents of its files. Each part begins with a new stripe.
  ///
  /// - Parameters:
  ///   - scheme: the secret sharing that splits the stripes. Only test vectors need another one
  ///     than the default.
  ///   - parts: the lengths of the parts in bytes; at least one.
  ///   - threshold: the number r of shadows that restore the object, 2 to 8.
  public init(
    scheme: BaiScheme = BaiScheme(), parts: [UInt64], threshold: Int
  )
    throws(ShadowError)
  {
    guard (2...BaiScheme.maximumThreshold).contains(threshold) else {
      throw .impossibleThreshold(threshold)
    }
    self.scheme = scheme
    self.threshold = threshold
    let step = bytesWithMAC(Self.stripeBytes)
    for (part, count) in parts.enumerated() {
      let start = starts[part]
      guard count <= Self.maximumSecretBytes - UInt64(start.secret) else {
        throw .secretTooLarge(byteCount: count)
      }
      let whole = max(0, Int(count) - 1) / Self.stripeBytes
      let last = bytesWithMAC(Int(count) - whole * Self.stripeBytes)
      starts.append(
        (start.stripe + whole + 1, start.secret + Int(count), start.body + whole * step + last))
    }
  }

  private var end: (stripe: Int, secret: Int, body: Int) { starts[starts.count - 1] }

  public var secretByteCount: Int { end.secret }
  /// The numbers of all stripes of the encrypted object. An empty part of the object, too, has one
  /// stripe.
  public var stripes: Range<Int> { 0..<end.stripe }
  /// The length of each shadow.
  public var bodyByteCount: Int { end.body }

  public func stripes(ofPart part: Int) -> Range<Int> {
    starts[part].stripe..<starts[part + 1].stripe
  }

  /// Returns the numbers of the stripes that contain a byte range of the encrypted object.
  ///
  /// - Parameter bytes: not empty, and within the object.
  public func stripes(covering bytes: Range<Int>) -> Range<Int> {
    stripe(at: bytes.lowerBound)..<stripe(at: bytes.upperBound - 1) + 1
  }

  /// Returns the longest prefix of `stripes` that has at most `byteCount` bytes of the encrypted
  /// object, but at least one stripe.
  public func first(_ byteCount: Int, of stripes: Range<Int>) -> Range<Int> {
    let range = secretRange(of: stripes)
    if range.count <= byteCount { return stripes }
    return stripes.prefix(max(1, stripe(at: range.lowerBound + byteCount) - stripes.lowerBound))
  }

  /// Returns the byte range of the encrypted object that these stripes contain.
  public func secretRange(of stripes: Range<Int>) -> Range<Int> {
    offsets(of: stripes.lowerBound).secret..<offsets(of: stripes.upperBound).secret
  }

  /// Returns the byte range in a shadow that has the shares of these stripes, with their MACs.
  public func bodyRange(of stripes: Range<Int>) -> Range<Int> {
    offsets(of: stripes.lowerBound).body..<offsets(of: stripes.upperBound).body
  }

  private func stripe(at byte: Int) -> Int {
    let start = starts[lastStart { $0.secret <= byte }]
    return start.stripe + (byte - start.secret) / Self.stripeBytes
  }

  private func offsets(of stripe: Int) -> (secret: Int, body: Int) {
    let start = starts[lastStart { $0.stripe <= stripe }]
    let count = stripe - start.stripe
    return (
      start.secret + count * Self.stripeBytes, start.body + count * bytesWithMAC(Self.stripeBytes)
    )
  }

  /// Returns the index of the last element of `starts` for which `isReached` is true, by binary
  /// search.
  private func lastStart(where isReached: ((stripe: Int, secret: Int, body: Int)) -> Bool) -> Int {
    var low = 0
    var high = starts.count
    while high - low > 1 {
      let middle = (low + high) / 2
      if isReached(starts[middle]) { low = middle } else { high = middle }
    }
    return low
  }

  private func bytesWithMAC(_ stripeByteCount: Int) -> Int {
    scheme.shareByteCount(stripeByteCount: stripeByteCount, threshold: threshold)
      + AES256GCM.macBytes
  }
}
