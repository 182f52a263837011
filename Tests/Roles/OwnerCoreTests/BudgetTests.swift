import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Limits and alarms for callers who change stored data.
@Suite(.calls, .teardown) struct BudgetTests {
  private let fixture: OwnerFixture
  private var alarms: [String] { fixture.network.audit.alarms.map(\.action) }

  init() throws { fixture = try OwnerFixture { $0.removalsPerDay = 1 } }

  @Test func aGatewayChoosesNeitherCollectionNorLabels() async throws {
    let gateway = try fixture.called(by: .gateway, "pacs-1")
    #expect(
      await refusalOf { try await gateway.store(slice(), into: "research") }?.code
        == .permissionDenied)
    #expect(
      await refusalOf { try await gateway.store(slice().file(), labels: .init(["a": "b"])) }?.code
        == .permissionDenied)
  }

  @Test func aGatewayCannotAddAFileOfAFormerPatient() async throws {
    let gateway = try fixture.called(by: .gateway, "pacs-1")
    let refusal = await refusalOf {
      try await gateway.store(all: [slice().file()], namesFormerPatient: true)
    }
    #expect(refusal?.code == .permissionDenied)
  }

  @Test(arguments: [Role.gateway, .web]) func aSpentBudgetStaysSpentAtANewOwner(role: Role)
    async throws
  {
    let frontEnd = try fixture.called(by: role, "door")
    for sex in ["F", "M"] { try await frontEnd.store(slice(1, [.sex: sex])) }
    for set in [slice(1, [.sex: "O"]), note] {
      #expect(await frontEnd.refusal(set.file())?.reason == .tooManyRemovals)
    }
    #expect(alarms == ["too many removals"])
    // A new daemon knows as little as a restarted one.
    let restarted = try OwnerFixture(beside: fixture).called(by: role, "door")
    let replies = try await restarted.store(all: [1, 2].map { slice($0, [.sex: "O"]).file() })
    #expect(replies.map(\.failure?.error.reason) == [.tooManyRemovals, nil])
    #expect(try await fixture.called(by: .gateway, "other").store(slice(1)).removedIDs.count == 1)
    #expect(try await fixture.store(note).removedIDs.count == 2, "the command line has no budget")
  }

  @Test(arguments: [Role.gateway, .web]) func aRemovalMakesNoRoomForForgedPixels(role: Role)
    async throws
  {
    try await fixture.remove(fixture.store(slice()).fileID)
    let forged = slice(shade: 2).file()
    #expect(try await fixture.called(by: role, "door").refusal(forged)?.reason == .instanceConflict)
    #expect(await fixture.refusal(forged) == nil)
  }

  @Test func changesOfAnyKindAtAnyOwnerAddUpToAnAlarm() async throws {
    let files = (1...25).map { slice($0, [.seriesUID: "1.7.\($0)"]).file() }
    let series = try await fixture.store(all: files, labels: .init(["diagnosis": "1"])).map(
      \.seriesID)
    for id in series[..<8] { try await fixture.remove(id) }
    for id in series[8..<16] { try await fixture.label(.id(id), ["diagnosis": "2"]) }
    for id in series[16..<24] { try await fixture.move(id, to: "research") }
    try await fixture.called(by: .uploader, "bob").label(.id(series[24]), ["diagnosis": "2"])
    #expect(alarms == [])
    try await OwnerFixture(beside: fixture).store(slice(25, [.seriesUID: "1.7.25", .sex: "F"]))
    #expect(alarms == ["mass change"])
  }
}
