import Base

/// Masks hash codes with a secret permutation of their bits, followed by a secret XOR mask. Both
/// are derived from a secret key, the index key K_IDX, and differ for each version of that key and
/// each code space (docs/formats/code-mask.md). The SFMedIR paper calls this the trapdoor.
///
/// Masking keeps Hamming distances, so the masters can search masked codes. This is also its limit:
/// it hides codes on disk and is no encryption. About 16 known pairs of plain and masked codes
/// reveal it (9 to 13 pairs in half of the cases, depending on the code length; 5 to 7 pairs if
/// they can be chosen). Everyone with K_IDX can reverse it. The masters see every distance, and
/// thus every cluster of similar images. No security claim depends on it.
public struct CodeMask: Sendable {
  public static let codeLengths = [8, 16, 32, 64]
  private static let label = "SFMedIR/code-mask/1"

  public let codeBits: Int
  /// The new position of every bit, one byte each, followed by the mask as eight bytes in network
  /// byte order.
  private let table: SecretBytes

  /// Derives the secret bit permutation and XOR mask that hide the hash codes of one code space,
  /// from one version of the index key.
  ///
  /// - Parameters:
  ///   - key: the index key K_IDX, 32 bytes.
  ///   - keyVersion: the version of K_IDX.
  ///   - codeSpace: the name of the code space.
  ///   - codeBits: 8, 16, 32 or 64.
  public init(key: SecretBytes, keyVersion: UInt32, codeSpace: String, codeBits: Int) {
    precondition(
      Self.codeLengths.contains(codeBits), "a code has 8, 16, 32 or 64 bits, not \(codeBits)")
    check(key, "an index key")
    self.codeBits = codeBits
    var root = key.withBytes { HKDF.extract(salt: Array(Self.label.utf8), inputKeyMaterial: $0) }
    defer { zero(&root) }
    let name = Array(codeSpace.utf8)
    var context: [UInt8] = []
    context.append(bigEndian: keyVersion)
    context.append(UInt8(codeBits))
    context.append(bigEndian: UInt32(name.count))
    context += name
    var stream = DrawStream(
      key: HKDF.expand(
        pseudorandomKey: root, info: Array("permutation".utf8) + context, byteCount: 32))
    var bytes = Array(UInt8(0)..<UInt8(codeBits))
    for index in stride(from: codeBits - 1, through: 1, by: -1) {
      bytes.swapAt(index, stream.uniform(below: index + 1))
    }
    stream.wipe()
    var xor = HKDF.expand(
      pseudorandomKey: root, info: Array("xor".utf8) + context, byteCount: 8)
    bytes += xor
    table = SecretBytes(bytes)
    zero(&xor)
    zero(&bytes)
  }

  /// Returns the masked code in the low ``codeBits`` bits. Ignores the higher bits of `code`.
  public func mask(_ code: UInt64) -> UInt64 {
    table.withBytes { table in
      guard var masked = UInt64(bigEndian: table, at: codeBits) else {
        preconditionFailure("a mask table has \(codeBits + 8) bytes, not \(table.count)")
      }
      for bit in 0..<codeBits { masked ^= (code >> UInt64(bit) & 1) << UInt64(table[bit]) }
      return masked & UInt64.max >> UInt64(64 - codeBits)
    }
  }

  /// Returns the plain hash code for a masked one: the inverse of ``mask(_:)``.
  public func unmask(_ masked: UInt64) -> UInt64 {
    let permuted = masked ^ mask(0)
    return table.withBytes { table in
      (0..<codeBits).reduce(0) { code, bit in
        code | (permuted >> UInt64(table[bit]) & 1) << UInt64(bit)
      }
    }
  }
}

/// Random numbers from HMAC-SHA256 in counter mode. Block i is HMAC(key, BE32 i) and contains eight
/// numbers of 32 bits (big-endian).
private struct DrawStream {
  var key: [UInt8]
  var block: [UInt8] = []
  var used = 0
  var counter: UInt32 = 0

  /// Returns an unbiased number: rejects draws in the last, incomplete interval of `bound` numbers.
  mutating func uniform(below bound: Int) -> Int {
    let space = UInt64(1) << 32
    let limit = space - space % UInt64(bound)
    while true {
      let draw = UInt64(next())
      if draw < limit { return Int(draw % UInt64(bound)) }
    }
  }

  mutating func wipe() {
    zero(&key)
    zero(&block)
  }

  private mutating func next() -> UInt32 {
    if let draw = UInt32(bigEndian: block, at: used) {
      used += 4
      return draw
    }
    var position: [UInt8] = []
    position.append(bigEndian: counter)
    counter += 1
    zero(&block)
    block = hmacSHA256(key: key, parts: [position])
    used = 0
    return next()
  }
}
