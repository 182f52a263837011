import COpenSSL

/// The error of a decryption whose MAC does not match: the data was altered, or the key is wrong.
public struct AuthenticationFailure: Error, Equatable, Sendable, CustomStringConvertible {
  public init() {}
  public var description: String {
    "authentication failed: the data was altered, or the key is wrong"
  }
}

/// AES-256-GCM (NIST SP 800-38D) with 32-byte keys, 12-byte nonces and 16-byte MACs.
///
/// The caller must use each pair of key and nonce only once. The MAC also covers the bytes that are
/// passed as `authenticating`, which are not encrypted.
public enum AES256GCM {
  public static let keyBytes = 32
  public static let nonceBytes = 12
  public static let macBytes = 16

  /// Encrypts `buffer` in place and returns the MAC.
  public static func seal(
    inPlace buffer: UnsafeMutableRawBufferPointer, key: [UInt8], nonce: [UInt8],
    authenticating additional: UnsafeRawBufferPointer
  ) -> [UInt8] {
    check(key, nonce)
    return [UInt8](unsafeUninitializedCapacity: macBytes) { mac, count in
      let done = sfm_aes256gcm_seal(
        key, nonce, additional.baseAddress, additional.count, buffer.baseAddress, buffer.count,
        buffer.baseAddress, mac.baseAddress!)
      precondition(done == 1, "AES-256-GCM failed to seal \(buffer.count) bytes")
      count = macBytes
    }
  }

  /// Decrypts `buffer` in place and verifies the MAC. If the MAC does not match, zeroes the buffer,
  /// so that no part of the text can be used, and throws.
  public static func open(
    inPlace buffer: UnsafeMutableRawBufferPointer, mac: [UInt8], key: [UInt8], nonce: [UInt8],
    authenticating additional: UnsafeRawBufferPointer
  ) throws(AuthenticationFailure) {
    check(key, nonce)
    precondition(mac.count == macBytes, "a MAC has 16 bytes, not \(mac.count)")
    let done = sfm_aes256gcm_open(
      key, nonce, additional.baseAddress, additional.count, buffer.baseAddress, buffer.count,
      buffer.baseAddress, mac)
    if done != 1 { throw AuthenticationFailure() }
  }

  /// Encrypts `text`, and returns the cipher text followed by the 16-byte MAC.
  public static func seal(
    _ text: [UInt8], key: [UInt8], nonce: [UInt8], authenticating additional: [UInt8]
  ) -> [UInt8] {
    var sealed = text
    let mac = sealed.withUnsafeMutableBytes { buffer in
      additional.withUnsafeBytes {
        seal(inPlace: buffer, key: key, nonce: nonce, authenticating: $0)
      }
    }
    return sealed + mac
  }

  /// Decrypts the result of ``seal(_:key:nonce:authenticating:)``. Throws if the MAC does not
  /// match, or if the input is shorter than a MAC.
  public static func open(
    _ sealed: [UInt8], key: [UInt8], nonce: [UInt8], authenticating additional: [UInt8]
  ) throws(AuthenticationFailure) -> [UInt8] {
    guard sealed.count >= macBytes else { throw AuthenticationFailure() }
    var text = Array(sealed.dropLast(macBytes))
    let mac = Array(sealed.suffix(macBytes))
    let outcome = text.withUnsafeMutableBytes { buffer in
      additional.withUnsafeBytes { aad in
        Result { () throws(AuthenticationFailure) in
          try open(inPlace: buffer, mac: mac, key: key, nonce: nonce, authenticating: aad)
        }
      }
    }
    try outcome.get()
    return text
  }

  private static func check(_ key: [UInt8], _ nonce: [UInt8]) {
    precondition(key.count == keyBytes, "an AES-256 key has 32 bytes, not \(key.count)")
    precondition(nonce.count == nonceBytes, "a GCM nonce has 12 bytes, not \(nonce.count)")
  }
}

/// Decrypts many small AES-256-GCM messages under one key, which it prepares only once. Only one
/// thread at a time may use it.
public final class AES256GCMOpener {
  private let context: OpaquePointer

  public init(key: SecretBytes) {
    precondition(key.count == AES256GCM.keyBytes, "an AES-256 key has 32 bytes, not \(key.count)")
    guard let context = key.withBytes({ sfm_gcm_new($0) }) else {
      preconditionFailure("AES-256-GCM could not prepare a key")
    }
    self.context = context
  }

