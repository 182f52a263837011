import Base

/// The tags of the shadows of one sharing, and the key that verifies them.
///
/// A tag is the GMAC (NIST SP 800-38D) of header and body: AES-256-GCM without a text. The nonce is
/// the shadow's index. That is safe because each sharing has a random key of its own, under which
/// an index has exactly one valid body. A repaired or moved shadow is the same bytes, so it has the
/// same tag.
public struct ShadowTags: Sendable {
  public static let keyByteCount = AES256GCM.keyBytes

  public let key: SecretBytes
  private var tags: [Int: [UInt8]]

  /// - Parameter tags: 16 bytes for each index.
  public init(key: SecretBytes, tags: [Int: [UInt8]]) {
    self.key = key
    self.tags = tags
  }

  public subscript(index: Int) -> [UInt8]? {
    get { tags[index] }
    set { tags[index] = newValue }
  }

  /// Throws `missingTag`.
  func recorded(_ index: Int) throws(ShadowError) -> [UInt8] {
    guard let tag = tags[index] else { throw .missingTag(index: index) }
    return tag
  }
}

/// Computes the tags of shadows of equal length. Reads each piece of the bodies while it is in the
/// cache.
///
/// For one caller at a time.
final class ShadowTagger: @unchecked Sendable {
  private let codes: [GMAC]

  init(_ headers: [ShadowHeader], key: SecretBytes) {
    codes = key.withBytes { key in
      headers.map { header in
        var nonce = [UInt8](repeating: 0, count: AES256GCM.nonceBytes)
        nonce[nonce.count - 1] = UInt8(header.index)
        let code = GMAC(key: key, nonce: nonce)
        header.bytes.withUnsafeBytes { code.update($0) }
        return code
      }
    }
  }

  /// Adds the next `byteCount` bytes of each body.
  func update(_ pieces: [UnsafePointer<UInt8>], byteCount: Int, coreCount: Int) {
    nonisolated(unsafe) let pieces = pieces
    let count = codes.count
    let share = max(1, (count + coreCount - 1) / coreCount)
    let starts = Array(stride(from: 0, to: count, by: share))
    onCores(starts.count) { part in
      for place in starts[part]..<min(starts[part] + share, count) {
        codes[place].update(UnsafeRawBufferPointer(start: pieces[place], count: byteCount))
      }
    }
  }

  /// Returns the tags in the order of the headers. Call it once.
  func finalize() -> [[UInt8]] { codes.map { $0.finalize() } }
}

extension Shadow: HeadedShadow {
  var bodyByteCount: Int { body.count }

  /// Computes only the tags that are not known under this key.
  static func tags(of shadows: [Shadow], key: SecretBytes, coreCount: Int) -> [[UInt8]] {
    let known = shadows.compactMap { $0.knownTag(key) }
    guard let first = shadows.first, known.count < shadows.count else { return known }
    let isEven = shadows.allSatisfy { $0.body.count == first.body.count }
    guard isEven, !first.body.isEmpty else { return shadows.map { $0.tag(key) } }
    let tagger = ShadowTagger(shadows.map(\.header), key: key)
    withBodies(shadows) { tagger.update($0, byteCount: first.body.count, coreCount: coreCount) }
    return tagger.finalize()
  }
}
