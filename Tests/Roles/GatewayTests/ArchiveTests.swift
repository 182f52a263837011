import Base
import DaemonSupport
import Dicom
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import DicomNetwork
@testable import Gateway

/// The gateway with archives that damage, limit, convert or pause.
@Suite(.calls) struct ArchiveTests {
  @Test func aCommitmentWaitsUntilTheBucketsHaveTheObject() async throws {
    try await Hospital.run { hospital in
      hospital.bucketLags.withLock { $0 = [.seconds(1), .seconds(3000)] }
      try await hospital.send([slice(1)])
      #expect(try await hospital.commitment(of: [1]) == [])
      #expect(hospital.bucketLags.withLock { $0 }.isEmpty)
    }
  }

  @Test func aDamagedObjectIsReportedAndNeverCommitted() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.damaged = ["3.1"] }
      try await hospital.send([slice(1)])
      #expect(try await hospital.commitment(of: [1]) == [0x110])
      #expect(hospital.gateway.status.problems.first?.contains("pixels are missing") == true)
      hospital.change { $0.damaged = [] }
      try await hospital.send([slice(1)])
      #expect(try await hospital.commitment(of: [1]) == [])
      #expect(try await hospital.commitment(of: [1], class: "1.2") == [0x119])
      #expect(hospital.gateway.status.problems == [])
      await #expect(throws: AssociationError.status(.otherDataSet)) {
        try await hospital.call {
          try await $0.call(
            Command(.store, Syntax(privateClass), [.affectedInstance: "3.1"]), slice(2))
        }
      }
    }
  }

  @Test(arguments: ["4.91", "4.51", "4.100", "2"])
  func aPlainSyntaxBeatsALossyOrUnreadableOne(ending: String) async throws {
    try await Hospital.run { hospital in
      let offered = ["1.2.840.10008.1.2.\(ending)", TransferSyntax.implicitLittleEndian]
      var request = Negotiation(from: "PACS", to: "SFMEDIR", proposing: [Syntax(privateClass)])
      request.contexts[0].transferSyntaxes = offered
      try await Association.with(
        request, at: hospital.address, loop: hospital.loop, timeout: .seconds(100)
      ) { #expect(await $0.accepts(Syntax(privateClass))) }
    }
  }

  @Test func syncFetchesNoStudyThatAnErasureKeepsOut() async throws {
    try await Hospital.run { hospital in
      hospital.change { state in
        let doubt = ItemFailure(RPCError(.erasureInDoubt, "officers decide"))
        state.barred = ["P1": StoreReply(dropped: "erased"), "P2": StoreReply(failure: doubt)]
        for number in 1...3 {
          var object = slice(number)
          object.set(.studyUID, "1.\(number)")
          object.set(.patientID, "P\(number)")
          state.archived["3.\(number)"] = object
        }
      }
      let parts = try await hospital.sync()
      #expect(
        parts.map { [$0.missing, $0.fetched, $0.erased] } == [[0, 0, 1], [1, 0, 0], [1, 1, 0]])
      #expect(parts.map { $0.problem.contains("officers decide") } == [false, true, false])
      #expect(hospital.gateway.status.receivedObjects == 1)
    }
  }

  @Test func syncCountsErasedInstancesAndDoesNotFetchThem() async throws {
    try await Hospital.run { hospital in
      hospital.change { state in
        state.erased = ["3.1"]
        state.archived = ["3.1": slice(1), "3.2": slice(2)]
      }
      let parts = try await hospital.sync()
      #expect(parts.map { [$0.instances, $0.missing, $0.fetched, $0.erased] } == [[2, 1, 1, 1]])
      #expect(hospital.gateway.status.receivedObjects == 1)
    }
  }

  @Test(arguments: [
    ("", "192.0.2.10", false), ("", "pacs.example", false), ("", "127.0.0.1", true),
    ("", "::1", true), ("read_without_tls = true", "192.0.2.10", true),
    ("tls_name = 'pacs.example'", "192.0.2.10", true),
  ])
  func aPeerOnAnotherMachineReadsOnlyWithTLSOrAnException(
    setting: String, host: String, mayRead: Bool
  ) throws {
    let text = "[[pacs]]\ntitle = 'A'\nfrom = ['::/0']\naddress = 'pacs.example:104'\n\(setting)"
    let peer = try PACSPeer(ConfigurationFile(path: "pacs.toml", text: text).tables("pacs")[0])
    #expect(((try? peer.requireProtectedLink(at: host)) != nil) == mayRead)
  }

  @Test func similarCasesGoToNoPACSWithoutAProtectedLink() async throws {
    try await Hospital.run { hospital in
      // This address reaches the test's own PACS, but does not count as local.
      try await hospital.restart("purpose = 'teaching'", pacsHost: "0.0.0.0")
      try await hospital.send([slice(1)], to: "SIMILAR")
      await eventually { hospital.gateway.status.waitingQueries == 0 }
      #expect(hospital.gateway.status.problems.contains { $0.contains("PACS needs TLS to read") })
      #expect(hospital.state.queries.isEmpty && hospital.state.archived.isEmpty)
    }
  }

  @Test func anIdleAssociationIsReleased() async throws {
    try await Hospital.run("timeout_seconds = 1") { hospital in
      await #expect(throws: AssociationError.released) {
        try await hospital.call { _ = try await $0.receiveCommand() }
      }
    }
  }

  @Test func theQueryIsTheBestObjectThatCanBeUsed() async throws {
    try await Hospital.run("purpose = 'teaching'") { hospital in
      var objects = (1...6).map { slice($0) }
      for at in 0..<3 { objects[at].set(.imageType, "ORIGINAL\\PRIMARY\\LOCALIZER") }
      for at in 3..<6 { objects[at].set(.seriesUID, at == 5 ? "5" : "4") }
      objects[5].set(.numberOfFrames, 3)
      hospital.change { $0.damaged = ["3.6"] }
      // Without a quiet time, only the open association holds the study together.
      try await hospital.send(objects, to: "SIMILAR")
      await eventually { hospital.gateway.status.waitingQueries == 0 }
      #expect(hospital.state.queries.map { $0.prefix(3) } == ["3.6", "3.5"])
      #expect(hospital.state.archived.count == 1)
    }
  }
}
