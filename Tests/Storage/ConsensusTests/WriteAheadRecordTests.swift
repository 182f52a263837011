import Base
import Raft
import TestScheduling
import Testing

@testable import Consensus

/// A record with all parts, and others with one part each.
private let membership = Membership([
  Voter(id: "a", role: .data, address: "10.0.0.1:7"), Voter(id: "w", role: .witness),
])
private let identity = WriteAheadRecord.Identity(cluster: "c", node: "a")
private let base = LogBase(position: Position(term: 3, index: 9), membership: membership)

private func record(_ change: (inout WriteAheadRecord) -> Void) -> WriteAheadRecord {
  var record = WriteAheadRecord()
  change(&record)
  return record
}

private let records: [WriteAheadRecord] = [
  WriteAheadRecord(),
  record { $0.identity = identity },
  record { $0.hardState = HardState(term: 7, vote: "w") },
  record { $0.hardState = HardState(term: 8) },
  record { $0.base = .reset(base) },
  record { $0.base = .compacted(base) },
  record { $0.first = 4 },
  record { $0.acknowledged = ["a": 12, "north/w": 0] },
  record {
    $0.identity = identity
    $0.hardState = HardState(term: 7, vote: "w")
    $0.base = .compacted(base)
    $0.first = 10
    $0.entries = [
      Entry(term: 5, payload: .nothing), Entry(term: 7, payload: .command([1, 2, 3])),
      Entry(
        term: 7,
        payload: .membership(Membership(membership.voters, previous: membership.voters))),
    ]
  },
]

/// The bytes of the write-ahead log of a voter (docs/formats/raft-log.md).
private let goldenFirst = """
  0000003c 01 07
  0163 0161
  0000000000000000 00
  0000000000000000 0000000000000000
  02 01 0161 0a31302e302e302e313a37 02 0177 00 00 00 0000000000000001
  """
private let goldenSecond = """
  00000035 01 12
  0000000000000007 0177
  000000000000000a 00000002
  0000000000000007 00 00000000
  0000000000000007 01 00000003 010203
  """

private func bytes(_ golden: String) -> [UInt8] {
  let digits = golden.filter { !$0.isWhitespace }.map { UInt8($0.hexDigitValue!) }
  return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
}

@Suite(.computes) struct WriteAheadRecordTests {
  @Test(arguments: records) func recordsSurviveEncoding(_ record: WriteAheadRecord) throws {
    #expect(try WriteAheadRecord(decoding: record.encoded()) == record)
    #expect(
      try WriteAheadRecord.decode(WriteAheadRecord.encode([record, record])) == [record, record])
  }

  @Test func goldenBytes() throws {
    let first = record {
      $0.identity = identity
      $0.hardState = HardState()
      $0.base = .reset(LogBase(membership: membership))
    }
    let second = record {
      $0.hardState = HardState(term: 7, vote: "w")
      $0.first = 10
      $0.entries = [
        Entry(term: 7, payload: .nothing), Entry(term: 7, payload: .command([1, 2, 3])),
      ]
    }
    #expect(WriteAheadRecord.encode([first]).hex == bytes(goldenFirst).hex)
    #expect(WriteAheadRecord.encode([second]).hex == bytes(goldenSecond).hex)
    #expect(
      try WriteAheadRecord.decode(bytes(goldenFirst) + bytes(goldenSecond)) == [first, second])
  }

  private func expectDamage(_ bytes: [UInt8], _ text: String) {
    let damage = #expect(throws: WriteAheadDamage.self) { try WriteAheadRecord(decoding: bytes) }
    #expect(damage?.description.contains(text) == true, "\(damage?.description ?? "nothing")")
  }

  @Test func invalidRecordsAreRefused() {
    var encoded = records.last!.encoded()
    encoded[0] = 2
    expectDamage(encoded, "version 2")
    encoded[0] = 1
    encoded[1] |= 64
    expectDamage(encoded, "unknown parts")
    expectDamage([1, 12], "unknown parts")
    expectDamage(records.last!.encoded() + [0], "1 extra bytes")
    let index: [UInt8] = [0x40, 0, 0, 0, 0, 0, 0, 0]
    expectDamage([1, 16] + index + [0, 0, 0, 0], "index 4611686018427387904")
    expectDamage([1, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], "0 entries from 0")
    expectDamage([1, 16, 0, 0, 0, 0, 0, 0, 0, 1, 255, 255, 255, 255], "4294967295 entries")
    expectDamage([1, 1, 255, 0], "255 bytes expected")
    expectDamage([1, 1, 1, 0xff, 0], "not UTF-8")
    let entry: [UInt8] = [1, 16, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1]
    expectDamage(entry + [3, 0, 0, 0, 0], "an entry of kind 3")
    expectDamage(entry + [0, 0, 0, 0, 1, 9], "an entry of kind 0 with 1 bytes")
    expectDamage(entry + [1, 255, 255, 255, 255], "4294967295 bytes expected")
    expectDamage(
      entry + [2, 0, 0, 0, 12] + [UInt8](repeating: 0, count: 12), "a membership with extra bytes")
    expectDamage(entry + [2, 0, 0, 0, 2, 1, 3], "unknown role")
    expectDamage(
      entry + [2, 0, 0, 0, 10, 2, 1, 1, 97, 0, 1, 1, 97, 0, 0], "a is a duplicate voter")
  }

  @Test(arguments: records) func truncatedRecordsAreRefused(_ record: WriteAheadRecord) {
    let encoded = record.encoded()
    for count in 0..<encoded.count {
      #expect(throws: WriteAheadDamage.self, "\(count) of \(encoded.count) bytes") {
        try WriteAheadRecord(decoding: Array(encoded.prefix(count)))
      }
    }
    let whole = WriteAheadRecord.encode([record])
    for count in 1..<whole.count {
      #expect(throws: WriteAheadDamage.self) {
        try WriteAheadRecord.decode(Array(whole.prefix(count)))
      }
    }
  }

  /// Any bytes are read or refused, alone and as part of a write-ahead log.
  @Test func randomBytesAreReadOrRefused() {
    let seed = UInt64.random(in: 0...UInt64.max)
    var random = SplitMix64(seed: seed)
    var read = 0
    for _ in 0..<20_000 {
      var replay = WriteAheadReplay(expecting: identity)
      do throws(WriteAheadDamage) {
        for sequence in 1...UInt64.random(in: 1...4, using: &random) {
          var encoded = WriteAheadRecord.encode([
            records.randomElement(using: &random)!, records.randomElement(using: &random)!,
          ])
          for _ in 0..<Int.random(in: 0...3, using: &random) { mutate(&encoded, &random) }
          try replay.add(encoded, sequence: sequence)
        }
        let stored = try replay.finish()
        read += 1
        // A node can start from the result.
        _ = Raft(
          id: "a", configuration: RaftConfiguration(), hardState: stored.hardState,
          base: stored.base, entries: stored.entries, applied: stored.base.position.index, now: 0)
      } catch {}
    }
    #expect(read > 100, "seed \(seed)")
    print("seed of the random bytes: \(seed)")
  }

  private func mutate(_ bytes: inout [UInt8], _ random: inout SplitMix64) {
    guard !bytes.isEmpty else { return }
    let place = Int.random(in: 0..<bytes.count, using: &random)
    switch Int.random(in: 0..<5, using: &random) {
    case 0: bytes[place] ^= 1 << UInt8.random(in: 0...7, using: &random)
    case 1: bytes[place] = [0, 1, 127, 128, 255].randomElement(using: &random)!
    case 2: bytes.remove(at: place)
    case 3: bytes.insert(UInt8.random(in: 0...255, using: &random), at: place)
    default: bytes.removeLast(bytes.count - place)
    }
  }
}

