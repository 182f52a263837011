import Base
import Keys
import Messages
import RPC
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Who gets which rows and files.
@Suite(.calls, .teardown) struct RowCallTests {
  private let harness: MasterHarness
  private let north: Channel
  private let object = SampleObject(1, files: 5, in: "research")
  private var ids: [[UInt8]] { object.record.files.map(\.fileID) }

  init() async throws {
    let ring = KeyRing.master(grants: [Grant(collection: "main:research", site: "north")])
    harness = try await MasterHarness(slaves: 3, keys: .unchanging(ring), background: false) {
      $0.undoDays = 14
    }
    north = try harness.channel(.imageUser, "north/mu-1")
    _ = try await harness.store(object)
  }

  private func lookup(_ request: LookupRequest) async throws -> LookupReply {
    try #require(await harness.owner.collect(MasterCloudMethods.lookup, request).first)
  }

  @Test func eachCallerGetsOnlyItsParts() async throws {
    try await harness.owner.commit([
      SealedRow(.consent, object.consent), SealedRow(.labels, object.patient),
      object.labels(ofFile: 0),
    ])
    let own = try await fetch(object.fileID, on: harness.user).record
    #expect(own.rows.count == 6 && own.rows.allSatisfy { $0.shared == [] && $0.sealed != [] })
    #expect(own.sharedSummary != [] && own.files[0].instanceToken == [] && own.partBytes == [])
    #expect(own.files[0].sealed == SampleObject.description(0))
    let foreign = try await fetch(object.fileID, on: north).record
    #expect(foreign.rows.map(\.id) == [object.id, object.series, object.study, object.fileID])
    #expect(foreign.rows.flatMap(\.sealed) + foreign.sealedSummary == [])
    #expect(foreign.files[0].sealed == FileDescription(sealedMetadata: [0]))
    let facts = try #require(await RepairTests.explain(object, on: harness).record)
    #expect(facts.rows.map(\.facts) == own.rows.map(\.facts))
    #expect(facts.rows.allSatisfy { $0.sealed == [] && $0.shared == [] })
    #expect(facts.sealedSummary == [] && facts.sharedSummary == [] && facts.pictures == [])
  }

  @Test(arguments: [true, false]) func oneRowHidesAnObjectFromOtherSites(isObjection: Bool)
    async throws
  {
    #expect(try await north.paths(to: object) == ReadPath.allCases)
    let position = try await north.collect(MasterCloudMethods.streamChanges, .init()).last?.position
    try await harness.owner.commit([
      isObjection ? object.objection : object.commit.rows[1].next { $0.collection = "" }
    ])
    #expect(try await north.paths(to: object) == [])
    let next = try await north.collect(MasterCloudMethods.streamChanges, .init(position: position))
    #expect(next.flatMap(\.changes) == [ObjectChange(objectID: object.id)] && next[0].files == 0)
    #expect(try await harness.user.paths(to: object) == ReadPath.allCases)
  }

