import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The log commands that change stored records.
@Suite(.calls) struct RecordCommandTests {
  private static let keys = [KeyName.index, .threshold, .image(CollectionName(owner: "mo-1"))]
  private static let withholding = SetWithheld(owner: "mo-1", patientToken: [7], withheld: true)
  private let state: ClusterState

  init() async throws {
    state = try ClusterState(path: ":memory:")
    try await state.fillIndex()
  }

  @discardableResult private func apply(_ command: LogCommand.Command?) async throws -> LogOutcome {
    try await state.apply([LogCommand(command: command)], first: state.appliedIndex() + 1)[0]
  }

  private static func record(_ seed: UInt64) -> ObjectRecord {
    var record = TestImage(seed).record
    (record.owner, record.patientToken) = ("mo-1", [7])
    return record
  }

  private static func closing(_ name: KeyName) -> LogCommand.Command {
    .keepInventory(KeepInventory(inventory: KeyRing.master(closed: [name]).inventory))
  }

  /// Begins an upload and returns its commit.
  private func begin(_ record: ObjectRecord, thresholdKey: UInt8 = 1) async throws
    -> LogCommand.Command
  {
    let epoch = try await state.lastEpoch(of: record.objectID) + 1
    let placements = [ShadowPlacement(index: 1, slave: "scs-1", name: record.objectID)]
    try await apply(
      .beginUpload(
        BeginUpload(
          objectID: record.objectID, epoch: epoch, placements: placements, owner: record.owner)))
    return .commitUpload(
      CommitUpload(
        record: record, epoch: epoch, encryptedThreshold: [0, 0, 0, thresholdKey],
        placements: placements))
  }

  @Test func withheldPatientsAndErasedImagesAreExcludedFromTraining() async throws {
    var record = Self.record(1)
    record.tokens = StudyTokens(instance: [9])
    try await apply(begin(record))
    let names = [[7], [9], record.objectID, [8]]
    func ask(as owner: String = "mo-1") async throws -> CheckExcludedReply {
      try await state.read { try $0.records.exclusions(among: names, of: owner) }
    }
    let first = try await ask()
    #expect(!first.excluded.contains(true))
    try await apply(.setWithheld(Self.withholding))
    let second = try await ask()
    #expect(second.excluded == [true, false, false, false] && second.version != first.version)
    #expect(try await ask(as: "mo-2") == first)
    try await apply(.erase(record.objectID))
    let third = try await ask()
    #expect(third.excluded == [true, true, true, false] && third.version != second.version)
  }

  /// One command of each kind for the image of this record.
  private func commands(_ record: ObjectRecord, thresholdKey: UInt8 = 2) async throws -> [LogCommand
    .Command]
  {
    let (id, owner) = (record.objectID, record.owner)
    let stored = try await state.image(id)
    var new = record
    new.wrappedDataKey = stored?.record.revision ?? []
    let recoded = RecodedObject(
      objectID: id, previousDigest: new.wrappedDataKey, pictures: record.pictures)
    return [
      .resealImage(ResealImage(record: new, previousDigest: new.wrappedDataKey)),
      .setCodes(SetCodes(owner: owner, images: [recoded])),
      .resealThreshold(
        ResealThreshold(
          objectID: id, epoch: stored?.epoch ?? 0, encryptedThreshold: [0, 0, 0, thresholdKey])),
      .deleteImage(DeleteImage(objectID: id, owner: owner)),
      .restoreImage(RestoreImage(objectID: id, owner: owner)),
      .erase(id),
    ]
  }

