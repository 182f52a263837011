import Dicom
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import Gateway

/// What the gateway does with objects that a removal or a correction keeps out.
@Suite(.calls) struct DropTests {
  @Test func aDroppedVersionIsNamedAndNeverCommitted() async throws {
    try await Hospital.run { hospital in
      try await hospital.send([slice(1)])
      #expect(try await hospital.commitment(of: [1]) == [])
      hospital.change { $0.corrected = ["3.1"] }
      try await hospital.send([slice(1)])
      #expect(try await hospital.commitment(of: [1]) == [0x110])
      let status = hospital.gateway.status
      #expect(status.droppedCounts == [DroppedCount(reasonName: "InstanceReplaced", objects: 1)])
      #expect(status.dropped.map(\.reason) == ["replaced"])
      try await hospital.restart()
      #expect(try await hospital.commitment(of: [1]) == [0x110])
      hospital.change { $0.corrected = [] }
      try await hospital.send([slice(1)])
      #expect(try await hospital.commitment(of: [1]) == [])
    }
  }

  @Test func aRetryOfAllObjectsLeavesOutThoseThatALaterCopyHasOvertaken() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.failures["3.1"] = RPCError(.tooManyRemovals, "the budget is spent") }
      try await hospital.send([slice(1, pixels: 100)])
      await eventually { hospital.gateway.status.refusedObjects == 1 }
      hospital.change { $0.failures = [:] }
      try await hospital.send([slice(1, pixels: 200)])
      await eventually { hospital.gateway.status.waitingObjects == 0 }
      try await hospital.restart()
      let forwarder = hospital.gateway.services.forwarder
      #expect(forwarder.retry([]) == 0)
      #expect(forwarder.retry(hospital.gateway.status.refused.map(\.number)) == 1)
    }
  }

  @Test(arguments: [false, true]) func syncFetchesNothingThatIsRemoved(asWhole: Bool)
    async throws
  {
    try await Hospital.run { hospital in
      hospital.change { state in
        state.removed = [asWhole ? slice(1).string(.studyUID) ?? "" : "3.1"]
        state.archived = ["3.1": slice(1), "3.2": slice(2)]
      }
      let parts = try await hospital.sync()
      let fetched: UInt64 = asWhole ? 0 : 1
      #expect(
        parts.map { [$0.missing, $0.fetched, $0.removed] } == [[fetched, fetched, 2 - fetched]])
      #expect(hospital.gateway.status.receivedObjects == fetched)
    }
  }
}
