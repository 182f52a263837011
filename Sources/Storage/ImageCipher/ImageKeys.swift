import Base

/// The two keys with which the cipher ``QMS1`` encrypts one text: one for AES-256-GCM and one for
/// the ``ChaosLayer``. Both are derived from the caller's key and the text's nonce.
package struct ImageKeys {
  /// The AES-256-GCM key (32 bytes), followed by its nonce (12 bytes).
  private let sealing: SecretBytes
  /// The 32-byte key of the ``ChaosLayer``, which scrambles the plain text before AES-256-GCM
  /// encrypts it. The seeds for each segment of the text are derived from this key.
  package let chaosKey: SecretBytes

  package init(dataKey: SecretBytes, nonce: [UInt8]) {
    var root = dataKey.withBytes { HKDF.extract(salt: nonce, inputKeyMaterial: $0) }
    defer { zero(&root) }
    sealing = Self.expand(root, "SFMedIR/QMS1/aead", AES256GCM.keyBytes + AES256GCM.nonceBytes)
    chaosKey = Self.expand(root, "SFMedIR/QMS1/chaos", 32)
  }

  /// Calls `body` with the AES-256-GCM key and nonce for one ``QMS1`` encryption, and zeroes the
  /// copy of the key afterwards.
  package func withSealingKey<Result, Failure: Error>(
    _ body: (_ key: [UInt8], _ nonce: [UInt8]) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    try sealing.withBytes { (bytes) throws(Failure) in
      var key = Array(bytes.prefix(AES256GCM.keyBytes))
      defer { zero(&key) }
      return try body(key, Array(bytes.suffix(AES256GCM.nonceBytes)))
    }
  }

  private static func expand(_ root: [UInt8], _ label: String, _ byteCount: Int) -> SecretBytes {
    var bytes = HKDF.expand(
      pseudorandomKey: root, info: Array(label.utf8), byteCount: byteCount)
    defer { zero(&bytes) }
    return SecretBytes(bytes)
  }
}

extension QMS1 {
  /// Returns the nonce for one ``QMS1`` encryption: 24 bytes of HMAC-SHA256 over `random`, the
  /// length of `header`, `header`, and `digest`, the SHA-256 of the file.
  ///
  /// The HMAC's key is derived from `key`, the key of the encryption. The nonce differs for any two
  /// files, even if the random generator fails.
  package static func hedgedNonce(
    key: SecretBytes, random: [UInt8], header: [UInt8], digest: [UInt8]
  ) -> [UInt8] {
    precondition(digest.count == 32, "a SHA-256 has 32 bytes, not \(digest.count)")
    var headerLength: [UInt8] = []
    headerLength.append(bigEndian: UInt64(header.count))
    let code = key.derived(for: "SFMedIR/QMS1/nonce").withBytes {
      hmacSHA256(key: $0, parts: [random, headerLength, header, digest])
    }
    return Array(code.prefix(Header.nonceBytes))
  }
}

extension SecretBytes {
  /// Derives a key of 32 bytes from this secret with HKDF-SHA256. `use` is the label that separates
  /// it from other derived keys.
  package func derived(for use: String) -> SecretBytes {
    var key = withBytes { HKDF.derive(salt: [], inputKeyMaterial: $0, info: use, byteCount: 32) }
    defer { zero(&key) }
    return SecretBytes(key)
  }
}
