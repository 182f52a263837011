import Base

/// A scheme that splits one stripe into s shares, any r of which restore it. ``ShadowCodec`` uses
/// it for whole secrets.
///
/// Shares are counted from 1. Callers have checked r, the indices and all lengths.
public protocol ShadowScheme: Sendable {
  /// The name in the configuration and in placement records.
  var name: String { get }

  /// The length of each share.
  func shareByteCount(stripeByteCount: Int, threshold: Int) -> Int

  func split(
    _ stripe: UnsafeRawBufferPointer, of imageID: ImageID, threshold: Int,
    into shares: [UnsafeMutablePointer<UInt8>], entropy: any Entropy)

  /// Restores the stripe from r shares. Returns false if no split can have made them.
  func join(
    _ shares: [UnsafePointer<UInt8>], indices: [Int], of imageID: ImageID,
    into stripe: UnsafeMutableRawBufferPointer
  ) -> Bool

  /// Restores another share from r shares, byte for byte and without the stripe. Returns false if
  /// no split can have made them.
  func repair(
    _ lost: Int, from shares: [UnsafePointer<UInt8>], indices: [Int], stripeByteCount: Int,
    into share: UnsafeMutablePointer<UInt8>
  ) -> Bool
}

/// The same in arrays, for experiments and test vectors.
extension ShadowScheme {
  package func shares(
    of stripe: [UInt8], _ sharing: Sharing, imageID: ImageID, entropy: any Entropy
  ) -> [[UInt8]] {
    let count = shareByteCount(stripeByteCount: stripe.count, threshold: sharing.threshold)
    return makeBodies(count: sharing.shadowCount, byteCount: count) { shares in
      stripe.withUnsafeBytes {
        split($0, of: imageID, threshold: sharing.threshold, into: shares, entropy: entropy)
      }
    }
  }

  /// Takes the number of shares as r. Nil if they do not fit that.
  package func stripe(
    from shares: [(index: Int, bytes: [UInt8])], byteCount: Int, imageID: ImageID
  ) -> [UInt8]? {
    guard (2...BaiScheme.maximumThreshold).contains(shares.count) else { return nil }
    let count = shareByteCount(stripeByteCount: byteCount, threshold: shares.count)
    guard shares.allSatisfy({ $0.bytes.count == count }) else { return nil }
    return makeBytes(byteCount) { stripe in
      withArrays(shares.map(\.bytes)) {
        join($0, indices: shares.map(\.index), of: imageID, into: stripe)
      }
    }
  }
}

/// The schemes that a cluster may use, by their names in the configuration and in placement
/// records.
public enum ShadowSchemes {
  public static let names = ["bai", "krawczyk"]

  /// Returns nil for a name that this version does not know.
  public static func named(_ name: String) -> (any ShadowScheme)? {
    switch name {
    case "bai": BaiScheme()
    case "krawczyk": KrawczykScheme()
    default: nil
    }
  }
}