  /// Compares all counters and the search index with the records. Returns the closed keys' usage.
  private func checkCounts() async throws -> [UInt64] {
    let ids = try await state.objectIDs(after: [], limit: 100)
    let rows = try await state.read { machine in
      try ids.compactMap { try machine.imageTable.row($0) }
    }
    let usage = try await state.read {
      try $0.keyTable.usage(of: Self.keys.map { KnownKey(KeyID($0, 1)) })
    }
    for entry in usage {
      let key = try #require(entry.key).id
      #expect(Int(entry.records) == rows.count { $0.keys.contains(key) })
    }
    let visible = rows.map(\.record).filter { !$0.isRemoved }
    let collections = try await state.read { try $0.imageTable.imageCounts() }.filter {
      $0.value > 0
    }
    #expect(
      collections
        == Dictionary(grouping: visible, by: \.collectionName).mapValues { UInt64($0.count) })
    #expect(try await state.counts().removedImages == UInt64(rows.count - visible.count))
    let own = visible.filter { $0.owner == "mo-1" }.map(\.coding).filter { $0 != Coding() }
    let codings = try await state.read { try $0.imageTable.codings(of: "mo-1") }
    #expect(codings.count == Set(own.map { $0.encoded() }).count)
    for entry in codings { #expect(Int(entry.images) == own.count { $0 == entry.coding }) }
    let codes = [MaskedCode(test: 0), MaskedCode(test: 0, keyVersion: 2)]
    #expect(
      try await state.search(codes, count: 100).map(\.record.objectID) == visible.map(\.objectID))
    return usage.map(\.records)
  }

  @Test(arguments: 0...3) func anUploadInFlightFailsIfItsKeyClosesOrItsPatientIsWithheld(cause: Int)
    async throws
  {
    let commit = try await begin(Self.record(1))
    try await apply(cause < 3 ? Self.closing(Self.keys[cause]) : .setWithheld(Self.withholding))
    #expect(try await apply(commit).reason == (cause < 3 ? .keyClosed : .patientWithheld))
    #expect(try await state.counts() == StateCounts(pendingDeletions: 1))
  }

  @Test func aPageOfChangesNeverEndsInsideAnEntry() async throws {
    var images: [RecodedObject] = []
    for seed: UInt64 in 0..<60 {
      var record = Self.record(seed)
      record.pictures = (0..<64).map {
        SearchablePicture(frame: $0, sealedDescriptor: record.pictures[0].sealedDescriptor)
      }
      try await apply(begin(record))
      record.pictures[0].sealedDescriptor[9] ^= 1
      images.append(
        .init(objectID: record.objectID, previousDigest: record.revision, pictures: record.pictures)
      )
    }
    let mark = try await state.read { try $0.changeLog.lastChange() }
    for start in [0, 20, 40] {
      try await apply(.setCodes(SetCodes(owner: "mo-1", images: Array(images[start..<start + 20]))))
    }
    let first = try await state.changes(at: .changes(since: mark, through: mark.index + 3))
    let second = try await state.changes(at: first.next)
    #expect(first.items.count == 40 && !first.isLast)
    #expect(second.items.count == 20 && second.isLast)
  }

  @Test func anExpiryThatCommitsAfterARestorationErasesNothing() async throws {
    let record = Self.record(1)
    try await apply(begin(record))
    try await apply(.deleteImage(DeleteImage(objectID: record.objectID, owner: "mo-1")))
    try await apply(.restoreImage(RestoreImage(objectID: record.objectID, owner: "mo-1")))
    try await apply(
      .eraseFiles(EraseFiles(objectIDs: [record.objectID], removedUntilMilliseconds: .max)))
    #expect(try await state.counts().images == 1)
  }

  @Test func aBackdatedRemovalDoesNotExpireEarly() async throws {
    let record = Self.record(1)
    try await apply(begin(record))
    let commands: [(LogCommand.Command, UInt64)] = [
      (.tick(Empty()), 5000),
      (.deleteImage(DeleteImage(objectID: record.objectID, owner: "mo-1")), 1),
      (.eraseFiles(EraseFiles(objectIDs: [record.objectID], removedUntilMilliseconds: 4999)), 1),
    ]
    _ = try await state.apply(
      commands.map { LogCommand(command: $0, proposedAtMilliseconds: $1) },
      first: state.appliedIndex() + 1)
    #expect(try await state.counts().removedImages == 1)
  }

  @Test func countsStayExactAndClosedKeysOnlyLoseRecordsUnderRandomCommands() async throws {
    let entropy = SeededEntropy.announced()
    func oneOrTwo() -> UInt8 { UInt8(1 + entropy.uniform(below: 2)) }
    var before: [UInt64] = []
    for step in 0..<300 {
      if step == 150 { for key in Self.keys { try await apply(Self.closing(key)) } }
      var record = Self.record(entropy.uniform(below: 8))
      record.owner = "mo-\(oneOrTwo())"
      if oneOrTwo() == 2 { record.collection = "research" }
      record.imageKeyVersion = UInt32(oneOrTwo())
      record.pictures[0].code?.indexKeyVersion = UInt32(oneOrTwo())
      record.pictures[0].code?.model = UInt64(oneOrTwo())
      let choices =
        try await commands(record, thresholdKey: oneOrTwo()) + [
          begin(record, thresholdKey: oneOrTwo())
        ]
      try await apply(choices[Int(entropy.uniform(below: 7))])
      let usage = try await checkCounts()
      #expect(zip(usage, before).allSatisfy { $0 <= $1 })
      before = usage
    }
    #expect(before.count == 3)
  }

  /// Such a command stays in the log, so an error would stop every master at every start.
  @Test func commandsWithExtremeValuesDoNotStopAMaster() async throws {
    let record = Self.record(1)
    try await apply(begin(record))
    for command in try await commands(record) + [.setWithheld(SetWithheld())] {
      let variants = LogCommand(command: command).extremes(depth: 5)
      // Variants of other kinds of commands start with another field number.
      let field = LogCommand(command: command).encoded().prefix(1)
      for var variant in variants
      where LogCommand(command: variant.command).encoded().starts(with: field) {
        try await apply(.erase(record.objectID))
        try await apply(begin(record))
        if case .resealThreshold(var reseal) = variant.command, reseal.epoch == 1 {
          reseal.epoch = try await state.lastEpoch(of: record.objectID)
          variant.command = .resealThreshold(reseal)
        }
        _ = try await state.apply([variant], first: state.appliedIndex() + 1)
        _ = try await checkCounts()
      }
    }
  }
}
