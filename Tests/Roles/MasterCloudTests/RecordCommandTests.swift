import Base
import Keys
import Messages
import RPC
import TestSupport
import Testing

@testable import MasterState

/// What follows from the log commands that change objects and rows.
@Suite(.calls) struct RecordCommandTests {
  private static let keys = [KeyName.index, .threshold, .image(CollectionName(site: "main"))]

  private let sample: SampleState
  private let object = SampleObject(1, in: "research")
  private var state: ClusterState { sample.state }

  init() async throws { sample = try await SampleState() }

  @Test func withheldPatientsAndErasedFilesAreExcludedFromTraining() async throws {
    let other = SampleObject(2)
    try await sample.store(object, other)
    let names = [object.consent, object.instance, object.fileID, other.instance, other.fileID]
    func ask(at site: String = "main") async throws -> CheckExcludedReply {
      try await state.read {
        let table = $0.exclusionTable
        return try CheckExcludedReply(
          excluded: names.map { try table.isExcluded($0, at: site) },
          version: table.version(at: site))
      }
    }
    let first = try await ask()
    #expect(!first.excluded.contains(true))
    try await sample.commit(object.objection)
    let second = try await ask()
    #expect(second.excluded == [true, true, true, false, false] && second.version != first.version)
    try await sample.apply(.erase(other.id))
    let third = try await ask()
    #expect(!third.excluded.contains(false) && third.version != second.version)
    #expect(try await ask(at: "north") == first)
  }

  @Test(arguments: 0...3) func anUploadInFlightFailsIfItsKeyClosesOrItsPatientIsWithheld(cause: Int)
    async throws
  {
    let upload = object.upload([ShadowPlacement(index: 1, slave: "scs-1", name: object.id)])
    try await sample.apply(upload[0])
    try await cause < 3 ? sample.close(Self.keys[cause]) : sample.commit(object.objection)
    #expect(try await sample.apply(upload[1]).reason == (cause < 3 ? .keyClosed : .patientWithheld))
    #expect(try await state.counts() == StateCounts(pendingDeletions: 1))
  }

  @Test func aRowChangesAllObjectsBelowItAndAReaderAdvancesOnlyAfterAllOfThem() async throws {
    for seed: UInt64 in 2..<602 { try await sample.store(object.sibling(seed)) }
    try await sample.store(SampleObject(999))
    var reader = ChangeReader()
    try await reader.read(state)
    let position = reader.position
    try await sample.commit(SealedRow(.labels, object.patient))
    try await sample.commit(SampleObject(999).objection)
    let first = try await state.changes(after: position, mayBeBehind: false).page
    #expect(first.objectIDs.count == 600 && !first.isLast)
    #expect(try await state.changes(at: first.next).objectIDs == [SampleObject(999).objectID])
    try await reader.read(state, messages: 5)
    #expect(reader.position == position)
  }

  @Test func anExpiryThatCommitsAfterARestorationErasesNothing() async throws {
    try await sample.store(object)
    try await sample.commit(object.removal)
    try await sample.commit(object.removal.next { $0.removed = [] })
    try await sample.expire(object)
    #expect(try await state.counts().files == 1)
  }

  @Test func aBackdatedRemovalDoesNotExpireEarly() async throws {
    try await sample.store(object)
    for time: UInt64 in [4999, 1] { try await sample.run(until: time) }
    try await sample.commit(object.removal, at: 1)
    try await sample.expire(object, until: 4999)
    try await sample.forget(until: 4999)
    #expect(try await state.counts().removedFiles == 1)
    #expect(try await sample.versions(of: object.removal) == [1, 2])
  }

