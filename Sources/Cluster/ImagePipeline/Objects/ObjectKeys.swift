import Base
import ImageCipher
import Messages

/// The keys of an object, and the seals under them (docs/formats/object.md#keys).
package struct ObjectKeys: Sendable {
  /// The random key, which never leaves the site. Other sites have none.
  let own: SecretBytes?
  /// Opens only what is pseudonymised.
  package let shared: SecretBytes

  package init(own: SecretBytes) {
    self.own = own
    shared = own.derived(for: "SFMedIR/shared/1")
  }

  init(shared: SecretBytes) {
    own = nil
    self.shared = shared
  }

  /// A large file is encrypted before its id is known. Its description has its digest.
  func contentKey(number: UInt32, salt: [UInt8]) -> SecretBytes {
    shared.derived(for: "SFMedIR/content/1 \(number) \(salt.hex)")
  }
}

/// A key for one summary or one description, from either key of an object.
package struct PartCipher {
  private let key: SecretBytes
  /// Hides the lengths of names and descriptions.
  private static let step = 128
  private static let ofMessage: [UInt8] = [1]
  private static let ofRemainder: [UInt8] = [2]

  package init(summaryUnder key: SecretBytes) { self.key = key.derived(for: "SFMedIR/summary/1") }

  /// A master cannot exchange files, and a file cannot be opened after its salt is deleted.
  init(describing file: ObjectFile, under key: SecretBytes) {
    self.key = key.derived(
      for: "SFMedIR/description/1 \(file.number) \(file.fileID.hex) \(file.salt.hex)")
  }

  package func seal(_ message: some WireMessage) -> [UInt8] {
    let size = message.encodedByteCount.roundedUp(to: Self.step)
    return PaddedText(message).sealed(to: size, under: key, Self.ofMessage)
  }

  /// - Parameter name: of the part, for the error.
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
  /// For everyone with a grant. It describes the file in the shadows.
  var shared: FileMetadata
  /// Other sites have none.
  var identity: FileIdentity?
  /// Empty if the shadows hold the original file, and in lists.
  var remainder: [UInt8] = []

  /// A longer remainder follows the file's content.
  static let maximumRemainderBytes = 64 << 10

  var metadata: FileMetadata { identity?.metadata ?? shared }

  /// Whether `metadata` describe another file than the shadows hold.
  var needsRemainder: Bool { metadata.fileDigest != shared.fileDigest }
}
