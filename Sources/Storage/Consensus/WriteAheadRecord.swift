import Base
import Raft

/// One change of a node's durable state (`docs/formats/raft-log.md`). A record in the store
/// contains several changes in order.
struct WriteAheadRecord: Equatable {
  /// The owner of the write-ahead log. Repeated in every record that allows earlier ones to be
  /// dropped.
  struct Identity: Equatable {
    var cluster: String
    var node: NodeID
  }

  enum Base: Equatable {
    /// Drops all entries and starts the log after this base.
    case reset(LogBase)
    /// Drops the entries up to this base.
    case compacted(LogBase)

    var base: LogBase {
      switch self {
      case .reset(let base), .compacted(let base): base
      }
    }
  }

  var identity: Identity?
  var hardState: HardState?
  var base: Base?
  /// The index of the first entry. Entries at or after it are replaced. 0 if the log does not
  /// change.
  var first: Index = 0
  var entries: [Entry] = []
  /// For each voter, the highest committed index that it acknowledged.
  var acknowledged: [NodeID: Index]?

  static let version: UInt8 = 1
}

/// The error for a voter's write-ahead log that is damaged. The node must not start, because it
/// cannot know which votes it has cast and which log entries it has confirmed.
public struct WriteAheadDamage: Error, Equatable, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}

extension WriteAheadRecord {
  private enum Part {
    static let identity: UInt8 = 1
    static let hardState: UInt8 = 2
    static let reset: UInt8 = 4
    static let compacted: UInt8 = 8
    static let entries: UInt8 = 16
    static let acknowledged: UInt8 = 32
    static let all: UInt8 = 63
  }

  /// Encodes several changes as the payload of one record, each after its length.
  static func encode(_ records: [WriteAheadRecord]) -> [UInt8] {
    var bytes: [UInt8] = []
    for record in records {
      let encoded = record.encoded()
      bytes.append(bigEndian: UInt32(encoded.count))
      bytes += encoded
    }
    return bytes
  }

  static func decode(_ bytes: [UInt8]) throws(WriteAheadDamage) -> [WriteAheadRecord] {
    var reader = ByteReader<WriteAheadDamage>(bytes)
    var records: [WriteAheadRecord] = []
    while reader.remaining > 0 {
      let length = Int(try reader.integer(UInt32.self))
      records.append(try WriteAheadRecord(decoding: try reader.bytes(length)))
    }
    return records
  }

  func encoded() -> [UInt8] {
    var bytes: [UInt8] = [Self.version, 0]
    if let identity {
      bytes[1] |= Part.identity
      bytes.append(short: identity.cluster)
      bytes.append(short: identity.node.name)
    }
    if let hardState {
      bytes[1] |= Part.hardState
      bytes.append(bigEndian: hardState.term)
      bytes.append(short: hardState.vote?.name ?? "")
    }
    if let base {
      if case .reset = base { bytes[1] |= Part.reset } else { bytes[1] |= Part.compacted }
      bytes.append(bigEndian: base.base.position.term)
      bytes.append(bigEndian: base.base.position.index)
      MembershipCodec.append(base.base.membership, to: &bytes)
    }
    if first > 0 {
      bytes[1] |= Part.entries
      bytes.append(bigEndian: first)
      bytes.append(bigEndian: UInt32(entries.count))
      for entry in entries { EntryCodec.append(entry, to: &bytes) }
    }
    if let acknowledged {
      bytes[1] |= Part.acknowledged
      bytes.append(UInt8(clamping: acknowledged.count))
      for (node, index) in acknowledged.sorted(by: { $0.key < $1.key }).prefix(255) {
        bytes.append(short: node.name)
        bytes.append(bigEndian: index)
      }
    }
    return bytes
  }

  init(decoding bytes: [UInt8]) throws(WriteAheadDamage) {
    var reader = ByteReader<WriteAheadDamage>(bytes)
    let version = try reader.byte()
    guard version == Self.version else {
      throw WriteAheadDamage(
        "a record of version \(version); this program reads version \(Self.version);"
          + " install the version that wrote it")
    }
    let parts = try reader.byte()
    guard parts & ~Part.all == 0,
      parts & (Part.reset | Part.compacted) != Part.reset | Part.compacted
    else { throw WriteAheadDamage("a record with unknown parts") }
    if parts & Part.identity != 0 {
      identity = Identity(cluster: try reader.short(), node: NodeID(try reader.short()))
    }
    if parts & Part.hardState != 0 {
      let term = try reader.index()
      let vote = try reader.short()
      hardState = HardState(term: term, vote: vote.isEmpty ? nil : NodeID(vote))
    }
    if parts & (Part.reset | Part.compacted) != 0 {
      let term = try reader.index()
      let index = try reader.index()
      let found = LogBase(
        position: Position(term: term, index: index), membership: try MembershipCodec.read(&reader))
      base = parts & Part.reset != 0 ? .reset(found) : .compacted(found)
    }
    if parts & Part.entries != 0 {
      first = try reader.index()
      let count = try reader.integer(UInt32.self)
      guard first > 0, Int(count) <= reader.remaining else {
        throw WriteAheadDamage("\(count) entries from \(first) in \(bytes.count) bytes")
      }
      for _ in 0..<count { entries.append(try EntryCodec.read(&reader)) }
    }
    if parts & Part.acknowledged != 0 {
      var found: [NodeID: Index] = [:]
      for _ in 0..<(try reader.byte()) {
        let node = NodeID(try reader.short())
        found[node] = try reader.index()
      }
      acknowledged = found
    }
    guard reader.remaining == 0 else {
      throw WriteAheadDamage("a record with \(reader.remaining) extra bytes")
    }
  }
}

