import Base
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Below the level of this version an owner only reads.
@Suite(.calls, .teardown) struct LevelTests {
  @Test func readsGoOnAndEachChangeWaitsForTheUpgrade() async throws {
    let fixture = try OwnerFixture()
    let gateway = try fixture.called(by: .gateway, "pacs-1")
    let her = try await fixture.studyInFormatOne(1, of: .anna)
    let him = try await fixture.studyInFormatOne(2, of: .bernd)
    let changes: [() async throws -> Void] = [
      { try await fixture.store(TestImages.png()) },
      { try await gateway.study(3, of: .anna) },
      { try await fixture.label(.id(her.studyID), ["grade": "2"]) },
      { try await fixture.move(her.studyID, to: "research") },
      { try await fixture.withhold("100") },
      { try await fixture.decide(.confirm, [her.patientID, him.patientID]) },
      { try await fixture.erasedIDs(.id(him.patientID)) },
      { try await fixture.remove(him.studyID) },
      { _ = try await fixture.hold(.id(her.studyID)) },
    ]
    fixture.master.alter(MasterCloudMethods.lookup) { $0.level = 1 }
    for change in changes {
      let refusal = await refusalOf { try await change() }
      #expect(refusal?.reason == .levelTooLow)
      #expect(refusal?.message.contains("'sfmedir admin upgrade'") == true)
    }
    #expect(try await fixture.listed(.patient("100")).map(\.fileID) == [her.fileID])
    #expect(try await fixture.patient(her.patientID).aliases.map(\.name) == ["Albers^Anna"])
    #expect(fixture.master.calls(MasterCloudMethods.commit) == 0)
    #expect(fixture.master.uploads.isEmpty)

    fixture.master.alter(MasterCloudMethods.lookup) { _ in }
    for change in changes { try await change() }
  }
}
