import Base
import CZstd

/// Compresses and encrypts a file in stripes, each of which can be opened alone
/// (docs/formats/stripes.md).
///
/// The encrypted file is a table of the stripes' lengths, followed by the stripes.
public struct StripeCipher: Sendable {
  /// The number of plain bytes in each stripe but the last.
  public static let stripeBytes = 512 << 10
  /// The size of the largest file that can be encrypted: 1 TiB. Its table of stripe lengths has 8
  /// MiB.
  public static let maximumFileBytes: UInt64 = 1 << 40

  private static let magic = Array("STR1".utf8)

  public let fileBytes: Int
  private let key: SecretBytes

  /// Creates the cipher for one file of a known size.
  ///
  /// - Parameters:
  ///   - key: the file's own data key.
  ///   - fileBytes: at most ``maximumFileBytes``.
  public init(key: SecretBytes, fileBytes: Int) {
    precondition((0...Int(Self.maximumFileBytes)).contains(fileBytes), "\(fileBytes) bytes")
    self.key = key
    self.fileBytes = fileBytes
  }

  /// The numbers of the file's stripes. An empty file has one stripe.
  public var stripes: Range<Int> {
    0..<max(1, (fileBytes + Self.stripeBytes - 1) / Self.stripeBytes)
  }
  public var tableBytes: Int { Self.magic.count + 4 * stripes.count }
  /// The length of the encrypted file if nothing can be compressed.
  public var maximumSealedBytes: Int { tableBytes + fileBytes + stripes.count * Self.overheadBytes }

  /// The most that a container adds to its bytes of the file.
  private static let overheadBytes = QMS1.containerBytes(plaintextBytes: 1) + Packing.headerBytes

  /// Returns the range of the plain file that a stripe contains.
  public func fileRange(of stripe: Int) -> Range<Int> {
    stripe * Self.stripeBytes..<min(fileBytes, (stripe + 1) * Self.stripeBytes)
  }

  public func seal(
    _ bytes: ArraySlice<UInt8>, stripe: Int, digest: [UInt8]? = nil, entropy: any Entropy
  ) -> [UInt8] {
    precondition(bytes.count == fileRange(of: stripe).count, "\(bytes.count) bytes in \(stripe)")
    return seal(packed: Packing.pack(bytes), stripe: stripe, digest: digest, entropy: entropy)
  }

  func seal(packed: [UInt8], stripe: Int, digest: [UInt8]? = nil, entropy: any Entropy) -> [UInt8] {
    QMS1.encrypt(
      plaintext: packed, key: key(of: stripe), width: 0, height: 0, channels: 0, bitsPerSample: 0,
      digest: digest, entropy: entropy, cores: 1)
  }

  /// Decrypts and decompresses one stripe, and returns its bytes of the file.
  public func open(_ sealed: [UInt8], stripe: Int) throws(ImageCipherError) -> [UInt8] {
    let packed = try QMS1.decrypt(sealed, key: key(of: stripe), cores: 1)
    guard let bytes = Packing.unpack(packed, count: fileRange(of: stripe).count) else {
      throw .wrongStripe(stripe)
    }
    return bytes
  }

  /// Returns the table with which an encrypted file begins, for the lengths of its sealed stripes.
  public func table(of lengths: [Int]) -> [UInt8] {
    lengths.reduce(into: Self.magic) { $0.append(bigEndian: UInt32($1)) }
  }

  /// Parses the table of stripe lengths with which an encrypted file begins. Returns the offset of
  /// each stripe in the encrypted file, followed by the offset of the file's end. Throws if the
  /// table does not fit `sealedBytes`, the length of the whole encrypted file, or the plain file's
  /// size.
  public func offsets(table: [UInt8], sealedBytes: Int) throws(ImageCipherError) -> [Int] {
    guard table.count >= tableBytes, table.starts(with: Self.magic) else { throw .wrongTable }
    var offsets = [tableBytes]
    for stripe in stripes {
      let length = Int(UInt32(bigEndian: table, at: Self.magic.count + 4 * stripe) ?? 0)
      guard (1...fileRange(of: stripe).count + Self.overheadBytes).contains(length) else {
        throw .wrongTable
      }
      offsets.append(offsets[stripe] + length)
    }
    guard offsets.last == sealedBytes else { throw .wrongTable }
    return offsets
  }

