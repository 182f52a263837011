import Base
import Enrollment
import Foundation
import Keys
import Messages
import SegmentStore
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// A newer version or a thief continues a copy of the golden archive
/// (docs/formats/README.md#later-formats).
@Suite(.calls) struct LaterFormatTests {
  private static let golden =
    URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent().path + "/Golden/format-1"
  private static let sheet = golden + "/sheet.txt"
  private static let fileCount = 18.0
  /// The time at which the added blocks and roots arrive, in milliseconds since 1970.
  private static let arrival: UInt64 = 4_000_000_000_000

  private let folder: TemporaryDirectory
  private let slaves: [String]
  private let keyStore: KeyStoreContents
  private let end: BlockName

  init() throws {
    let folder = try TemporaryDirectory("later")
    try FileManager.default.copyItem(atPath: Self.golden + "/slaves", toPath: folder.path("slaves"))
    let slaves = (1...4).map { folder.path("slaves/scs-\($0)") }
    let stored = try slaves.flatMap { try Self.blocks(in: $0 + "/journal") }
      .sorted { $0.name.sequence < $1.name.sequence }
    let root = try #require(stored.last { $0.name.isRoot })
    let last = try #require(stored.last { !$0.name.isRoot })
    let text = try contents(of: Self.sheet)
    let key = try RecoveryKey(sheets: [(name: "sheet", text: text)])
    let opened = try #require(KeyStoreContents(root: root, key: key))
    self.folder = folder
    self.slaves = slaves
    keyStore = opened
    end = last.name
  }

  @Test func anEndOfALaterFormatIsRefusedButAnEarlierTimeIsRestored() async throws {
    try await add(block(JournalBlock(format: 99), after: end))
    try await expectRefusal()
    try await expectAllFiles(["--before", "\(Self.arrival)"], "later blocks have format 99")
  }

  @Test func aRootOfALaterFormatIsRefusedButAnEarlierTimeIsRestored() async throws {
    var later = keyStore
    later.state.format = 99
    later.advanceRoot(at: .earliest)
    try await add(later.root())
    try await expectRefusal()
    try await expectAllFiles(["--before", "\(Self.arrival)"], "later roots have format 99")
  }

  @Test func aLaterFormatBeforeTheEndIsReported() async throws {
    let later = try block(JournalBlock(format: 99), after: end)
    try await add(later)
    try await add(block(JournalBlock(), after: later.name))
    try await expectAllFiles([], "blocks of the journal have format 99")
  }

  @Test func factsOfUnknownKindsAreReported() async throws {
    let row = SealedRow(kind: RowKind(rawValue: 99), id: Array(0..<16), version: 1)
    let key = FactKey(kind: .row, scope: "main", rowKind: row.kind, id: row.id, number: 1)
    let facts = [
      Fact(), Fact(key: FactKey(kind: FactKind(rawValue: 99))),
      Fact(key: key, value: .row(RowFact(row: row))),
    ]
    try await add(block(JournalBlock(facts: facts), after: end))
    try await expectAllFiles([], "left out: 3 facts")
  }

  @Test func slavesThatJoinedLaterDoNotDateTheirCopies() async throws {
    let blocks = try Self.blocks(in: slaves[0] + "/journal")
    let later = (5...9).map { folder.path("scs-\($0)") }
    for slave in later {
      try Runtime.disk.createDirectories(slave)
      try await add(blocks, to: slave)
    }
    let restore = ["restore", "--files", folder.path("out"), "--before", "\(Self.arrival)"]
    let outcome = try await run(restore + later)
    #expect(outcome.status == 0, outcome.comment)
    #expect(outcome.summary["files"]?.number == Self.fileCount)
  }

  private func expectRefusal() async throws {
    for command in [["check"], ["restore", "--files", folder.path("refused")]] {
      let outcome = try await run(command)
      #expect(outcome.status == 65 && outcome.errors.contains("newer version"), outcome.comment)
    }
    #expect(!Runtime.disk.exists(folder.path("refused/main")))
  }

  /// Expects that a restore writes all files, and reports exactly one problem.
  private func expectAllFiles(_ options: [String], _ problem: String) async throws {
    let outcome = try await run(["restore", "--files", folder.path("out")] + options)
    let problems = outcome.problems.compactMap { $0["problem"]?.text }
    #expect(problems.map { $0.hasPrefix(problem) } == [true], outcome.comment)
    #expect(outcome.status == 1, outcome.comment)
    #expect(outcome.summary["files"]?.number == Self.fileCount)
  }

  private func run(_ command: [String]) async throws -> TestCluster.Outcome {
    let arguments = command + slaves + ["--key", Self.sheet, "--json"]
    return TestCluster.Outcome(
      try await runProgram(
        TestCluster.program("sfmedir"), arguments,
        environment: ["XDG_CACHE_HOME": folder.path("cache")]))
  }

  /// Returns the blocks and roots in a slave's store of the journal.
  private static func blocks(in path: String) throws -> [SealedBlock] {
    let store = try #require(try StoreCopy(.folder(path), counting: Locked(0)))
    var blocks: [SealedBlock] = []
    for file in store.files {
      let bytes = try contents(of: "\(path)/\(file.name)")
      for record in try store.records(of: file) {
        guard let name = BlockName(record.key), let payload = record.payload else { continue }
        // A date precedes the sealed bytes.
        let sealed = bytes[Int(payload.lowerBound)..<Int(payload.upperBound)].dropFirst(8)
        blocks.append(SealedBlock(name: name, bytes: Array(sealed)))
      }
    }
    return blocks
  }

  /// Seals a block as the successor of `previous`.
  private func block(_ content: JournalBlock, after previous: BlockName) throws -> SealedBlock {
    var content = content
    content.previous = previous.bytes
    content.copies = 2
    let text = content.encoded()
    let name = BlockName(
      generation: previous.generation, sequence: previous.sequence + 1,
      digest: BlockName.digest(of: text))
    let key = try #require(keyStore.secrets[KeyID(.threshold, 2)])
    return BlockCipher.seal(text, as: name, key: key, version: 2)
  }

  /// Stores a block or a root on all slaves.
  private func add(_ block: SealedBlock) async throws {
    for slave in slaves { try await add([block], to: slave) }
  }

  private func add(_ blocks: [SealedBlock], to slave: String) async throws {
    var date: [UInt8] = []
    date.append(bigEndian: Self.arrival)
    let store = try await blocking {
      try SegmentStore.open(directory: slave + "/journal", disk: Runtime.disk).0
    }
    _ = try await store.append(blocks.map { ($0.key, date + $0.bytes) })
    await store.close()
  }
}
