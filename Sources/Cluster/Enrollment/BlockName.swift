import Base
import Messages
import RPC

/// The name of a block or a root of the journal (docs/formats/journal.md#names).
public struct BlockName: Hashable, Sendable {
  public static let byteCount = 32
  public static let digestBytes = 16
  /// A key is a name and the checksum of the sealed bytes.
  public static let keyBytes = byteCount + digestBytes
  /// The limits of one call to a slave.
  public static let maximumCount = 1000
  public static let maximumBytes = 32 << 20
  /// Leaves room to count on, also in a signed integer.
  public static let sequenceLimit: UInt64 = 1 << 62

  public let isRoot: Bool
  /// For a root: changes when a key is retired, or the recovery key replaced.
  public let generation: UInt32
  public let sequence: UInt64
  /// The digest of a block's plain text, or of the list of a root's keys.
  public let digest: [UInt8]

  public init(isRoot: Bool = false, generation: UInt32, sequence: UInt64, digest: [UInt8]) {
    self.isRoot = isRoot
    self.generation = generation
    self.sequence = sequence
    self.digest = digest
  }

  /// Reads a name or a key.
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

/// A block or a root as slaves get it.
public struct SealedBlock: Sendable {
  public let name: BlockName
  public let bytes: [UInt8]
  /// Slaves compute the key themselves, so a caller cannot store other bytes under it.
  public let key: [UInt8]

  public init(name: BlockName, bytes: [UInt8]) {
    self.name = name
    self.bytes = bytes
    key = name.bytes + BlockName.digest(of: bytes)
  }
}

extension SealedBlock {
  package init<Request>(from call: ClientCall<Request, BlockHeader>) async throws(RPCError) {
    guard let header = try await call.receiveMessage(), let name = BlockName(header.name) else {
      throw RPCError(.dataLoss, "the reply names no block")
    }
    let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: BlockName.maximumBytes)
    _ = try await call.receiveMessage()
    self.init(name: name, bytes: bytes)
  }
}
