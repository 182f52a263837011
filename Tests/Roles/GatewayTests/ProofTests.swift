import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

/// The proof that compares contents.
@Suite(.calls) struct ProofTests {
  private static let laterality = DicomTag(0x0020, 0x0060, .cs)

  @Test func equalFilesAreFetchedButNotStoredAgain() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1, objects: 2) + study(2))
      _ = try await hospital.sync()
      let streams = hospital.state.streams
      let replies = try await hospital.replies(to: .init(kind: .proof, readsContent: true))
      let proof = try #require(JSONObject(parsing: replies.flatMap(\.statement)))
      #expect(proof.string("verdict") == "complete" && proof.integer("compared_objects") == 3)
      #expect(hospital.state.moved.count == 6 && hospital.state.streams == streams)
      #expect(replies.map(\.comparedObjects).reduce(0, +) == 3)
    }
  }

  @Test func aCorrectionThatNoListShowsIsTakenOrNamed() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      _ = try await hospital.sync()
      let corrected = study(1)[0].with(Self.laterality, "R")
      hospital.archive([corrected])
      var proof = try await hospital.proof()
      #expect(proof.bool("complete") == true && proof.integer("corrected_objects") == 1)
      #expect(hospital.state.stored["3.1.1"] == corrected.bytes)

      hospital.archive([corrected.with(Self.laterality, "L")])
      hospital.change { $0.failures["3.1.1"] = RPCError(.invalidArgument, "other pixels") }
      proof = try await hospital.proof()
      #expect(proof.bool("complete") == false && proof.causes == ["differs"])
    }
  }

  @Test func aStoredObjectThatThePACSCannotSendIsNotProved() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1, objects: 2))
      _ = try await hospital.sync()
      hospital.change { $0.habits.unreadable = ["3.1.1"] }
      let proof = try await hospital.proof()
      #expect(proof.causes == ["not_sent"] && proof.integer("compared_objects") == 1)
    }
  }

  @Test(arguments: [false, true])
  func aProofContinuesAfterAStopUnlessItMustRestart(restarts: Bool) async throws {
    try await Hospital.run { hospital throws in
      hospital.archive((1...3).flatMap { study($0) })
      _ = try await hospital.sync()
      hospital.change { $0.readsLeft = 1 }
      #expect(try await hospital.proof().string("interruption") == "no master")
      try await hospital.restart()
      hospital.change {
        $0.readsLeft = .max
        $0.moved = []
      }
      var request = ComparePacsRequest(kind: .proof, readsContent: true)
      request.restarts = restarts
      let replies = try await hospital.replies(to: request)
      let proof = try #require(JSONObject(parsing: replies.flatMap(\.statement)))
      #expect(proof.bool("complete") == true && proof.integer("compared_objects") == 3)
      #expect(replies.contains { $0.resumedFromMilliseconds > 0 } == !restarts)
      #expect(hospital.state.moved.count == (restarts ? 3 : 2))

      hospital.change { $0.moved = [] }
      _ = try await hospital.proof()
      #expect(hospital.state.moved.count == 3)
    }
  }

  @Test func aQuickProofNeverSaysComplete() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      _ = try await hospital.sync()
      let replies = try await hospital.replies(to: ComparePacsRequest(kind: .proof))
      let proof = try #require(JSONObject(parsing: replies.flatMap(\.statement)))
      #expect(proof.bool("complete") == false && ProofVerdict(of: proof) == .listsAgree)
      let page = String(decoding: replies.flatMap(\.page), as: UTF8.self)
      #expect(page.contains("<b>Lists agree; contents not compared") && !page.contains("Complete"))
      #expect(hospital.state.moved.count == 1)
    }
  }

  @Test func aProofOfAnEarlierVersionHasComparedOnlyLists() {
    let restated = ProofVerdict.restating(["complete": .bool(true), "bytes_read": .bool(true)])
    #expect(restated.bool("complete") == false && restated.string("verdict") == "lists_agree")
    #expect(ProofVerdict(of: ["complete": .bool(false)]) == .notComplete)
  }
}
