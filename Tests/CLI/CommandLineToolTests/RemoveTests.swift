import Base
import Enrollment
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import ClusterClient
@testable import CommandLineTool
@testable import Terminal

@Suite(.computes) struct RemoveTests {
  private let done = TargetOutcome(changed: true)

  private func remove(_ count: Int, _ call: ([SubjectTarget]) throws -> [TargetOutcome])
    async throws -> Base.ExitStatus
  {
    let targets = (0..<count).map {
      Targets.Named(text: "\($0)", target: SubjectTarget(name: .uid("\($0)")))
    }
    return try await ChangeBatch.remove.run(
      targets, as: CommandID(marking: sha256([])), Output(json: false), call)
  }

  @Test func targetsFailIndependently() async throws {
    let unknown = TargetOutcome(failure: ItemFailure(RPCError(.notStored, "unknown")))
    #expect(try await remove(2) { _ in [done, TargetOutcome()] } == .success)
    #expect(try await remove(3) { _ in [unknown, done, unknown] } == .someFailed)
    #expect(try await remove(1) { _ in [unknown] } == .notFound)
  }

  /// The only remark of a removal names the data sets that keep its files.
  @Test func aRemarkFailsARestorationButNoRemoval() async throws {
    let outcome = TargetOutcome(changed: true, remark: "a remark")
    #expect(try await remove(1) { _ in [outcome] } == .success)
    let target = Targets.Named(text: "0", target: SubjectTarget(name: .uid("0")))
    let status = try await ChangeBatch.restore.run(
      [target], as: CommandID(marking: sha256([])), Output(json: false)
    ) { _ in [outcome] }
    #expect(status == .someFailed)
  }

  /// Otherwise each call would wait half a minute for a leader.
  @Test func unreachableOwnersStopTheCommand() async throws {
    var calls = 0
    let status = try await remove(2500) { targets in
      calls += 1
      if calls == 2 { throw RPCError(.unavailable, "gone") }
      return targets.map { _ in done }
    }
    #expect(calls == 2 && status == .someFailed)
    let failure = await #expect(throws: CommandFailure.self) {
      try await remove(3) { _ in throw RPCError(.deadlineExceeded, "late") }
    }
    #expect(failure?.status == .temporary)
  }

  @Test func aWordIsAnIdOnlyIfAnIdBeginsWithIt() async throws {
    let id = SeriesID(marking: sha256([])).bytes
    let targets = try Targets.parse([id.shortID, "E20260301001", "1.2.3", "--patient", "7"])
    let named = try await targets.resolved(by: IDCompletion { _ in CompletionReply(ids: [id]) })
    #expect(
      named.map(\.target.name) == [.id(id), .uid("E20260301001"), .uid("1.2.3"), .patient("7")])
    #expect(throws: (any Error).self) { try SFMedIR.parseAsRoot(["rm", "--patient", ""]) }
  }
}
