import Base
import Dicom
import DicomNetwork
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

/// What the gateway's disk shows, and what an erasure takes from it.
@Suite(.calls) struct SpoolErasureTests {
  private let outage = RPCError(.unavailable, "no master")
  private let settings = "purpose = 'teaching'"

  private func object(_ number: Int, of patient: String) -> DataSet {
    var object = slice(number)
    object.set(.patientID, patient)
    object.set(.studyUID, "1.\(number)")
    object.set(.seriesUID, "2.\(number)")
    return object
  }

  private func askForCommitment(_ numbers: [Int], at hospital: Hospital) async throws {
    var request = DataSet([.transactionUID: "7.4711.\(numbers[0])"])
    let items = numbers.map {
      DataSet([.referencedClassUID: privateClass, .referencedInstanceUID: "3.\($0)"])
    }
    request.set(.referencedInstances, items: items)
    try await hospital.call(SOPClass.commitment) {
      try await $0.call(Command(.action, Syntax(SOPClass.commitment)), request)
    }
  }

  /// Gives the gateway a refused object, a waiting object and a query of each patient, with the
  /// numbers 1 to 3 and 11 to 13. The PACS takes no answer and no report.
  private func fill(_ hospital: Hospital) async throws {
    hospital.change {
      $0.rejections = .max
      for uid in ["3.1", "3.11"] { $0.failures[uid] = RPCError(.invalidArgument, "of ALBERS") }
      for uid in ["3.2", "3.12"] { $0.failures[uid] = outage }
    }
    for (first, patient) in [(1, "ALBERS"), (11, "BRANDT")] {
      try await hospital.send([object(first, of: patient), object(first + 1, of: patient)])
      try await hospital.send([object(first + 2, of: patient)], to: "SIMILAR")
    }
    await eventually { hospital.gateway.status.refusedObjects == 2 }
  }

  private func purge(_ hospital: Hospital, wholeSite: Bool = false) async throws -> [String] {
    var bulletin = Bulletin()
    bulletin.erasures = [PendingErasure(number: 1, wholeSite: wholeSite)]
    hospital.gateway.follow(bulletin)
    return try await hospital.gateway.purge(erasuresOf: ["main"], through: 0)
  }

  @Test func theDiskHasNothingPlainAndNoKeyAndTheGatewayReceivesAlone() async throws {
    try await Hospital.run(settings) { hospital in
      try await fill(hospital)
      try await askForCommitment([2], at: hospital)
      hospital.change { $0.siteError = outage }
      try await hospital.restart(settings)
      try await hospital.send([object(4, of: "ALBERS")])
      try await hospital.restart(settings)
      for text in ["ALBERS", "BRANDT", "7.4711", privateClass] { #expect(!hospital.disk.has(text)) }
      #expect(!hospital.disk.paths.contains { $0.hasSuffix(".bare") })
      let locked = hospital.gateway.status
      #expect((locked.waitingObjects, locked.refusedObjects, locked.waitingQueries) == (3, 2, 2))
      #expect(hospital.gateway.services.forwarder.retry([]) == 0)
      await eventually { hospital.gateway.status.problems.contains { $0.contains("their key") } }

      hospital.change {
        $0.siteError = nil
        $0.failures = [:]
        $0.rejections = 0
      }
      await eventually { hospital.state.reports.count == 1 && hospital.state.archived.count == 2 }
      await eventually { hospital.state.stored.keys.sorted() == ["3.12", "3.2", "3.4"] }
      #expect(hospital.gateway.status.refused.allSatisfy { $0.reason.contains("of ALBERS") })
    }
  }

  @Test func anErasureTakesAllOfOnePatientAndNothingOfAnother() async throws {
    try await Hospital.run(settings) { hospital in
      try await fill(hospital)
      for numbers in [[2], [5, 12], [12]] { try await askForCommitment(numbers, at: hospital) }
      hospital.change {
        $0.erasedPatients = ["ALBERS"]
        $0.erased = ["3.5"]
      }
      #expect(try await purge(hospital) == [])
      let status = hospital.gateway.status
      #expect((status.waitingObjects, status.refusedObjects, status.waitingQueries) == (1, 1, 1))

      try await hospital.restart(settings)
      #expect(hospital.gateway.services.commitments.instanceUIDs == ["3.12", "3.12"])
      hospital.change {
        $0.failures = [:]
        $0.rejections = 0
      }
      #expect(hospital.gateway.services.forwarder.retry([]) == 1)
      await eventually { hospital.disk.paths.allSatisfy { $0.hasPrefix("/spool/keys/") } }
      #expect(hospital.state.stored.keys.sorted() == ["3.11", "3.12"])
      #expect(hospital.state.archived.values.map { $0.string(.patientID) } == ["BRANDT"])
      // The request that has lost an instance must not look like a full success.
      let reports = hospital.state.reports.map {
        "\($0.string(.transactionUID) ?? "") \($0.items(.referencedInstances).count)"
      }
      #expect(reports.sorted() == ["7.4711.12 1", "7.4711.5 1"])
      #expect(hospital.state.eventTypes.sorted() == [1, 2])
    }
  }

  @Test func aComputedAnswerToAnErasedQueryIsNotSent() async throws {
    try await Hospital.run(settings) { hospital in
      try await fill(hospital)
      await eventually { hospital.state.queries.count == 2 }
      hospital.change { $0.erasedPatients = ["ALBERS"] }
      _ = try await purge(hospital)
      await eventually { hospital.log.text.contains("officers have erased the query") }
      hospital.change { $0.rejections = 0 }
      await eventually { hospital.gateway.status.answers == 1 }
      #expect(hospital.state.archived.values.map { $0.string(.patientID) } == ["BRANDT"])
    }
  }

  @Test func aDoubtIsRemarkedAndAnAbsentOwnerDelaysTheReceipt() async throws {
    try await Hospital.run(settings) { hospital in
      hospital.change { $0.siteError = outage }
      #expect(try await purge(hospital) == [], "an empty spool needs no owner")
      hospital.change { $0.siteError = nil }
      try await fill(hospital)
      hospital.change { $0.doubtfulPatients = ["BRANDT"] }
      #expect(try await purge(hospital).first?.hasPrefix("3 objects in its spool may be") == true)
      hospital.change { $0.siteError = outage }
      await #expect(throws: RPCError.self) { try await purge(hospital) }
      try await hospital.restart(settings)
      await #expect(throws: RPCError.self) { try await purge(hospital) }
      #expect(hospital.gateway.status.refusedObjects == 2)

      #expect(try await purge(hospital, wholeSite: true) == [])
      #expect(hospital.disk.paths.allSatisfy { $0.hasPrefix("/spool/keys/") })
    }
  }
}
