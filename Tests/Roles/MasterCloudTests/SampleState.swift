import Base
import Keys
import Messages
import RPC
import Testing

@testable import MasterState

/// A state in memory, to which a test applies single commands.
struct SampleState {
  let state: ClusterState

  init() async throws {
    state = try ClusterState(path: ":memory:")
    try await state.fillIndex()
  }

  @discardableResult
  func apply(_ command: LogCommand.Command, at time: UInt64 = 0) async throws -> LogOutcome {
    let entry = LogCommand(command: command, proposedAtMilliseconds: time)
    return try await state.apply([entry], first: state.appliedIndex() + 1)[0]
  }

  func outcome(of object: SampleObject, overridesErasure: Bool = false) async throws -> LogOutcome {
    let commands = object.upload(
      epoch: try await state.lastEpoch(of: object.objectID) + 1, overridesErasure: overridesErasure)
    try await apply(commands[0])
    return try await apply(commands[1])
  }

  func outcome(of commit: RowCommit, site: String = "main", at time: UInt64 = 0) async throws
    -> LogOutcome
  {
    try await apply(.commitRows(CommitRows(site: site, commit: commit)), at: time)
  }

  func store(_ objects: SampleObject...) async throws {
    for object in objects { try await outcome(of: object).check() }
  }

  func commit(_ rows: SealedRow..., at time: UInt64 = 0) async throws {
    try await outcome(of: RowCommit(rows), at: time).check()
  }

  func refusal(of rows: SealedRow...) async throws -> Reason? {
    try await outcome(of: RowCommit(rows)).reason
  }

  func close(_ key: KeyName) async throws {
    try await apply(
      .keepInventory(KeepInventory(inventory: KeyRing.master(closed: [key]).inventory)))
  }

  func expire(_ object: SampleObject, until time: UInt64 = .max) async throws {
    try await apply(
      .eraseFiles(
        EraseFiles(fileIDs: object.record.files.map(\.fileID), removedUntilMilliseconds: time)))
  }

  func run(until time: UInt64) async throws {
    try await apply(.tick(Tick(runningMilliseconds: time)))
  }

  func forget(until time: UInt64) async throws {
    try await apply(.forgetHistory(ForgetHistory(replacedUntilMilliseconds: time)))
  }

  /// The present rows of the site "main".
  func rows() async throws -> [SealedRow] {
    try await state.read {
      let table = $0.rowTable(of: "main")
      return try table.names(after: RowName(.unspecified, []), limit: .max).compactMap(
        table.present)
    }
  }

  func versions(of row: SealedRow) async throws -> [UInt32] {
    try await state.read { try $0.rowTable(of: "main").versions(of: row.name).map(\.version) }
  }

  /// The records of the site "main", with all files.
  func records() async throws -> [ObjectRecord] {
    try await state.read { machine in
      try machine.objectTable.entries(after: nil, limit: .max).compactMap {
        try machine.reader(for: .owner(site: "main")).record($0.id) { _ in true }
      }
    }
  }
}
