import Base

/// A scheme that splits a secret into s shadows, any r of which restore it.
public protocol ShadowScheme: Sendable {
  /// The name in the configuration and in placement records.
  var name: String { get }
  var format: ShadowFormat { get }

  /// Whether the scheme can use the threshold r with s shadows.
  func supports(threshold: Int, shadowCount: Int) -> Bool

  /// Returns the length of a shadow's body, which is the same for every index.
  func bodyByteCount(secretByteCount: Int, threshold: Int) throws(ShadowError) -> Int

  /// Returns a split in constant memory.
  ///
  /// `secret` has `secretByteCount` bytes and is read at several places. `scratch` has room for
  /// ``scratchByteCount(secretByteCount:threshold:)`` bytes, which reveal no more of the secret
  /// than the bodies do. Both may be the same object; then the secret is overwritten. Nobody else
  /// may change them until the bodies are complete. Without a `tagKey` there are no tags. Throws
  /// `impossibleThreshold` and `secretTooLarge`.
  func splitter(
    secret: any RandomAccessBytes, secretByteCount: Int, scratch: any RandomAccessScratch,
    threshold: Int, shadowCount: Int, imageID: ImageID, epoch: UInt32, entropy: some Entropy,
    tagKey: SecretBytes?
  ) throws(ShadowError) -> ShadowSplitter

  /// Returns the bytes that a splitter writes to its scratch; 0 if it needs none.
  func scratchByteCount(secretByteCount: Int, threshold: Int) throws(ShadowError) -> Int

  /// Restores the secret from the first r shadows with different indices.
  ///
  /// Checks the tag of each shadow before it does anything else with its bytes. Throws
  /// `notEnoughShadows`, `missingTag`, `corruptShadow`, `inconsistentShadows`, `malformedShadow`
  /// and `impossibleThreshold`; and `contradictoryShadows` if the tags were recorded for invented
  /// shadows.
  func join(
    shadows: [Shadow], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> [UInt8]

  /// Returns a join in constant memory. Reads all bodies for their tags first, and throws as `join`
  /// does.
  func joiner(
    shadows: [StoredShadow], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> ShadowJoiner

  /// Returns a repair in constant memory from r of the shadows with these headers. Their bodies are
  /// read from front to back. It restores shadow number `lost` byte for byte, without the secret.
  /// `expectedTags` must contain its tag too.
  ///
  /// Throws `indexOutOfRange`, `impossibleThreshold`, `notEnoughShadows`, `inconsistentShadows`,
  /// `malformedShadow`, `secretTooLarge` and `missingTag`.
  func repairer(
    lost: Int, headers: [ShadowHeader], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> ShadowRepairer
}

extension ShadowScheme {
  /// Returns a split of a secret in memory, with its scratch in memory.
  public func splitter(
    secret: [UInt8], sharing: Sharing, imageID: ImageID, epoch: UInt32, entropy: some Entropy,
    tagKey: SecretBytes?
  ) throws(ShadowError) -> ShadowSplitter {
    let room = try scratchByteCount(secretByteCount: secret.count, threshold: sharing.threshold)
    return try splitter(
      secret: ArrayBytes(bytes: secret), secretByteCount: secret.count,
      scratch: MemoryBytes(byteCount: room), threshold: sharing.threshold,
      shadowCount: sharing.shadowCount, imageID: imageID, epoch: epoch, entropy: entropy,
      tagKey: tagKey)
  }

  /// 2 <= r < s <= 255 and r <= 8 in all schemes, so that an operator can change only the scheme.
  public func supports(threshold: Int, shadowCount: Int) -> Bool {
    (2...BaiScheme.maximumThreshold).contains(threshold) && threshold < shadowCount
      && shadowCount <= 255
  }
}

/// Throws `secretTooLarge`.
func checkSecretSize(_ byteCount: Int) throws(ShadowError) {
  guard byteCount <= BaiScheme.maximumSecretBytes else {
    throw .secretTooLarge(byteCount: UInt64(byteCount), maximum: BaiScheme.maximumSecretBytes)
  }
}

/// The schemes that a cluster may use, by their names in the configuration and in placement
/// records.
public enum ShadowSchemes {
  public static let names = ["bai", "krawczyk"]

  /// Returns nil for a name that this version does not know.
  public static func named(_ name: String, coreCount: Int = 1) -> (any ShadowScheme)? {
    switch name {
    case "bai": BaiScheme(coreCount: coreCount)
    case "krawczyk": KrawczykScheme(coreCount: coreCount)
    default: nil
    }
  }
}