  /// Compresses and encrypts a whole file, stripe by stripe.
  ///
  /// - Parameter digest: the SHA-256 of the file, which goes into the nonce of each stripe. If it
  ///   is nil, each stripe is hashed for its nonce, which takes longer.
  public func seal(_ file: [UInt8], digest: [UInt8]? = nil, entropy: any Entropy) -> [UInt8] {
    let sealed = stripes.map {
      seal(file[fileRange(of: $0)], stripe: $0, digest: digest, entropy: entropy)
    }
    var image = table(of: sealed.map(\.count))
    image.reserveCapacity(sealed.reduce(image.count) { $0 + $1.count })
    for stripe in sealed { image += stripe }
    return image
  }

  /// Decrypts a whole file.
  public func open(_ image: [UInt8]) throws(ImageCipherError) -> [UInt8] {
    let offsets = try offsets(table: image, sealedBytes: image.count)
    var file: [UInt8] = []
    for stripe in stripes {
      let bytes = try open(Array(image[offsets[stripe]..<offsets[stripe + 1]]), stripe: stripe)
      if stripes.count == 1 { return bytes }
      file.reserveCapacity(fileBytes)
      file += bytes
    }
    return file
  }

  /// Derives the key of a stripe, which binds the stripe to its file, its number and the file's
  /// size.
  private func key(of stripe: Int) -> SecretBytes {
    var info = Array("SFMedIR/stripe".utf8)
    info.append(bigEndian: UInt64(stripe))
    info.append(bigEndian: UInt64(fileBytes))
    var derived = key.withBytes {
      HKDF.expand(pseudorandomKey: $0, info: info, byteCount: QMS1.keyBytes)
    }
    defer { zero(&derived) }
    return SecretBytes(derived)
  }
}

/// How the bytes of a stripe are compressed.
package enum Packing: UInt8 {
  case none, zstd, zstdPlanes

  /// The size of the header: the method and a length.
  static let headerBytes = 5

  /// Compresses the bytes of a stripe with zstd, and pads the result to hide its exact length.
  /// Keeps the bytes uncompressed if that would save nothing. The result begins with a header of 5
  /// bytes: the method and the length without padding.
  package static func pack(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
    var packed = [UInt8](repeating: 0, count: headerBytes + bytes.count)
    var method = Packing.none
    var length = 0
    bytes.withUnsafeBufferPointer { bytes in
      guard let start = bytes.baseAddress, !bytes.isEmpty else { return }
      let planes = sfm_has_planes(start, bytes.count)
      method = planes == 0 ? .zstd : .zstdPlanes
      length = packed.withUnsafeMutableBufferPointer {
        sfm_compress(start, bytes.count, planes, $0.baseAddress! + headerBytes, bytes.count)
      }
    }
    let end = padded(headerBytes + length)
    if length == 0 || end >= packed.count {
      method = .none
      length = bytes.count
      packed.replaceSubrange(headerBytes..., with: bytes)
    } else {
      packed.replaceSubrange(
        (headerBytes + length)..., with: repeatElement(0, count: end - headerBytes - length))
    }
    var header = [method.rawValue]
    header.append(bigEndian: UInt32(length))
    packed.replaceSubrange(..<headerBytes, with: header)
    return packed
  }

  /// Decompresses the bytes of a stripe. Returns nil unless the result has exactly `count` bytes.
  package static func unpack(_ packed: [UInt8], count: Int) -> [UInt8]? {
    guard let length = UInt32(bigEndian: packed, at: 1).map(Int.init),
      let method = Packing(rawValue: packed[0]), length <= packed.count - headerBytes
    else { return nil }
    let content = packed[headerBytes...].prefix(length)
    if method == .none { return length == count ? Array(content) : nil }
    guard length > 0, count > 0 else { return nil }
    let bytes = [UInt8](unsafeUninitializedCapacity: count) { target, filled in
      let isExact = content.withUnsafeBufferPointer {
        sfm_expand($0.baseAddress!, length, method == .zstd ? 0 : 1, target.baseAddress!, count)
      }
      filled = isExact == 1 ? count : 0
    }
    return bytes.isEmpty ? nil : bytes
  }

  /// Padmé: rounds up to a number with about log2(log2(length)) significant bits.
  ///
  /// Source: K. Nikitin et al., Reducing metadata leakage from encrypted files and communication
  /// with PURBs, PETS 2019.
  static func padded(_ length: Int) -> Int {
    func log2(_ value: Int) -> Int { Int.bitWidth - 1 - value.leadingZeroBitCount }
    let mask = 1 << max(0, log2(length) - log2(log2(length)) - 1) - 1
    return (length + mask) & ~mask
  }
}
