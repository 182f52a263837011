import Base
import Enrollment
import Messages

/// Encrypts and decrypts the blocks of the journal (docs/formats/journal.md#seal). It uses K_rEK,
/// the masters' key that also encrypts the threshold r of each object.
///
/// The encryption is deterministic, so that all masters make the same bytes. Each block has its own
/// key, which is derived from the block's name. That name contains a digest of the plain text, so
/// no derived key encrypts two different texts.
public enum BlockCipher {
  private static let format: UInt8 = 1
  private static let headerBytes = 5
  private static let paddingStep = 512
  private static let nonce = [UInt8](repeating: 0, count: AES256GCM.nonceBytes)

  public static func seal(_ text: [UInt8], as name: BlockName, key: SecretBytes, version: UInt32)
    -> SealedBlock
  {
    var header = [format]
    header.append(bigEndian: version)
    var padded: [UInt8] = []
    padded.append(bigEndian: UInt32(text.count))
    padded += text
    padded += repeatElement(0, count: (paddingStep - padded.count % paddingStep) % paddingStep)
    var key = derive(key, name)
    defer { zero(&key) }
    return SealedBlock(
      name: name,
      bytes: header + AES256GCM.seal(padded, key: key, nonce: nonce, authenticating: header))
  }

  public static func keyVersion(of block: SealedBlock) -> UInt32 {
    UInt32(bigEndian: block.bytes, at: 1) ?? 0
  }

  /// Decrypts and verifies a block of the journal. Returns nil if the block was altered or renamed,
  /// or if the ring lacks its key.
  public static func open(_ block: SealedBlock, keys: KeyRing) -> JournalBlock? {
    guard block.bytes.count >= headerBytes + AES256GCM.macBytes, block.bytes[0] == format,
      let secret = keys.key(.threshold, version: keyVersion(of: block))
    else { return nil }
    var key = derive(secret, block.name)
    defer { zero(&key) }
    guard
      let padded = try? AES256GCM.open(
        Array(block.bytes[headerBytes...]), key: key, nonce: nonce,
        authenticating: Array(block.bytes[..<headerBytes])),
      let count = UInt32(bigEndian: padded, at: 0)
    else { return nil }
    let text = Array(padded.dropFirst(4).prefix(Int(count)))
    guard BlockName.digest(of: text) == block.name.digest else { return nil }
    return try? JournalBlock(decoding: text, memoryLimitBytes: 2 * BlockName.maximumBytes)
  }

  /// The number of bytes in a sealed block of the journal that precede its encrypted content: a
  /// header, and the content's length.
  public static let textStart = headerBytes + 4

  /// Decrypts a range of bytes from a sealed block of the journal, without the rest of the block.
  /// This authenticates nothing, so the caller must compare the result with a digest.
  ///
  /// - Parameters:
  ///   - part: the encrypted bytes, from the position ``textStart`` + `offset` of the sealed block.
  ///   - offset: the position of these bytes in the block's decrypted content.
  ///   - name: the block's name.
  ///   - key: the version of the masters' key K_rEK under which the block was sealed.
  public static func decrypt(_ part: [UInt8], at offset: Int, of name: BlockName, key: SecretBytes)
    -> [UInt8]
  {
    let (block, skipped) = (offset + textStart - headerBytes).quotientAndRemainder(dividingBy: 16)
    // GCM encrypts with the counters from 2 on (NIST SP 800-38D, 7.1).
    var counter = nonce
    counter.append(bigEndian: UInt32(block + 2))
    var key = derive(key, name)
    defer { zero(&key) }
    var text = [UInt8](repeating: 0, count: skipped) + part
    text.withUnsafeMutableBytes { AES256CTR.apply(inPlace: $0, key: key, counter: counter) }
    return Array(text[skipped...])
  }

  private static func derive(_ key: SecretBytes, _ name: BlockName) -> [UInt8] {
    key.withBytes {
      HKDF.derive(
        salt: name.bytes, inputKeyMaterial: $0, info: "SFMedIR/journal/1",
        byteCount: AES256GCM.keyBytes)
    }
  }
}

extension [KnownKey] {
  /// A digest that identifies this set of keys without revealing them. Keys that have been
  /// destroyed are left out. The key store on each slave (the root) has the digest of its keys in
  /// its name.
  public var rootDigest: [UInt8] {
    BlockName.digest(of: filter { $0.state != .retired }.flatMap(\.fingerprint))
  }
}
