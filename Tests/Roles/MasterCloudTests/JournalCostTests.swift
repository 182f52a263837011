import Base
import Enrollment
import Keys
import Messages
import SQLite
import TestScheduling
import TestSupport
import Testing

@testable import MasterState

/// What an erasure, a part of a check and a restore with a gap do with a journal of format 2.
@Suite(.calls, .teardown) struct JournalCostTests {
  private let sample: SampleState
  private let directory: TemporaryDirectory
  private let objects = (1...120).map { SampleObject(seed: $0, bytes: 10) }

  init() async throws {
    sample = try await SampleState()
    directory = try TemporaryDirectory("journal")
    try await sample.apply(.raiseLevel(RaiseLevel(level: 2))).check()
    for object in objects { try await sample.store(object) }
  }

  /// Nothing is sent, so the outbox has all blocks in use.
  private func blocks() async throws -> [BlockTable.Unsent] {
    try await sample.state.read { try $0.blockTable.unsent(limit: .max, bytes: .max) }
  }

  private func checkpoint(onlyOutdated: Bool) async throws {
    repeat {
      try await sample.apply(.continueCheckpoint(.init(onlyOutdated: onlyOutdated))).check()
    } while try await sample.state.read({ try $0.checkpoints.areDue(at: .earliest) })
  }

  private func build<Value: Sendable>(
    _ part: ArchivePart? = nil, without isLost: @escaping @Sendable (Fact) -> Bool = { _ in false },
    _ read: @escaping @Sendable (StateBuilder, StagedFacts) throws -> Value
  ) async throws -> Value {
    let blocks = try await blocks()
    let path = directory.path(SystemEntropy().bytes(4).hex)
    return try await blocking {
      let staged = try StagedFacts(path: path + ".facts", part: part)
      for unsent in blocks {
        var block = try JournalBlock(decoding: unsent.text)
        block.facts.removeAll(where: isLost)
        try staged.add(block, from: SealedBlock(name: unsent.name, bytes: unsent.text))
      }
      try staged.finish()
      let builder = try StateBuilder(path: path)
      while try builder.step(from: staged) {}
      return try read(builder, staged)
    }
  }

  private static func records(in state: some StateTable) throws -> [ObjectRecord] {
    try state.objectTable.entries(after: nil, limit: 1000).compactMap {
      try state.reader(for: .owner(site: "main")).record($0.id)
    }
  }

  @Test(arguments: [true, false])
  func anErasureCopiesOnlyTheBlocksThatHadItsFacts(isMerged: Bool) async throws {
    if isMerged { try await checkpoint(onlyOutdated: false) }
    let erased = objects[5]
    try await sample.commit(erased.labels(ofFile: 0))
    let before = try await blocks()
    try await sample.apply(.erase(erased.id)).check()
    try await checkpoint(onlyOutdated: true)
    let after = try await blocks()
    let facts = after.filter { new in !before.contains { $0.name == new.name } }.map(\.text.count)
    #expect(before.count > 3 && facts.reduce(0, +) < BlockWriter.smallPartBytes + 8000)
    #expect(Set(before.map(\.name)).subtracting(after.map(\.name)).count <= 3)
    for trace in [erased.record.files[0].salt, erased.record.sealedSummary, sha256(erased.fileID)] {
      #expect(before.contains { $0.text.contains(trace) })
      #expect(!after.contains { $0.text.contains(trace) })
    }
    let expected = try await sample.state.read { try Self.records(in: $0) }
    #expect(try await build { builder, _ in try Self.records(in: builder) } == expected)
    try await checkpoint(onlyOutdated: false)
    #expect(try await blocks().count < 10)
  }

  @Test func tenPartsHaveEachObjectOnceAndBuildLittleElse() async throws {
    for object in objects[..<10] {
      try await sample.commit(
        object.labels(ofFile: 0), object.objection, SealedRow(.labels, object.patient),
        SealedRow(.labels, object.study))
      try await sample.store(object.sibling(UInt64(bigEndian: object.id, at: 0) ?? 0))
    }
    let list = SealedRow(.list, SystemEntropy().bytes(16))
    try await sample.commit(list)
    var records: [ObjectRecord] = []
    var facts = 0
    var lists = 0
    for number in 1...10 {
      let (found, built, hasList) = try await build(ArchivePart("\(number)/10")) { builder, _ in
        try (
          Self.records(in: builder), builder.builtFacts(),
          builder.rowTable(of: "main").present(list.name) != nil
        )
      }
      records += found
      facts += built
      lists += hasList ? 1 : 0
    }
    let (whole, all) = try await build { builder, _ in
      try (Self.records(in: builder), builder.builtFacts())
    }
    #expect(records.sorted { $0.objectID.lexicographicallyPrecedes($1.objectID) } == whole)
    #expect(whole.count == 130 && lists == 1 && facts < all * 3 / 2)
  }

  @Test(arguments: [10, 12, 16])
  func objectsWithTheMarkOfTheirFormFillAllPartsEqually(count: Int) throws {
    let entropy = SeededEntropy(seed: 1)
    let ids = (0..<count * 200).map { _ in ObjectID(marking: entropy.bytes(16)).withFormMark }
    #expect(ids.allSatisfy { $0.hasFormMark })
    for number in 1...count {
      let part = try #require(ArchivePart("\(number)/\(count)"))
      let covered = ids.count { part.covers($0.bytes) }
      #expect((130...270).contains(covered))
    }
  }

  @Test func theFactsThatAGapLeavesNameTheirSeries() async throws {
    try await sample.commit(SealedRow(.labels, objects[4].series))
    let lost: [(FactKind, [UInt8])] = [
      (.object, objects[0].id), (.sharing, objects[1].id), (.row, objects[2].id),
      (.row, objects[3].study), (.object, objects[4].id), (.row, objects[4].id),
    ]
    let series = objects[4].series
    let found = try await build(
      without: { fact in
        lost.contains { $0.0 == fact.key?.kind && $0.1 == fact.key?.id }
          || fact.key?.rowKind == .series && fact.key?.id == series
      }, { try $0.brokenSeries($1) })
    let lacksObject = objects[..<6].map { object in
      found.first { $0.series.bytes == object.series }?.lacksObject
    }
    #expect(lacksObject == [true, true, false, false, true, nil] && found.count == 5)
  }
}
