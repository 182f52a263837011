import Base
import Messages
import RPC

/// The name of a block or a root of the journal (docs/formats/journal.md#names).
public struct BlockName: Hashable, Sendable {
  public static let byteCount = 32
  public static let digestBytes = 16
  /// The size of the key under which a slave stores a block: its name, then the digest of its
  /// sealed bytes.
  public static let keyBytes = byteCount + digestBytes
  /// The most blocks in one call to a slave.
  public static let maximumCount = 1000
  /// The most bytes of blocks in one call to a slave.
  public static let maximumBytes = 32 << 20
  /// The exclusive upper bound of a journal block's sequence number. It is so far below 2^63 that
  /// adding to a valid number does not overflow, even in a signed integer.
  public static let sequenceLimit: UInt64 = 1 << 62

  public let isRoot: Bool
  /// A number that tells apart the histories of a journal. In the name of a journal block, it
  /// begins at 0, and rises each time the masters are restored from the slaves. If ``isRoot`` is
  /// true, it is instead a digest that changes when a key is destroyed or the recovery key is
  /// replaced.
  public let generation: UInt32
  public let sequence: UInt64
  /// The digest of the named content: of the plain text for a block of the journal, and of the list
  /// of keys for a root (the key store on each slave).
  public let digest: [UInt8]

  public init(isRoot: Bool = false, generation: UInt32, sequence: UInt64, digest: [UInt8]) {
    self.isRoot = isRoot
    self.generation = generation
    self.sequence = sequence
    self.digest = digest
  }

  /// Parses the name of a journal block or root. `bytes` is the name alone, or the key under which
  /// a slave stores the block, which begins with the name. Returns nil if the bytes are malformed.
  public init?(_ bytes: [UInt8]) {
    guard bytes.count == Self.byteCount || bytes.count == Self.keyBytes,
      let kind = UInt32(bigEndian: bytes, at: 0), kind <= 1,
      let generation = UInt32(bigEndian: bytes, at: 4),
      let sequence = UInt64(bigEndian: bytes, at: 8), sequence < Self.sequenceLimit
    else { return nil }
    self.init(
      isRoot: kind == 0, generation: generation, sequence: sequence,
      digest: Array(bytes[16..<Self.byteCount]))
  }

  public var bytes: [UInt8] {
    var bytes: [UInt8] = [0, 0, 0, isRoot ? 0 : 1]
    bytes.append(bigEndian: generation)
    bytes.append(bigEndian: sequence)
    return bytes + digest
  }

  public static func digest(of bytes: [UInt8]) -> [UInt8] {
    Array(sha256(bytes).prefix(digestBytes))
  }
}

/// An encrypted block or root of the journal with its name, as slaves receive it.
public struct SealedBlock: Sendable {
  public let name: BlockName
  public let bytes: [UInt8]
  /// The key under which slaves store the block: its name, then the digest of its bytes. Slaves
  /// compute the key themselves, so a caller cannot store other bytes under it.
  public let key: [UInt8]

  public init(name: BlockName, bytes: [UInt8]) {
    self.name = name
    self.bytes = bytes
    key = name.bytes + BlockName.digest(of: bytes)
  }
}

extension SealedBlock {
  /// Receives a block from a slave: its header, then its bytes.
  package init<Request>(from call: ClientCall<Request, BlockHeader>) async throws(RPCError) {
    guard let header = try await call.receiveMessage(), let name = BlockName(header.name) else {
      throw RPCError(.dataLoss, "the reply names no block")
    }
    let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: BlockName.maximumBytes)
    _ = try await call.receiveMessage()
    self.init(name: name, bytes: bytes)
  }
}