  /// Compares all counters and the search index with the records.
  private func checkCounts() async throws {
    let records = try await sample.records()
    var keys = try await sample.rows().flatMap { $0.keys(at: "main") }
    keys += records.flatMap(\.pictures.indexKeys)
    let ids = records.compactMap { ObjectID($0.objectID) }
    keys += try await state.sharings(of: ids).map {
      KeyID(sealing: $0.encryptedThreshold)
    }
    let needed = try await state.read { try $0.keyTable.needed() }.filter { $0.site == "main" }
    #expect(needed.count == Set(keys).count)
    for usage in needed { #expect(Int(usage.records) == keys.count { $0 == usage.key?.id }) }
    // One element for each visible file.
    let visible = records.flatMap { record in record.files.filter(\.isVisible).map { _ in record } }
    let shared = visible.count { record in
      record.rows[..<2].allSatisfy { $0.stated.collection == "research" }
        && !record.rows.contains(where: \.stated.withheld)
    }
    let collections = try await state.read { try $0.objectTable.fileCounts() }
    #expect(collections[CollectionName(site: "main", name: "research"), default: 0] == shared)
    let counts = try await state.counts()
    let parents = (0..<3).map { level in
      UInt64(Set(visible.map { $0.rows[level].stated.parent }).count)
    }
    #expect([counts.series, counts.studies, counts.patients] == parents)
    #expect(counts.files == visible.count)
    #expect(counts.removedFiles == records.flatMap(\.files).count { !$0.isVisible && !$0.isGone })
    let own = visible.map(\.coding).filter { $0 != Coding() }
    let codings = try await state.read { try $0.objectTable.codings(of: "main") }
    #expect(codings.count == Set(own.map { $0.encoded() }).count)
    for entry in codings { #expect(Int(entry.files) == own.count { $0 == entry.coding }) }
    let codes = [MaskedCode(test: 0), MaskedCode(test: 0, keyVersion: 2)]
    let found = try await state.search(codes, count: 1000).map(\.id.bytes)
    #expect(found == records.filter(\.files[0].isVisible).map(\.objectID))
  }

  private func applyRandomCommand(_ entropy: SeededEntropy) async throws {
    func pick<Value>(_ values: [Value]) -> Value {
      values[Int(entropy.uniform(below: UInt64(values.count)))]
    }
    var object = SampleObject(entropy.uniform(below: 8), files: 2, in: pick(["", "research"]))
    let other = SampleObject(entropy.uniform(below: 3))
    object.commit.commitID = entropy.bytes(16)
    switch entropy.uniform(below: 12) {
    case 0: _ = try await sample.outcome(of: object, overridesErasure: true)
    case 1:
      _ = try await sample.outcome(
        of: object.copy(100 + entropy.uniform(below: 9)), overridesErasure: true)
    case 2: try await sample.apply(.erase(object.id))
    case 3: try await sample.expire(object)
    case 4: try await sample.forget(until: .max)
    case 5:
      let recoded = object.recoding(MaskedCode(test: 0, keyVersion: pick([1, 2])))
      try await sample.apply(.setCodes(SetCodes(site: "main", objects: [recoded])))
    case 6:
      try await sample.apply(
        .resealThreshold(
          ResealThreshold(
            objectID: object.id, epoch: 1, encryptedThreshold: [0, 0, 0, pick([1, 2])])))
    case 7: _ = try await sample.refusal(of: pick([object.objection, object.labels(ofFile: 1)]))
    default:
      let old = pick(try await sample.rows() + [object.objection])
      var row = old.next {
        if old.kind == .object { $0.removed = pick([[], [0], [1], [0, 1]]) }
        if old.kind == .series {
          $0 = RowFacts(parent: other.study, collection: pick(["", "research"]))
        }
        if old.kind == .study { $0 = other.commit.rows[2].stated }
        if old.kind == .consent { $0.withheld.toggle() }
      }
      row.sealed[4] = pick([1, 2])
      _ = try await sample.refusal(of: row)
    }
  }

  @Test func countsStayExactAndClosedKeysOnlyLoseRecordsUnderRandomCommands() async throws {
    let entropy = SeededEntropy.announced()
    var before: [UInt64] = []
    for step in 0..<500 {
      if step == 350 { for key in Self.keys { try await sample.close(key) } }
      try await applyRandomCommand(entropy)
      try await checkCounts()
      let usage = try await state.read {
        try $0.keyTable.usage(of: Self.keys.map { KnownKey(KeyID($0, 1)) }).map(\.records)
      }
      #expect(zip(usage, before).allSatisfy { $0 <= $1 })
      before = usage
    }
    #expect(before.count == 3)
  }

  /// Such a command stays in the log, so an error would stop every master at every start.
  @Test func commandsWithExtremeValuesDoNotStopAMaster() async throws {
    let late = object.sibling(2).upload()
    let commands: [LogCommand.Command] =
      late + [
        .commitRows(CommitRows(site: "main", commit: RowCommit([object.removal]))),
        .setCodes(SetCodes(site: "main", objects: [object.recoding(MaskedCode(test: 1))])),
        .resealThreshold(ResealThreshold(objectID: object.id, epoch: 1)),
        .forgetHistory(ForgetHistory()), .keepAudit(KeepAudit()), .erase(object.id),
      ]
    let order = ErasureOrder(number: 77, site: "main", wholeSite: true)
    let past = (object.upload() + [late[0]]).map { LogCommand(command: $0) }
    var seen: Set<[UInt8]> = []
    for command in commands {
      for variant in LogCommand(command: command).extremes(depth: 5, keepsCase: true) {
        // The others are refused before they reach a table.
        guard RecordRules.isPlausible(variant) else { continue }
        // A narrow field cuts many extreme numbers to one value.
        guard seen.insert(variant.encoded()).inserted else { continue }
        let fresh = try await SampleState()
        _ = try await fresh.state.apply(past + [variant], first: 1)

        try await fresh.apply(.eraseFiles(EraseFiles(order: order)))
        #expect(try await fresh.state.sites().first { $0.site == "main" }?.files == 0)
      }
    }
  }
}
