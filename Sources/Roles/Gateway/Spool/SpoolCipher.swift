import Base

/// The encryption of one file of the spool, in chunks that can be read alone
/// (docs/formats/spool.md).
struct SpoolCipher: Sendable {
  static let chunkBytes = 64 << 10
  static let sealedChunkBytes = chunkBytes + AES256GCM.macBytes
  static let headerBytes = magic.count + SpoolKeys.idBytes + saltBytes
  private static let magic = Array("SFSP".utf8) + [1]
  private static let saltBytes = 16

  let header: [UInt8]
  /// The key of this file alone, so that the numbers of its chunks can be the nonces.
  private let key: [UInt8]

  /// Creates the cipher of a new file.
  init(_ key: SpoolKeys.Key) {
    self.init(header: Self.magic + key.id + Runtime.entropy.bytes(Self.saltBytes), key.secret)
  }

  init(header: [UInt8], _ secret: SecretBytes) {
    self.header = header
    key = secret.withBytes {
      HKDF.derive(salt: header, inputKeyMaterial: $0, info: "SFMedIR/spool/1 file", byteCount: 32)
    }
  }

  /// Returns the id of the key that a header names, or nil if the header is damaged.
  static func keyID(in header: [UInt8]) -> [UInt8]? {
    guard header.count == headerBytes, header.starts(with: magic) else { return nil }
    return Array(header[magic.count...].prefix(SpoolKeys.idBytes))
  }

  /// Returns the size of a file's content, or nil if the file lacks its last chunk.
  static func contentBytes(ofFileWith sizeBytes: UInt64) -> UInt64? {
    guard sizeBytes >= headerBytes else { return nil }
    let (chunks, rest) = (sizeBytes - UInt64(headerBytes)).quotientAndRemainder(
      dividingBy: UInt64(sealedChunkBytes))
    guard rest >= AES256GCM.macBytes else { return nil }
    return chunks * UInt64(chunkBytes) + rest - UInt64(AES256GCM.macBytes)
  }

  static func offset(ofChunk number: UInt64) -> UInt64 {
    UInt64(headerBytes) + number * UInt64(sealedChunkBytes)
  }

  /// Encrypts the next bytes of a file. Returns what must be written, and the bytes that fill no
  /// chunk yet. Only the last chunk of a file is short, and it may be empty.
  ///
  /// - Parameters:
  ///   - tail: the bytes that the call before has left.
  ///   - first: the number of the first chunk. The file's header comes before chunk 0.
  ///   - room: the number of zeros that come before all.
  func seal(
    _ bytes: [UInt8], after tail: [UInt8] = [], from first: UInt64 = 0, isLast: Bool = true,
    room: Int = 0
  ) -> (sealed: [UInt8], tail: [UInt8]) {
    var output: [UInt8] = []
    let count = tail.count + bytes.count
    output.reserveCapacity(room + count + count / 2048 + 2 * SpoolRecord.pageBytes)
    output += repeatElement(0, count: room)
    if first == 0 { output += header }
    var pending = tail[...]
    var rest = bytes[...]
    for number in first..<first + UInt64(count / Self.chunkBytes + (isLast ? 1 : 0)) {
      let part = rest.prefix(Self.chunkBytes - pending.count)
      seal([exchange(&pending, with: []), part], asChunk: number, into: &output)
      rest = rest.dropFirst(part.count)
    }
    return (output, Array(pending) + rest)
  }

  private func seal(
    _ parts: [ArraySlice<UInt8>], asChunk number: UInt64, into output: inout [UInt8]
  ) {
    let start = output.count
    for part in parts { output += part }
    let mac = output.withUnsafeMutableBytes {
      AES256GCM.seal(
        inPlace: UnsafeMutableRawBufferPointer(rebasing: $0[start...]), key: key,
        nonce: Self.nonce(number), authenticating: UnsafeRawBufferPointer(start: nil, count: 0))
    }
    output += mac
  }

  /// Replaces consecutive chunks by their content.
  func open(_ bytes: inout [UInt8], from first: UInt64) throws {
    var size = 0
    try bytes.withUnsafeMutableBytes { all in
      let starts = stride(from: 0, to: all.count, by: Self.sealedChunkBytes)
      for (number, start) in zip(first..., starts) {
        let end = min(all.count, start + Self.sealedChunkBytes) - AES256GCM.macBytes
        guard end >= start else { throw AuthenticationFailure() }
        let text = UnsafeMutableRawBufferPointer(rebasing: all[start..<end])
        try AES256GCM.open(
          inPlace: text, mac: Array(all[end..<end + AES256GCM.macBytes]), key: key,
          nonce: Self.nonce(number), authenticating: UnsafeRawBufferPointer(start: nil, count: 0))
        let target = UnsafeMutableRawBufferPointer(rebasing: all[size...])
        target.copyMemory(from: UnsafeRawBufferPointer(text))
        size += text.count
      }
    }
    bytes.removeLast(bytes.count - size)
  }

  private static func nonce(_ number: UInt64) -> [UInt8] {
    var nonce: [UInt8] = [0, 0, 0, 0]
    nonce.append(bigEndian: number)
    return nonce
  }
}
