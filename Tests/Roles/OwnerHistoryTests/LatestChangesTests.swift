import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// The short history, after one upload of 30 series and three labels.
@Suite(.calls, .teardown) struct LatestChangesTests {
  private let fixture: OwnerFixture
  private let all: [HistoryEntry]

  init() async throws {
    fixture = try OwnerFixture()
    let stored = try await fixture.store(all: (0..<30).map { TestImages.png($0) }, name: "a.png")
    for (number, person) in ["bob", "anna", "anna"].enumerated() {
      try await fixture.called(by: .uploader, person).label(
        .id(stored[number].seriesID), ["grade": "\(number)"])
    }
    all = try await fixture.history()
  }

  private func latest(_ selection: ChangeSelection) async throws -> HistoryReply {
    try #require(await fixture.client.replies(ImageOwnerMethods.history, selection).first)
  }

  @Test func onlyTheLatestCommandsAreRead() async throws {
    let before = fixture.master.calls(MasterCloudMethods.readRows)
    let reply = try await latest(ChangeSelection(latestCommands: 2))
    #expect(reply.entries == Array(all.suffix(2)) && reply.undoDays == 14)
    #expect(reply.omitsCommands && reply.cutCommands.isEmpty)
    let requests = fixture.master.requests(MasterCloudMethods.readRows).dropFirst(before)
    #expect(requests.map { $0.latestCommands > 0 || $0.firstRows > 0 } == [true, true, true])
  }

  @Test func onlyTheFirstChangesOfALargeCommandAreRead() async throws {
    let upload = all[0].command
    for digits in ["", upload.hex] {
      let reply = try await latest(ChangeSelection(commandDigits: digits, latestCommands: 30))
      #expect(reply.cutCommands == [upload] && !reply.omitsCommands)
      #expect((6..<20).contains(reply.entries.count { $0.command == upload }))
      #expect(reply.entries.allSatisfy(all.contains))
    }
  }

  @Test func aPersonsChangeIsFoundBehindThoseOfOthers() async throws {
    let reply = try await latest(ChangeSelection(person: "bob", latestCommands: 1))
    #expect(reply.entries == all.filter { $0.person == "bob" } && reply.entries.count == 1)
  }

  @Test func aMasterOfTheFirstReleaseGivesTheWholeHistory() async throws {
    fixture.master.alter(MasterCloudMethods.readRows) { $0.commands = [] }
    #expect(try await latest(ChangeSelection(latestCommands: 1)).entries == all)
  }

  @Test func anUndoRefusesTheLimit() async throws {
    let refusal = await refusalOf { try await fixture.undo(ChangeSelection(latestCommands: 1)) }
    #expect(refusal?.code == .invalidArgument)
  }
}
