import Base
import Messages

/// The bytes of one file of an audit journal (docs/formats/audit.md).
public struct AuditSegment: Sendable {
  /// The size limit of a segment file. No daemon writes a larger one.
  public static let maximumBytes = 16 << 20
  static let maximumRecordBytes = 256 << 10
  /// The size of the reserve is a multiple of this, so zeros at its end are no torn entry.
  static let reserveStep = 1 << 20
  private static let headerBytes = 16
  private static let hashBytes = 32

  /// An entry with a correct hash.
  struct Record {
    let range: Range<Int>
    let previousHash: ArraySlice<UInt8>
    let tip: ChainTip
    let body: ArraySlice<UInt8>

    var entry: AuditEntry? { body.withUnsafeBytes { try? AuditEntry(decoding: $0) } }

    func follows(_ earlier: ChainTip) -> Bool {
      tip.sequence == earlier.sequence &+ 1 && previousHash == earlier.hash[...]
    }
  }

  enum Piece {
    case record(Record)
    case damage(offset: Int)
    /// An incomplete record at the end, as a crash leaves it.
    case tornTail(offset: Int)
  }

  public let number: UInt64
  let bytes: [UInt8]

  public init(number: UInt64, bytes: [UInt8]) {
    self.number = number
    self.bytes = bytes
  }

  static func name(_ number: UInt64) -> String {
    String(repeating: "0", count: max(0, 10 - "\(number)".count)) + "\(number).audit"
  }

  /// Encodes the entry that follows `tip`, and advances `tip`.
  static func encode(_ entry: AuditEntry, after tip: inout ChainTip) -> [UInt8] {
    var entry = entry
    entry.sequence = tip.sequence &+ 1
    let body = entry.encoded()
    let size = headerBytes + 2 * hashBytes + body.count
    precondition(size <= maximumRecordBytes, "\(size) bytes, at most \(maximumRecordBytes)")
    var record: [UInt8] = []
    record.reserveCapacity(size)
    record.append(bigEndian: UInt32(size))
    record.append(bigEndian: entry.sequence)
    record.append(bigEndian: Checksum.crc32c(record))
    record += tip.hash
    record += body
    tip = ChainTip(sequence: entry.sequence, hash: sha256(record))
    record += tip.hash
    return record
  }

  /// Splits the bytes. After damage it continues with the next valid header.
  func pieces() -> [Piece] {
    var pieces: [Piece] = []
    var offset = 0
    // After a power failure, blocks that were not written read as zeros.
    let zeros = bytes.reversed().prefix { $0 == 0 }.count
    let written = bytes.count - (zeros >= Self.headerBytes ? zeros : 0)
    while offset < bytes.count {
      let size = recordSize(at: offset)
      if let size, let record = record(offset..<offset + size) {
        pieces.append(.record(record))
        offset += size
      } else if offset >= written, bytes.count.isMultiple(of: Self.reserveStep) {
        break
      } else if offset + (size ?? Self.headerBytes) > written {
        return pieces + [.tornTail(offset: offset)]
      } else {
        pieces.append(.damage(offset: offset))
        offset += size ?? 1
        while offset < bytes.count, recordSize(at: offset) == nil { offset += 1 }
      }
    }
    return pieces
  }

  func records() -> [Record] {
    pieces().compactMap { if case .record(let record) = $0 { record } else { nil } }
  }

  /// The record at the very start, or nil if there is none.
  var firstRecord: Record? { recordSize(at: 0).flatMap { record(0..<$0) } }

  /// Identifies the bytes from `offset` on, so that a later entry can vouch for them.
  func describeTail(at offset: Int) -> String {
    "\(Self.name(number)) from offset \(offset), SHA-256 \(sha256(Array(bytes[offset...])).hex)"
  }

  private func recordSize(at offset: Int) -> Int? {
    guard let size = UInt32(bigEndian: bytes, at: offset).map(Int.init),
      (Self.headerBytes + 2 * Self.hashBytes...Self.maximumRecordBytes).contains(size),
      let checksum = UInt32(bigEndian: bytes, at: offset + 12),
      checksum == bytes[offset..<offset + 12].withUnsafeBytes({ Checksum.crc32c($0) })
    else { return nil }
    return size
  }

  private func record(_ range: Range<Int>) -> Record? {
    guard range.upperBound <= bytes.count,
      let sequence = UInt64(bigEndian: bytes, at: range.lowerBound + 4)
    else { return nil }
    let hashed = bytes[range].dropLast(Self.hashBytes)
    let hash = sha256(Array(hashed))
    guard hash[...] == bytes[range].suffix(Self.hashBytes) else { return nil }
    let rest = hashed.dropFirst(Self.headerBytes)
    return Record(
      range: range, previousHash: rest.prefix(Self.hashBytes),
      tip: ChainTip(sequence: sequence, hash: hash), body: rest.dropFirst(Self.hashBytes))
  }
}

/// The sequence number and the hash of the last entry of an audit journal's hash chain. The hash
/// covers all earlier entries.
public struct ChainTip: Sendable, Hashable {
  public let sequence: UInt64
  public let hash: [UInt8]

  static let empty = ChainTip(sequence: 0, hash: [UInt8](repeating: 0, count: 32))

  public init(sequence: UInt64, hash: [UInt8]) {
    self.sequence = sequence
    self.hash = hash
  }

  /// Creates the tip at the end of a piece on the slaves.
  public init(_ end: AuditEnd) { self.init(sequence: end.sequence, hash: end.hash) }
}
