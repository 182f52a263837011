import Base

/// Where the stripes of a secret are, and their shares in the body of a shadow
/// (docs/formats/shadow.md).
public struct StripeLayout: Sendable {
  /// The length of all stripes but the last.
  public static let stripeBytes = 256 << 10
  /// 2 TiB. The limit only keeps the arithmetic in range.
  public static let maximumSecretBytes: UInt64 = 1 << 41

  public let scheme: any ShadowScheme
  public let secretByteCount: Int
  /// r
  public let threshold: Int

  public init(scheme: any ShadowScheme, secretByteCount: UInt64, threshold: Int) throws(ShadowError)
  {
    guard (2...BaiScheme.maximumThreshold).contains(threshold) else {
      throw .impossibleThreshold(threshold)
    }
    guard secretByteCount <= Self.maximumSecretBytes else {
      throw .secretTooLarge(byteCount: secretByteCount)
    }
    (self.scheme, self.secretByteCount, self.threshold) = (scheme, Int(secretByteCount), threshold)
  }

  /// The numbers of all stripes. An empty secret has one.
  public var stripes: Range<Int> { stripes(covering: 0..<max(1, secretByteCount)) }

  /// The length of each shadow.
  public var bodyByteCount: Int { bodyRange(of: stripes).count }

  public func stripes(covering bytes: Range<Int>) -> Range<Int> {
    bytes.lowerBound / Self.stripeBytes..<(bytes.upperBound + Self.stripeBytes - 1)
      / Self.stripeBytes
  }

  public func secretRange(of stripes: Range<Int>) -> Range<Int> {
    stripes.lowerBound
      * Self.stripeBytes..<min(
        secretByteCount, stripes.upperBound * Self.stripeBytes)
  }

  /// The shares of these stripes, with their tags.
  public func bodyRange(of stripes: Range<Int>) -> Range<Int> {
    let (last, step) = (stripes.upperBound - 1, taggedBytes(Self.stripeBytes))
    let end = last * step + taggedBytes(secretRange(of: last..<last + 1).count)
    return stripes.lowerBound * step..<end
  }

  private func taggedBytes(_ stripeByteCount: Int) -> Int {
    scheme.shareByteCount(stripeByteCount: stripeByteCount, threshold: threshold)
      + AES256GCM.tagBytes
  }
}