  @Test func onlyOwnersReachARemovedFile() async throws {
    try await harness.owner.commit([
      object.removal, object.labels(ofFile: 0), object.labels(ofFile: 4),
    ])
    let changes = try await harness.user.collect(MasterCloudMethods.streamChanges, .init())
    let record = try #require(changes.first?.changes.first?.record)
    #expect(record.files.map(\.fileID) == [[], ids[3], ids[4]] && record.pictures == [])
    #expect(record.rows.filter { $0.kind == .labels }.map(\.id) == [ids[4]])
    let request = FetchFilesRequest(fileIDs: [ids[0]], withoutContent: true, objectID: object.id)
    #expect(try await harness.owner.collect(MasterCloudMethods.fetchFiles, request).count == 1)
    #expect(
      await rpcError { try await harness.user.collect(MasterCloudMethods.fetchFiles, request) }?
        .reason == .notStored)
  }

  @Test func eachSiteGetsItsOwnCopyOfAnID() async throws {
    var copy = SampleObject(2)
    copy.record.files[0] = object.record.files[0]
    _ = try await copy.put(on: harness.channel(.imageOwner, "north/mo-1"))
    #expect(try await fetch(object.fileID, on: north).bytes == copy.sealed)
    #expect(try await harness.returns(object))
  }

  @Test func aRepeatedCommitGetsTheFirstReplyAtItsOwnSite() async throws {
    var commit = RowCommit([object.objection])
    commit.effects = ChangeEffects(files: 5)
    let first = try await harness.owner.ask(MasterCloudMethods.commit, commit)
    #expect(first.sums == commit.effects && first.undoDays == 14)
    #expect(
      try await harness.channel(.imageOwner, "mo-2").ask(MasterCloudMethods.commit, commit) == first
    )
    let outsider = try harness.channel(.imageOwner, "north/mo-1")
    #expect(try await outsider.rows(.kind(.consent)) == [])
    try await outsider.ask(MasterCloudMethods.commit, commit)
    #expect(try await outsider.rows(.kind(.consent)) == commit.rows)
  }

  @Test func theStatusHasTheUsageOfTheCallersSiteOnly() async throws {
    // A grant for the files of a site does not reveal its usage.
    let before = try await north.ask(MasterCloudMethods.clusterStatus, Empty())
    #expect(before.ownSite == nil)
    let quota = SetQuotaRequest(site: "north", maximumFiles: 9, knownVersion: .max)
    _ = try await harness.channel(.operator, "alice").ask(MasterCloudMethods.setQuota, quota)
    let after = try await north.ask(MasterCloudMethods.clusterStatus, Empty())
    #expect(after.ownSite == SiteUsage(site: "north", maximumFiles: 9))
    let status = try await harness.status()
    let own = try #require(status.ownSite)
    #expect(own.site == "main" && own.files == 5 && own.maximumFiles == 0)
  }

  @Test func usersReadAndWriteOnlyListsAndSettings() async throws {
    let rows = [SealedRow(.list, object.id), SealedRow(.setting, object.id)]
    try await harness.user.commit(rows)
    #expect(try await harness.user.rows(.kind(.list)) == [rows[0]])
    #expect(try await harness.user.rows(.sinceMilliseconds(0)) == rows)
    #expect(try await harness.user.rows(.historyOf(object.series)) == [])
    #expect(
      await rpcError { try await harness.user.commit([object.removal]) }?.code == .permissionDenied)
    #expect(
      await rpcError { try await harness.user.rows(.kind(.object)) }?.code == .permissionDenied)
  }

  @Test func historiesAreSelectedBySubjectCommandAndTime() async throws {
    let other = try await harness.store(SampleObject(2))
    var second = object.labels(ofFile: 1).next()
    second.command = [UInt8](repeating: 0xAA, count: 16)
    try await harness.owner.commit([object.labels(ofFile: 1), object.labels(ofFile: 2)])
    try await harness.owner.commit([second])
    let above = object.commit.rows.map(\.id)
    let cases: [(ReadRowsRequest.Selection, [[UInt8]])] = [
      (.historyOf(ids[2]), above + [ids[2]]),
      (.historyOf(object.patient), above + [ids[1], ids[1], ids[2]]),
      (.historyOf(other.study), other.commit.rows.map(\.id)), (.sinceMilliseconds(.max), []),
    ]
    for (selection, expected) in cases {
      #expect(try await harness.owner.rows(selection).map(\.id) == expected)
    }
    #expect(try await harness.owner.rows(.commandDigits("aaaaaaaaaaaa")).map(\.version) == [1, 2])
    #expect(try await harness.owner.rows(.sinceMilliseconds(1)).count == 9)
  }

  @Test func aLookupFindsObjectsByEveryName() async throws {
    var copy = object.copy(2)
    copy.record.tokens = [[UInt8](repeating: 7, count: 16)]
    copy.commit.rows.append(object.removal)
    _ = try await harness.store(copy)
    let unknown = SampleObject(3)
    try await harness.owner.commit([unknown.objection])
    let names = [
      object.patient, object.study, object.series, object.consent, object.fileID, object.instance,
      object.id, copy.record.tokens[0], unknown.consent,
    ]
    let all = try await lookup(LookupRequest(names: names))
    #expect(all.matches.map(\.objectIDs.count) == [2, 2, 2, 2, 2, 2, 1, 1])
    #expect(all.matches.map(\.counts?.files) == [5, 5, 5, 5, 1, 1, 4, 1])
    #expect(all.records.count == 2 && all.consents == [unknown.objection])
    let samples = try await lookup(
      LookupRequest(names: [object.instance, object.study], samples: true, withDescriptions: true))
    #expect(samples.matches.map(\.objectIDs) == [[copy.id], [object.id]])
    #expect(
      samples.records.flatMap(\.files).compactMap(\.sealed) == [
        FileDescription(sealedMetadata: [0], sealedIdentity: [1])
      ])
  }

  @Test(arguments: [true, false]) func aListContinuesInsideAnObject(isNamed: Bool) async throws {
    let late = try await harness.store(object.sibling(2))
    var request = ListFilesRequest(limit: 2, names: isNamed ? [object.study, ids[1]] : [])
    var listed: [[UInt8]] = []
    for more in [true, true, false] {
      let page = try await harness.owner.ask(MasterCloudMethods.listFiles, request)
      let last = try #require(page.records.last)
      #expect(page.more == more)
      listed += page.records.flatMap(\.files).map(\.fileID)
      request.after = last.listPosition(ofFile: last.files.last?.number ?? 0)
    }
    #expect(listed.inOrder == (ids + [late.fileID]).inOrder)
  }

  @Test func anOwnerListsItsFewFilesAmongManyOthers() async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for first in stride(from: UInt64(10), to: 1110, by: 50) {
        group.addTask {
          for seed in first..<first + 50 {
            var other = SampleObject(seed: seed, bytes: 16)
            if seed % 100 > 0 { other.record.site = "north" }
            for command in other.upload() { try await harness.master.log.propose(command).check() }
          }
        }
      }
      try await group.waitForAll()
    }
    let page = try await harness.owner.ask(MasterCloudMethods.listFiles, .init())
    #expect(page.records.count == 12 && !page.more)
  }

  @Test func idsOfAllKindsAreCompletedAndExplained() async throws {
    let person = try harness.channel(.operator, "ada")
    let outsider = try harness.channel(.imageOwner, "north/mo-1")
    for id in [object.id, object.patient, object.study, object.series, ids[3]] {
      let request = CompletionRequest(digits: String(id.hex.prefix(12)))
      for caller in [person, north, harness.owner] {
        #expect(try await caller.ask(MasterCloudMethods.completeID, request).ids == [id])
      }
      #expect(try await outsider.ask(MasterCloudMethods.completeID, request).ids == [])
      #expect(
        try await person.ask(MasterCloudMethods.explainObject, .init(id: id)).record?.objectID
          == object.id)
    }
  }

  /// The cluster's keys would not open the row.
  @Test func aRowUnderAnotherKeyOfTheSameVersionIsRefused() async throws {
    let id = KeyID(.image(CollectionName(site: "main")), 1)
    let keys = KeySource.unchanging(KeyRing(keys: [:], known: [KnownKey(id, fingerprint: [1])]))
    for (fingerprint, reason) in [([1], nil), ([], nil), ([2], .otherKey)] as [([UInt8], Reason?)] {
      let commit = RowCommit(
        rows: [object.objection], keys: [KnownKey(id, fingerprint: fingerprint)])
      #expect(
        await rpcError { try await RowRules.checkKeys(of: commit, at: "main", against: keys) }?
          .reason == reason)
    }
  }
}