  deinit { sfm_gcm_free(context) }

  /// Decrypts one message into `text`. Throws if the MAC does not match.
  ///
  /// - Parameters:
  ///   - sealed: the cipher text followed by the MAC.
  ///   - text: room for the cipher text without its MAC. Zeroed if the MAC does not match.
  public func open(
    _ sealed: UnsafeRawBufferPointer, nonce: UnsafeRawBufferPointer,
    authenticating additional: UnsafeRawBufferPointer, into text: UnsafeMutableRawBufferPointer
  ) throws(AuthenticationFailure) {
    let count = sealed.count - AES256GCM.macBytes
    precondition(
      count >= 0 && text.count >= count && nonce.count == AES256GCM.nonceBytes,
      "\(sealed.count) sealed bytes, nonce of \(nonce.count), room for \(text.count)")
    guard let start = sealed.baseAddress, let nonce = nonce.baseAddress else {
      throw AuthenticationFailure()
    }
    let done = sfm_gcm_open(
      context, nonce.assumingMemoryBound(to: UInt8.self), additional.baseAddress, additional.count,
      start, count, text.baseAddress, (start + count).assumingMemoryBound(to: UInt8.self))
    if done != 1 { throw AuthenticationFailure() }
  }
}

/// An incremental GMAC (NIST SP 800-38D): the MAC of AES-256-GCM over data that is not encrypted.
///
/// The caller must use each pair of key and nonce for one message only. Only one thread at a time
/// may use an instance.
public final class GMAC {
  private var context: OpaquePointer?

  public init(key: [UInt8], nonce: [UInt8]) {
    precondition(
      key.count == AES256GCM.keyBytes && nonce.count == AES256GCM.nonceBytes,
      "key \(key.count), nonce \(nonce.count)")
    guard let context = sfm_gmac_new(key, nonce) else {
      preconditionFailure("AES-256-GCM could not prepare a key")
    }
    self.context = context
  }

  deinit { sfm_gmac_free(context) }

  public func update(_ bytes: UnsafeRawBufferPointer) {
    guard let context else { preconditionFailure("update after finalize") }
    let done = sfm_gmac_update(context, bytes.baseAddress, bytes.count)
    precondition(done == 1, "GMAC update failed")
  }

  /// Returns the 16-byte MAC of everything given so far.
  public func finalize() -> [UInt8] {
    guard let context = self.context.take() else { preconditionFailure("finalized twice") }
    return [UInt8](unsafeUninitializedCapacity: AES256GCM.macBytes) { mac, count in
      let done = sfm_gmac_final(context, mac.baseAddress!)
      precondition(done == 1, "GMAC failed")
      count = AES256GCM.macBytes
    }
  }
}

/// AES-256 in counter mode (NIST SP 800-38A). Encryption and decryption are the same operation.
public enum AES256CTR {
  /// Encrypts or decrypts `buffer` in place: XORs it with the key stream that begins at the 16-byte
  /// block `counter`.
  public static func apply(
    inPlace buffer: UnsafeMutableRawBufferPointer, key: [UInt8], counter: [UInt8]
  ) {
    apply(UnsafeRawBufferPointer(buffer), into: buffer, key: key, counter: counter)
  }

  /// Encrypts or decrypts `input` into `output`, with the key stream that begins at the 16-byte
  /// block `counter`. The output must be at least as long as the input, and may be the same buffer.
  public static func apply(
    _ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer, key: [UInt8],
    counter: [UInt8]
  ) {
    precondition(
      key.count == 32 && counter.count == 16, "key \(key.count), counter \(counter.count)")
    precondition(output.count >= input.count, "\(input.count) bytes into \(output.count)")
    let done = sfm_aes256ctr(key, counter, input.baseAddress, input.count, output.baseAddress)
    precondition(done == 1, "AES-256-CTR failed on \(input.count) bytes")
  }
}

/// Compares secrets in a time that depends only on their length.
public func constantTimeEqual(_ left: [UInt8], _ right: [UInt8]) -> Bool {
  left.count == right.count && sfm_equal(left, right, left.count) == 1
}

/// Overwrites a secret with zeros. Call it before the array goes out of scope.
///
/// If the array shares its storage, Swift copies it first and the original remains. So keep secrets
/// in ``SecretBytes``, which lends them for the length of a closure.
public func zero(_ bytes: inout [UInt8]) {
  bytes.withUnsafeMutableBytes { sfm_zero($0.baseAddress, $0.count) }
}