/// Encodes and decodes Raft log entries for disk and wire. Each has a term (8 bytes), a kind (1
/// byte: 0 empty, 1 command, 2 membership), the length of its content (4 bytes), and the content.
/// If the kind has the bit 0x80, a MAC follows the kind, after one byte with the MAC's length.
public enum EntryCodec {
  static func append(_ entry: Entry, to bytes: inout [UInt8]) {
    bytes.append(bigEndian: entry.term)
    let (kind, content): (UInt8, [UInt8]) =
      switch entry.payload {
      case .nothing: (0, [])
      case .command(let command): (1, command)
      case .membership(let membership): (2, MembershipCodec.encode(membership))
      }
    bytes += entry.mac.isEmpty ? [kind] : [kind | hasMAC, UInt8(entry.mac.count)] + entry.mac
    bytes.append(bigEndian: UInt32(content.count))
    bytes += content
  }

  private static let hasMAC: UInt8 = 0x80

  static func read(_ reader: inout ByteReader<WriteAheadDamage>) throws(WriteAheadDamage) -> Entry {
    let term = try reader.index()
    let kind = try reader.byte()
    let mac = kind & hasMAC == 0 ? [] : try reader.bytes(Int(try reader.byte()))
    let content = try reader.bytes(Int(try reader.integer(UInt32.self)))
    switch kind & ~hasMAC {
    case 0 where content.isEmpty && kind == 0: return Entry(term: term, payload: .nothing)
    case 1: return Entry(term: term, payload: .command(content), mac: mac)
    case 2:
      return Entry(term: term, payload: .membership(try MembershipCodec.decode(content)), mac: mac)
    default: throw WriteAheadDamage("an entry of kind \(kind) with \(content.count) bytes")
    }
  }

  public static func encode(_ entries: [Entry]) -> [UInt8] {
    var bytes: [UInt8] = []
    for entry in entries { append(entry, to: &bytes) }
    return bytes
  }

  public static func decode(_ bytes: [UInt8]) throws(WriteAheadDamage) -> [Entry] {
    var reader = ByteReader<WriteAheadDamage>(bytes)
    var entries: [Entry] = []
    while reader.remaining > 0 { entries.append(try read(&reader)) }
    return entries
  }
}

/// Encodes a Raft membership: a count (1 byte), then role (1), name and address of each voter; the
/// same for the previous voters, or a count of 0; then a count (1) and the names of replaced nodes;
/// then the log's identity (8).
public enum MembershipCodec {
  public static let maximumAddressBytes = 255

  public static func encode(_ membership: Membership) -> [UInt8] {
    var bytes: [UInt8] = []
    append(membership, to: &bytes)
    return bytes
  }

  public static func decode(_ bytes: [UInt8]) throws(WriteAheadDamage) -> Membership {
    var reader = ByteReader<WriteAheadDamage>(bytes)
    let membership = try read(&reader)
    guard reader.remaining == 0 else { throw WriteAheadDamage("a membership with extra bytes") }
    return membership
  }

  static func append(_ membership: Membership, to bytes: inout [UInt8]) {
    for set in [membership.voters, membership.previous ?? []] {
      bytes.append(UInt8(set.count))
      for voter in set {
        bytes.append(voter.role.rawValue)
        bytes.append(short: voter.id.name)
        bytes.append(short: voter.address)
      }
    }
    bytes.append(UInt8(membership.removed.count))
    for node in membership.removed { bytes.append(short: node.name) }
    bytes.append(bigEndian: membership.logIdentity)
  }

  static func read(_ reader: inout ByteReader<WriteAheadDamage>) throws(WriteAheadDamage)
    -> Membership
  {
    var sets: [[Voter]] = []
    for _ in 0..<2 {
      var set: [Voter] = []
      for _ in 0..<(try reader.byte()) {
        guard let role = Voter.Role(rawValue: try reader.byte()) else {
          throw WriteAheadDamage("a voter with an unknown role")
        }
        let voter = Voter(
          id: NodeID(try reader.short()), role: role, address: try reader.short())
        guard !set.contains(where: { $0.id == voter.id }) else {
          throw WriteAheadDamage("\(voter.id) is a duplicate voter")
        }
        set.append(voter)
      }
      sets.append(set)
    }
    var removed: [NodeID] = []
    for _ in 0..<(try reader.byte()) { removed.append(NodeID(try reader.short())) }
    return Membership(
      sets[0], previous: sets[1].isEmpty ? nil : sets[1], removed: removed,
      logIdentity: try reader.integer(UInt64.self))
  }
}

extension WriteAheadDamage: MalformedBytesError {
  public init(malformed text: String) { self.init(text) }
}

extension ByteReader<WriteAheadDamage> {
  /// Reads a term or an index. The limit prevents overflows of sums.
  mutating func index() throws(WriteAheadDamage) -> Index {
    let index = try integer(UInt64.self)
    guard index < 1 << 62 else { throw WriteAheadDamage("term or index \(index)") }
    return index
  }
}
