import Base
import ImageCipher
import Messages
import SiteMessages

/// The two keys of an object: one for its own site, and one that other sites may get
/// (docs/formats/object.md#keys).
package struct ObjectKeys: Sendable {
  /// The random key, which never leaves the site. Other sites have none.
  let own: SecretBytes?
  /// The key that other sites may get. It opens only the pseudonymised parts of the object.
  package let shared: SecretBytes

  package init(own: SecretBytes) {
    self.own = own
    shared = own.derived(for: "SFMedIR/shared/1")
  }

  init(shared: SecretBytes) {
    own = nil
    self.shared = shared
  }

  /// Derives the key of a file's content. It does not depend on the file's id, because a large file
  /// is encrypted before its id is known. The file's description has its digest instead.
  func contentKey(number: UInt32, salt: [UInt8]) -> SecretBytes {
    shared.derived(for: "SFMedIR/content/1 \(number) \(salt.hex)")
  }
}

/// Encrypts and decrypts one piece of an object's metadata: either the summary of what its files
/// have in common, or the description of one file. The cipher's key is derived from one of the two
/// ``ObjectKeys``.
package struct PartCipher {
  private let key: SecretBytes
  /// The step to which sizes are padded, to hide the lengths of names and descriptions.
  private static let step = 128
  private static let ofMessage: [UInt8] = [1]
  private static let ofRemainder: [UInt8] = [2]

  package init(summaryUnder key: SecretBytes) { self.key = key.derived(for: "SFMedIR/summary/1") }

  /// Derives the cipher of a file's description from its number, id and salt. So a master cannot
  /// exchange files, and a file cannot be opened after its salt is deleted.
  init(describing file: ObjectFile, under key: SecretBytes) {
    self.key = key.derived(
      for: "SFMedIR/description/1 \(file.number) \(file.fileID.hex) \(file.salt.hex)")
  }

  package func seal(_ message: some WireMessage) -> [UInt8] {
    let size = message.encodedByteCount.roundedUp(to: Self.step)
    return PaddedText(message).sealed(to: size, under: key, Self.ofMessage)
  }

  /// Decrypts a message.
  ///
  /// - Parameter name: the name of the part, for the error.
  func open<Message: WireMessage>(_ sealed: [UInt8], _ name: String) throws(PipelineError)
    -> Message
  {
    guard let text = PaddedText<Message>(opening: sealed, under: key, Self.ofMessage) else {
      throw .sealBroken(name)
    }
    return text.message
  }

  func seal(remainder: [UInt8]) -> [UInt8] {
    if remainder.isEmpty { return [] }
    return SealedRecord.seal(
      remainder, key: key, authenticating: Self.ofRemainder, entropy: Runtime.entropy)
  }

  func open(remainder sealed: [UInt8]) throws(PipelineError) -> [UInt8] {
    if sealed.isEmpty { return [] }
    guard let text = SealedRecord.open(sealed, key: key, authenticating: Self.ofRemainder) else {
      throw .sealBroken("the remainder")
    }
    return text
  }
}

/// The description of a file in plain text (docs/formats/object.md#descriptions).
struct PlainDescription: Sendable {
  /// The metadata for everyone with a grant. They describe the file in the shadows.
  var shared: FileMetadata
  /// The original metadata and digests, or nil at other sites.
  var identity: FileIdentity?
  /// The bytes that rebuild the original. Empty if the shadows hold the original file, and in
  /// lists.
  var remainder: [UInt8] = []

  /// The size limit of a remainder in the description. A longer one follows the file's content.
  static let maximumRemainderBytes = 64 << 10

  var metadata: FileMetadata { identity?.metadata ?? shared }

  /// Whether `metadata` describe another file than the shadows hold.
  var needsRemainder: Bool { metadata.fileDigest != shared.fileDigest }
}