@Suite(.computes) struct WriteAheadReplayTests {
  private func replay(_ records: [WriteAheadRecord]) throws -> StoredLog {
    var replay = WriteAheadReplay(expecting: identity)
    for (number, record) in records.enumerated() {
      try replay.add(WriteAheadRecord.encode([record]), sequence: UInt64(number) + 1)
    }
    return try replay.finish()
  }

  private let start = record {
    $0.identity = identity
    $0.hardState = HardState(term: 9)
    $0.base = .reset(LogBase(membership: membership))
  }

  private func entries(_ terms: [Term], from first: Index) -> WriteAheadRecord {
    record {
      $0.first = first
      $0.entries = terms.map { Entry(term: $0, payload: .nothing) }
    }
  }

  @Test func laterEntriesReplaceEarlierOnes() throws {
    let stored = try replay([start, entries([1, 1, 1], from: 1), entries([2], from: 2)])
    #expect(stored.entries.map(\.term) == [1, 2])
    let cut = try replay([start, entries([1, 1, 1], from: 1), entries([], from: 2)])
    #expect(cut.entries.map(\.term) == [1])
  }

  @Test func compactionKeepsLaterEntries() throws {
    let compacted = record {
      $0.base = .compacted(
        LogBase(position: Position(term: 1, index: 2), membership: membership))
    }
    let stored = try replay([start, entries([1, 1, 2], from: 1), compacted])
    #expect(stored.base.position == Position(term: 1, index: 2))
    #expect(stored.entries.map(\.term) == [2])
  }

  @Test func contradictionsAreRefused() {
    let falling = record { $0.hardState = HardState(term: 8) }
    for (records, text) in [
      ([], "there is no node"), ([entries([1], from: 1)], "there is no node"),
      ([start, falling], "term 8 after 9"),
      ([start, entries([1], from: 3)], "entries 1 to 2 are missing"),
      ([start, entries([2, 1], from: 1)], "an entry of term 1 after one of 2"),
      ([start, entries([10], from: 1)], "an entry of term 10 after one of 0"),
      ([record { $0.identity = .init(cluster: "c", node: "b") }], "node b in cluster c, not of a"),
      ([record { $0.identity = .init(cluster: "d", node: "a") }], "node a in cluster d, not of a"),
    ] as [([WriteAheadRecord], String)] {
      let damage = #expect(throws: WriteAheadDamage.self) { try replay(records) }
      #expect(damage?.description.contains(text) == true, "\(damage?.description ?? "nothing")")
    }
  }

  @Test func missingRecordsAreFound() throws {
    var replay = WriteAheadReplay(expecting: identity)
    try replay.add(WriteAheadRecord.encode([start]), sequence: 5)
    let damage = #expect(throws: WriteAheadDamage.self) {
      try replay.add(WriteAheadRecord.encode([WriteAheadRecord()]), sequence: 8)
    }
    #expect(damage?.description == "records 6 to 7 are missing")
  }
}
