import Base

/// One of the s shares of a secret. Any r of them restore the secret.
public struct Shadow: Equatable, Sendable {
  public let header: ShadowHeader
  /// Everything after the header. A slave sees only this.
  public let body: [UInt8]
  /// The tag, if it was computed already, and its key.
  private var known: (key: SecretBytes, tag: [UInt8])?

  /// Joins a header made from the placement record with the body that a slave returned.
  public init(header: ShadowHeader, body: [UInt8]) {
    self.header = header
    self.body = body
  }

  init(header: ShadowHeader, body: [UInt8], tag: [UInt8], key: SecretBytes) {
    self.header = header
    self.body = body
    known = (key, tag)
  }

  public static func == (left: Shadow, right: Shadow) -> Bool {
    left.header == right.header && left.body == right.body
  }

  /// Reads header and body in one piece. The body is checked when the shadow is used.
  public init(parsing bytes: [UInt8]) throws(ShadowError) {
    header = try ShadowHeader(parsing: bytes)
    body = Array(bytes[ShadowHeader.byteCount...])
  }

  /// 1 to 255.
  public var index: Int { header.index }

  /// Header and body in one piece.
  public var bytes: [UInt8] { header.bytes + body }

  public var byteCount: Int { ShadowHeader.byteCount + body.count }

  /// The GMAC of header and body (``ShadowTags``). It binds the bytes to the image, the epoch and
  /// the index.
  ///
  /// Computed at each call, unless ``tagged(_:)`` keeps it.
  public func tag(_ key: SecretBytes) -> [UInt8] {
    if let tag = knownTag(key) { return tag }
    let tagger = ShadowTagger([header], key: key)
    if !body.isEmpty {
      withBodies([self]) { tagger.update($0, byteCount: body.count, coreCount: 1) }
    }
    return tagger.finalize()[0]
  }

  /// Returns the same shadow with its tag kept.
  public func tagged(_ key: SecretBytes) -> Shadow {
    Shadow(header: header, body: body, tag: tag(key), key: key)
  }

  func knownTag(_ key: SecretBytes) -> [UInt8]? { known.flatMap { $0.key === key ? $0.tag : nil } }
}
