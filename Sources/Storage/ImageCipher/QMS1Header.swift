import Base

extension QMS1 {
  /// The unencrypted start of a container, which holds bytes that the cipher ``QMS1`` has encrypted
  /// (docs/formats/qms1.md). It has their length, and their dimensions if they are a picture.
  ///
  /// The values are not verified before ``QMS1/decrypt(_:key:cores:)`` has checked the MAC, which
  /// covers the header too. Nothing is computed from the dimensions.
  public struct Header: Equatable, Sendable {
    public static let byteCount = 48
    public static let version: UInt8 = 1
    /// The byte of flags in every ``QMS1`` header. Bit 0 says that the text was scrambled by the
    /// cipher's chaotic layer before AES-256-GCM encrypted it.
    public static let flags: UInt8 = 1
    static let magic = [UInt8]("QMS1".utf8)
    static let nonceOffset = 24
    static let nonceBytes = 24

    /// The width of the picture in pixels; 0 if unknown.
    public let width: UInt32
    /// The height of the picture in pixels; 0 if unknown.
    public let height: UInt32
    /// The number of samples for each pixel; 0 if unknown.
    public let channels: UInt8
    /// The number of bits of each sample of the picture: 8 or 16; 0 if unknown.
    public let bitsPerSample: UInt8
    /// The length of the file before encryption.
    public let plaintextBytes: UInt64
    /// The 24 bytes from which, together with the caller's key, the keys for this encrypted text
    /// are derived. They differ for every encryption.
    public internal(set) var nonce: [UInt8] = []

    /// The length of the payload, which is padded with zeros to whole blocks.
    var paddedBytes: Int {
      let count = Int(plaintextBytes)
      return count + (blockBytes - count % blockBytes) % blockBytes
    }

    /// The first 24 bytes. The nonce is not included, because it is computed from them.
    var bytesWithoutNonce: [UInt8] {
      var bytes = Header.magic
      bytes.reserveCapacity(Header.byteCount)
      bytes += [Header.version, Header.flags, channels, bitsPerSample]
      bytes.append(bigEndian: width)
      bytes.append(bigEndian: height)
      bytes.append(bigEndian: plaintextBytes)
      return bytes
    }

    var bytes: [UInt8] { bytesWithoutNonce + nonce }
  }
}

extension QMS1.Header {
  /// Reads the header from a whole ``QMS1`` container (header, cipher text and MAC), and checks
  /// that the length in the header fits the container's size. So a false header cannot cause a
  /// large allocation.
  public init(of container: [UInt8]) throws(ImageCipherError) {
    let magic = Self.magic
    guard container.starts(with: magic.prefix(container.count)) else { throw .notAContainer }
    guard container.count > magic.count else {
      throw .truncated(containerBytes: container.count)
    }
    guard container[4] == Self.version else { throw .unknownVersion(container[4]) }
    guard container.count >= Self.byteCount + QMS1.macBytes,
      let width = UInt32(bigEndian: container, at: 8),
      let height = UInt32(bigEndian: container, at: 12),
      let plaintextBytes = UInt64(bigEndian: container, at: 16)
    else { throw .truncated(containerBytes: container.count) }
    guard container[5] == Self.flags else { throw .unknownFlags(container[5]) }
    self.width = width
    self.height = height
    channels = container[6]
    bitsPerSample = container[7]
    self.plaintextBytes = plaintextBytes
    nonce = Array(container[Self.nonceOffset..<Self.byteCount])
    guard plaintextBytes <= UInt64(QMS1.maximumPlaintextBytes),
      container.count == Self.byteCount + paddedBytes + QMS1.macBytes
    else {
      throw .lengthMismatch(
        declaredPlaintextBytes: plaintextBytes, containerBytes: container.count)
    }
  }
}
