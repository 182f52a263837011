import Base

/// The format of a file in the cache: a random nonce, followed by blocks of 64 KiB that are sealed
/// with AES-256-GCM one by one. So a range costs only the blocks that it touches.
///
/// A block's nonce is that of the file with the block's number added by XOR. Its MAC also covers
/// the file's name and length, so a moved, exchanged or missing block fails authentication.
struct SealedBlocks {
  let key: SecretBytes
  let name: String

  private static let textBytes = 64 << 10
  private static let blockBytes = textBytes + AES256GCM.macBytes
  /// The number of blocks in one read or write. They fit into the processor's cache.
  private static let blocksAtOnce = 4

  /// Returns the size of the file for a text of this length. An empty text has one block.
  static func sizeBytes(for count: Int) -> Int {
    AES256GCM.nonceBytes + count + blocks(of: count).count * AES256GCM.macBytes
  }

  private static func blocks(of count: Int) -> Range<Int> {
    0..<max(1, (count + textBytes - 1) / textBytes)
  }

  private static func offset(of block: Int) -> Int { AES256GCM.nonceBytes + block * blockBytes }

  private static func nonce(_ first: [UInt8], of block: Int) -> [UInt8] {
    var nonce = first
    for at in 0..<4 { nonce[nonce.count - 1 - at] ^= UInt8(truncatingIfNeeded: block >> (8 * at)) }
    return nonce
  }

  private func additional(for count: Int) -> [UInt8] { Array("\(name) \(count)".utf8) }

  func write(_ text: [UInt8], to file: any DiskFile) throws {
    let first = Runtime.entropy.bytes(AES256GCM.nonceBytes)
    let additional = additional(for: text.count)
    let blocks = Self.blocks(of: text.count)
    var piece = first
    piece.reserveCapacity(min(Self.sizeBytes(for: text.count), Self.offset(of: Self.blocksAtOnce)))
    var written = 0
    for block in blocks {
      let start = piece.count
      piece += text.dropFirst(block * Self.textBytes).prefix(Self.textBytes)
      let mac = piece.withUnsafeMutableBytes { piece in
        key.withBytes { key in
          additional.withUnsafeBytes {
            AES256GCM.seal(
              inPlace: .init(rebasing: piece[start...]), key: key,
              nonce: Self.nonce(first, of: block), authenticating: $0)
          }
        }
      }
      piece += mac
      guard block == blocks.last || (block + 1).isMultiple(of: Self.blocksAtOnce) else { continue }
      try file.write(piece, at: UInt64(written))
      written += piece.count
      piece.removeAll(keepingCapacity: true)
    }
  }

  /// Returns the part of the text that lies in `range`, or all of it. Throws if the file is damaged
  /// or was sealed under another key or name.
  func read(_ range: Range<Int>? = nil, from file: any DiskFile) throws -> [UInt8] {
    let size = Int(try file.sizeBytes())
    let first = try file.read(at: 0, count: AES256GCM.nonceBytes)
    let all = (size - first.count + Self.blockBytes - 1) / Self.blockBytes
    let count = size - first.count - all * AES256GCM.macBytes
    guard count >= 0, Self.sizeBytes(for: count) == size else { throw AuthenticationFailure() }
    let wanted = range?.clamped(to: 0..<count) ?? 0..<count
    let start = min(wanted.lowerBound / Self.textBytes, all - 1)
    let end = max(start + 1, Self.blocks(of: wanted.upperBound).upperBound)
    let covered = start * Self.textBytes..<min(count, end * Self.textBytes)
    let opener = AES256GCMOpener(key: key)
    let additional = additional(for: count)
    let text = try [UInt8](unsafeUninitializedCapacity: max(1, covered.count)) { text, filled in
      for block in stride(from: start, to: end, by: Self.blocksAtOnce) {
        let some = block..<min(end, block + Self.blocksAtOnce)
        let length = min(size, Self.offset(of: some.upperBound)) - Self.offset(of: block)
        let sealed = try file.read(at: UInt64(Self.offset(of: block)), count: length)
        guard sealed.count == length else { throw AuthenticationFailure() }
        for number in some {
          let part = sealed.dropFirst((number - block) * Self.blockBytes).prefix(Self.blockBytes)
          let room = UnsafeMutableRawBufferPointer(text)[((number - start) * Self.textBytes)...]
          try part.withUnsafeBytes { part in
            try Self.nonce(first, of: number).withUnsafeBytes { nonce in
              try additional.withUnsafeBytes {
                try opener.open(part, nonce: nonce, authenticating: $0, into: .init(rebasing: room))
              }
            }
          }
        }
      }
      filled = covered.count
    }
    if wanted == covered { return text }
    return Array(text.dropFirst(wanted.lowerBound - covered.lowerBound).prefix(wanted.count))
  }
}
