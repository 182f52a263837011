import Base
import Glibc

/// The cipher for the contents of files. It scrambles the bytes with keyed chaotic maps, modelled
/// on the cipher QMedShield, and then encrypts them with AES-256-GCM (docs/formats/qms1.md).
///
/// Confidentiality and integrity rest on AES-256-GCM with a separate key for each file. The
/// scrambling is reversible and has an independent key, so it can neither help nor hurt.
public enum QMS1 {
  public static let keyBytes = 32
  public static let macBytes = AES256GCM.macBytes
  /// The size of the largest text that ``QMS1`` can encrypt at once, a multiple of 64 bytes.
  /// AES-GCM seals at most 2^36 - 32 bytes under one nonce (NIST SP 800-38D).
  public static let maximumPlaintextBytes = (1 << 36) - blockBytes
  static let blockBytes = 64
  static let randomBytes = 32

  /// The number of the machine's processors that are online; the default number of threads for
  /// encrypting or decrypting one file.
  public static var availableCores: Int { max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN)))) }

  /// Returns the size of the encrypted form (the container: header, padded cipher text and MAC) of
  /// a file of this length.
  public static func containerBytes(plaintextBytes: Int) -> Int {
    let blocks = (plaintextBytes + blockBytes - 1) / blockBytes
    return Header.byteCount + blocks * blockBytes + macBytes
  }

  /// Encrypts a file, and returns the container: header, cipher text and MAC.
  ///
  /// The nonce is a keyed hash of 32 new random bytes, the header and the file's digest. So two
  /// different files get different nonces even if the random generator fails. The picture's
  /// dimensions are only noted in the unencrypted header; pass 0 for those that are unknown.
  ///
  /// - Parameters:
  ///   - plaintext: the file, 0 to ``maximumPlaintextBytes`` bytes.
  ///   - key: a key of 32 bytes for this file only.
  ///   - width: the picture's width in pixels.
  ///   - height: the picture's height in pixels.
  ///   - channels: the number of samples for each pixel.
  ///   - bitsPerSample: 8 or 16.
  ///   - digest: the SHA-256 of the file, or nil to compute it here.
  ///   - entropy: the source of the 32 random bytes.
  ///   - cores: the most threads to use, including the calling one. Each takes 64 KiB at a time.
  public static func encrypt(
    plaintext: [UInt8], key: SecretBytes, width: UInt32, height: UInt32, channels: UInt8,
    bitsPerSample: UInt8, digest: [UInt8]? = nil, entropy: some Entropy,
    cores: Int = availableCores
  ) -> [UInt8] {
    check(key, "a data key")
    var header = Header(
      width: width, height: height, channels: channels, bitsPerSample: bitsPerSample,
      plaintextBytes: UInt64(plaintext.count))
    header.nonce = hedgedNonce(
      key: key, random: entropy.bytes(randomBytes), header: header.bytesWithoutNonce,
      digest: digest ?? sha256(plaintext))
    return seal(plaintext, under: header, key: key, cores: cores)
  }

  /// Encrypts a file with a given nonce, and returns the container: header, cipher text and MAC.
  /// Use it only for test vectors and measurements: two files with the same key and nonce lose all
  /// secrecy.
  package static func encrypt(
    plaintext: [UInt8], key: SecretBytes, width: UInt32, height: UInt32, channels: UInt8,
    bitsPerSample: UInt8, nonce: [UInt8], cores: Int = availableCores
  ) -> [UInt8] {
    check(key, "a data key")
    precondition(
      nonce.count == Header.nonceBytes, "a nonce has 24 bytes, not \(nonce.count)")
    var header = Header(
      width: width, height: height, channels: channels, bitsPerSample: bitsPerSample,
      plaintextBytes: UInt64(plaintext.count))
    header.nonce = nonce
    return seal(plaintext, under: header, key: key, cores: cores)
  }

  /// Verifies and decrypts a QMS1 container, and returns the file.
  ///
  /// - Throws: what is wrong with the container, or ``ImageCipherError/sealBroken`` if it was
  ///   altered or the key is wrong. No part of the file is returned then.
  public static func decrypt(
    _ container: [UInt8], key: SecretBytes, cores: Int = availableCores
  ) throws(ImageCipherError) -> [UInt8] {
    check(key, "a data key")
    let header = try Header(of: container)
    let keys = ImageKeys(dataKey: key, nonce: header.nonce)
    let mac = Array(container.suffix(macBytes))
    var sealFits = true
    // The buffer holds the padded payload, which begins with the file.
    let plaintext = [UInt8](unsafeUninitializedCapacity: header.paddedBytes) { buffer, count in
      let payload = UnsafeMutableRawBufferPointer(
        rebasing: UnsafeMutableRawBufferPointer(buffer)[..<header.paddedBytes])
      container.withUnsafeBytes { sealed in
        payload.copyMemory(
          from: UnsafeRawBufferPointer(
            rebasing: sealed[Header.byteCount..<Header.byteCount + header.paddedBytes]))
        do throws(AuthenticationFailure) {
          try keys.withSealingKey { key, nonce throws(AuthenticationFailure) in
            try AES256GCM.open(
              inPlace: payload, mac: mac, key: key, nonce: nonce,
              authenticating: UnsafeRawBufferPointer(rebasing: sealed[..<Header.byteCount]))
          }
        } catch {
          sealFits = false
        }
      }
      guard sealFits else {
        count = 0
        return
      }
      ChaosLayer(key: keys.chaosKey).apply(.decrypting, to: payload, cores: cores)
      count = Int(header.plaintextBytes)
    }
    guard sealFits else { throw .sealBroken }
    return plaintext
  }

  /// Builds the container in one buffer: header, chaos layer, then AES-256-GCM.
  private static func seal(
    _ plaintext: [UInt8], under header: Header, key: SecretBytes, cores: Int
  ) -> [UInt8] {
    precondition(
      plaintext.count <= maximumPlaintextBytes,
      "\(plaintext.count) bytes are more than the \(maximumPlaintextBytes) that one seal covers")
    let keys = ImageKeys(dataKey: key, nonce: header.nonce)
    let padded = header.paddedBytes
    let total = Header.byteCount + padded + macBytes
    return [UInt8](unsafeUninitializedCapacity: total) { buffer, count in
      let container = UnsafeMutableRawBufferPointer(buffer)
      let payload = UnsafeMutableRawBufferPointer(
        rebasing: container[Header.byteCount..<Header.byteCount + padded])
      container.copyBytes(from: header.bytes)
      payload.copyBytes(from: plaintext)
      UnsafeMutableRawBufferPointer(rebasing: payload[plaintext.count...])
        .initializeMemory(as: UInt8.self, repeating: 0)
      ChaosLayer(key: keys.chaosKey).apply(.encrypting, to: payload, cores: cores)
      let mac = keys.withSealingKey { key, nonce in
        AES256GCM.seal(
          inPlace: payload, key: key, nonce: nonce,
          authenticating: UnsafeRawBufferPointer(rebasing: container[..<Header.byteCount]))
      }
      UnsafeMutableRawBufferPointer(rebasing: container[(Header.byteCount + padded)...])
        .copyBytes(from: mac)
      count = total
    }
  }
}

/// Traps unless the key has 32 bytes, as all keys do.
func check(_ key: SecretBytes, _ name: String) {
  precondition(
    key.count == QMS1.keyBytes, "\(name) has \(QMS1.keyBytes) bytes, not \(key.count)")
}
