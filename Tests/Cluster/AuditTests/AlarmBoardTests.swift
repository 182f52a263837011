import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import Audit

@Suite(.calls) struct AlarmBoardTests {
  private let directory: TemporaryDirectory
  private let disk = FillableDisk()
  private let clock = ManualClock()

  init() throws { directory = try TemporaryDirectory() }

  private func started() async throws -> AlarmBoard {
    let board = AlarmBoard(AuditFolder(directory.path, disk: disk), clock: clock)
    #expect(board.holdsExpiry, "before the file is read")
    try await board.save()
    return board
  }

  @Test func anAlarmOutlastsRestartsAndTimeUntilItIsAcknowledged() async throws {
    var board = try await started()
    board.raise("forbidden call", detail: "a")
    #expect(!board.holdsExpiry)
    board.raise("mass deletion", detail: "b", isLoss: true)
    try await board.save()
    clock.advance(seconds: 400 * 86_400)
    board = try await started()
    #expect(board.shown.map(\.action) == ["forbidden call", "mass deletion"] && board.holdsExpiry)
    #expect(board.close(board.open, by: "eva").count == 2)
    try await board.save()
    board = try await started()
    #expect(board.open == [] && !board.holdsExpiry)
    #expect(board.shown.map(\.acknowledgedBy) == ["eva", "eva"])
    clock.advance(seconds: 31 * 86_400)
    #expect(board.shown == [])
  }

  @Test func anAcknowledgementDoesNotCoverALaterAlarm() async throws {
    let board = try await started()
    board.raise("erased", detail: "a", isLoss: true)
    let seen = board.open
    board.raise("erased", detail: "a")
    #expect(board.close(seen, by: "eva") == [])
    #expect(board.open.map(\.count) == [2] && board.holdsExpiry)
  }

  @Test func aBulletinHoldsExpiryButCannotEndTheDaemonsOwnHold() async throws {
    let board = try await started()
    board.follow(Bulletin(holdsExpiry: true))
    #expect(board.holdsExpiry)
    board.raise("mass deletion", detail: "", isLoss: true)
    board.follow(Bulletin())
    #expect(board.holdsExpiry)
  }

  @Test func anAlarmWaitsInMemoryWhileTheDiskFails() async throws {
    let board = try await started()
    disk.isFull = true
    board.raise("mass deletion", detail: "", isLoss: true)
    await #expect(throws: DiskError.self) { try await board.save() }
    #expect(board.holdsExpiry)
    disk.isFull = false
    try await board.save()
    #expect(try await started().open == board.open)
  }

  @Test func aTornSlotLeavesTheOtherAndTheLossOfBothIsAnAlarm() async throws {
    let board = try await started()
    for action in ["first", "second"] {
      board.raise(action, detail: "")
      try await board.save()
    }
    let file = try disk.open(directory.path("alarms"), mode: .readWrite)
    #expect(try file.sizeBytes() == 2 * AlarmBoard.slotBytes)
    try file.write([1], at: UInt64(AlarmBoard.slotBytes + 5000))
    #expect(try await started().open.map(\.action) == ["first"])
    try file.write([1], at: 5000)
    #expect(try await started().open.map(\.action) == ["alarms lost"])
  }
}
