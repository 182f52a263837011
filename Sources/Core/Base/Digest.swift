import COpenSSL

/// An incremental SHA-256 (FIPS 180-4).
public struct SHA256Hasher: ~Copyable {
  private var context: OpaquePointer?

  public init() {
    guard let context = sfm_sha256_new() else { fatalError("OpenSSL has no SHA-256") }
    self.context = context
  }

  deinit { sfm_digest_free(context) }

  public mutating func update(_ bytes: [UInt8]) {
    bytes.withUnsafeBytes { update($0) }
  }

  public mutating func update(_ bytes: UnsafeRawBufferPointer) {
    guard let context else { preconditionFailure("update after finalize") }
    let done = sfm_digest_update(context, bytes.baseAddress, bytes.count)
    precondition(done == 1, "SHA-256 update failed")
  }

  /// Returns the 32-byte digest of everything given so far.
  public consuming func finalize() -> [UInt8] {
    guard let context = self.context.take() else { preconditionFailure("finalized twice") }
    return [UInt8](unsafeUninitializedCapacity: 32) { buffer, count in
      let done = sfm_digest_final(context, buffer.baseAddress!)
      precondition(done == 1, "SHA-256 failed")
      count = 32
    }
  }
}

/// Returns the SHA-256 of a byte string.
public func sha256(_ bytes: [UInt8]) -> [UInt8] {
  var hasher = SHA256Hasher()
  hasher.update(bytes)
  return hasher.finalize()
}

/// Returns the HMAC-SHA256 (RFC 2104) of the concatenated parts, 32 bytes.
public func hmacSHA256(key: [UInt8], parts: [[UInt8]]) -> [UInt8] {
  guard let context = key.withUnsafeBytes({ sfm_hmac_new($0.baseAddress, $0.count) }) else {
    fatalError("OpenSSL has no HMAC-SHA256")
  }
  for part in parts {
    let done = part.withUnsafeBytes { sfm_hmac_update(context, $0.baseAddress, $0.count) }
    precondition(done == 1, "HMAC update failed")
  }
  return [UInt8](unsafeUninitializedCapacity: 32) { buffer, count in
    let done = sfm_hmac_final(context, buffer.baseAddress!)
    precondition(done == 1, "HMAC failed")
    count = 32
  }
}

/// HKDF with SHA-256 (RFC 5869).
public enum HKDF {
  /// Performs the step HKDF-Extract, and returns the 32-byte pseudorandom key.
  public static func extract(salt: [UInt8], inputKeyMaterial: [UInt8]) -> [UInt8] {
    hmacSHA256(key: salt, parts: [inputKeyMaterial])
  }

  /// Performs the step HKDF-Expand, and returns `byteCount` bytes of key material: at most 255
  /// blocks of 32 bytes.
  public static func expand(
    pseudorandomKey: [UInt8], info: [UInt8], byteCount: Int
  ) -> [UInt8] {
    precondition(byteCount <= 255 * 32, "HKDF gives at most 8160 bytes, asked for \(byteCount)")
    return [UInt8](unsafeUninitializedCapacity: byteCount) { output, count in
      let done = sfm_hkdf_expand(
        pseudorandomKey, pseudorandomKey.count, info, info.count, output.baseAddress, byteCount)
      precondition(done == 1, "HKDF failed for \(byteCount) bytes")
      count = byteCount
    }
  }

  /// Derives `byteCount` bytes of key material, at most 8,160, by HKDF-Extract and HKDF-Expand.
  /// `info` names the purpose of the key, and is passed to HKDF-Expand in UTF-8.
  public static func derive(
    salt: [UInt8], inputKeyMaterial: [UInt8], info: String, byteCount: Int
  ) -> [UInt8] {
    expand(
      pseudorandomKey: extract(salt: salt, inputKeyMaterial: inputKeyMaterial),
      info: Array(info.utf8), byteCount: byteCount)
  }
}

/// An incremental SHA-256 that is shared by reference.
package final class RunningDigest {
  private var hasher: SHA256Hasher? = SHA256Hasher()

  package init() {}

  package func update(_ bytes: [UInt8]) { hasher?.update(bytes) }

  /// Returns the 32-byte digest of everything given so far. A second call traps.
  package func finish() -> [UInt8] {
    switch hasher.take() {
    case .some(let hasher): return hasher.finalize()
    case .none: preconditionFailure("finish() was called twice")
    }
  }
}
