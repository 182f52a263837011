import Base
import Dicom
import Enrollment
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import DicomNetwork
@testable import Gateway

/// `pacs sync` and `pacs proof` with archives that cut, miscount, fail and change.
@Suite(.calls) struct ComparisonTests {
  @Test(arguments: [(Status.success, false), (.cancelled, false), (.outOfResources, true)])
  func allStudiesArriveFromAPACSThatCutsItsLists(ending: Status, refuses: Bool) async throws {
    try await Hospital.run { hospital throws in
      hospital.change {
        $0.habits.limit = (6, ending)
        $0.habits.refusesLongLists = refuses
      }
      hospital.archive((1...8).flatMap { study($0, time: "000000") })
      hospital.archive((9...12).flatMap { study($0, date: "202101\($0 + 10)") })
      hospital.archive(study(90, time: "") + study(91, date: "", time: "", patient: "z-7"))
      #expect(try await hospital.sync().allSatisfy { $0.problem.isEmpty })
      #expect(hospital.state.stored.count == 14)
    }
  }

  @Test func smallStudiesAreListedTogether() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive((1...12).flatMap { study($0, objects: 2) })
      #expect(try await hospital.sync(.list).map(\.missing) == Array(repeating: 2, count: 12))
      // Each of three batches is listed at the beginning and at the end.
      #expect(hospital.state.finds.count { $0 == "IMAGE" } == 6)
    }
  }

  @Test func studiesThatNoKeyTellsApartAreReported() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.limit = (6, .success) }
      hospital.archive((1...7).flatMap { study($0, patient: "P1") })
      let cut = try await hospital.sync().filter(\.isCut)
      #expect(cut.map(\.date).sorted() == ["", "20200105"])
    }
  }

  @Test func aPACSThatMatchesNoRangeIsAskedForEachDay() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.matchesRanges = false }
      hospital.archive(study(1))
      let request = ComparePacsRequest(kind: .fetch, since: "20200101", until: "20200109")
      #expect(try await hospital.replies(to: request).flatMap(\.studies).map(\.fetched) == [1])
    }
  }

  @Test(arguments: [true, false], [true, false])
  func aCutListOfInstancesIsCompleted(hasCounts: Bool, hasNumbers: Bool) async throws {
    try await Hospital.run { hospital throws in
      hospital.change {
        $0.habits.limit = (10, .success)
        $0.habits.count = { hasCounts ? $0 : nil }
      }
      let objects = study(1, objects: 13)
      hospital.archive(hasNumbers ? objects : objects.map { $0.with(.instanceNumber, "") })
      #expect(try await hospital.sync().map { [$0.instances, $0.fetched] } == [[13, 13]])
      // Without numbers only a move shows the objects, and a proof moves just the listed ones.
      #expect(try await hospital.proof().bool("complete") == hasNumbers)
    }
  }

  @Test func aPACSThatFindsNothingInAWideRangeHidesNoStudy() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.earliestDate = "19000101" }
      hospital.archive(study(1) + study(2, date: "19000102"))
      #expect(try await hospital.sync().map(\.fetched) == [1, 1])
    }
  }

  @Test(arguments: [nil, 12] as [Int?])
  func aCutListHidesNeitherASecondEchoNorWhatACountLeavesOut(stated: Int?) async throws {
    try await Hospital.run { hospital throws in
      hospital.change {
        $0.habits.limit = (10, .success)
        $0.habits.count = { $0 == 1 ? 1 : stated }
      }
      let objects = study(1, objects: stated == nil ? 10 : 14)
      hospital.archive(Array(objects.prefix(stated ?? 10)))
      _ = try await hospital.sync()
      hospital.archive(objects.map { $0.with(.instanceUID, "4" + $0.short(.instanceUID)) })
      #expect(try await hospital.proof().bool("complete") == false)
      _ = try await hospital.sync()
      #expect(hospital.state.stored.count == hospital.state.archived.count)
    }
  }

  @Test(arguments: [{ $0 }, { _ in nil }, { _ in 1 }] as [@Sendable (Int) -> Int?])
  func aStudyThatGrowsDuringAProofIsComparedAgain(count: @escaping @Sendable (Int) -> Int?)
    async throws
  {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.count = count }
      hospital.archive(study(1))
      _ = try await hospital.sync()
      hospital.change { $0.habits.lateGrowth = study(1, objects: 2) }
      let proof = try await hospital.proof(quick: true)
      #expect(proof.causes == ["not_fetched"] && proof.string("verdict") == "not_complete")
      #expect(proof["listed"] == .object(["studies": 1, "series": 1, "objects": 2]))
    }
  }

  @Test(arguments: [
    (DicomTag.studyTime, "130000"), (.seriesDescription, "left knee"), (.modality, "CT"),
    (.seriesNumber, "7"), (.instanceNumber, "7"),
  ])
  func aCorrectionThatKeepsAllUIDsIsNamedAndFetched(tag: DicomTag, value: String) async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      _ = try await hospital.sync()
      hospital.archive(study(1).map { $0.with(tag, value) })
      #expect(try await hospital.proof(quick: true).causes == ["outdated"])
      #expect(try await hospital.sync().map(\.fetched) == [1])
      let proof = try await hospital.proof(quick: true)
      #expect(proof.string("verdict") == "lists_agree" && proof.causes.isEmpty)
      #expect(proof["not_compared"]?.text.contains("a correction of pixels") == true)
    }
  }

  @Test func aSeriesThatThePACSListsDifferentlyHidesNoCorrectionOfAnother() async throws {
    try await Hospital.run { hospital throws in
      let other = study(1)[0].with(.seriesUID, "2.9").with(.instanceUID, "3.9")
      hospital.archive(study(1) + [other])
      _ = try await hospital.sync()
      hospital.change { $0.habits.listed = [.patientName: "Other"] }
      hospital.archive([other.with(.patientName, "Other")])
      #expect(try await hospital.sync().map(\.fetched) == [1])
    }
  }

  @Test func aStudyWithoutDateAndPatientIDIsFoundByItsName() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.limit = (3, .cancelled) }
      let dated = (1...4).flatMap { study($0, date: "2021011\($0)") }
      let all = dated + study(9, date: "", time: "", patient: "")
      hospital.archive(zip(all, "ABCDE").map { $0.with(.patientName, "\($1)") })
      _ = try await hospital.sync()
      #expect(hospital.state.stored.count == 5)
      let limits = try await hospital.proof()["not_compared"]?.text
      #expect(limits?.contains("those without Patient ID and name,") == true)
    }
  }

  @Test func aCorrectionThatTheOwnerDropsIsNotBlamedOnThePACS() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      _ = try await hospital.sync()
      hospital.archive(study(1).map { $0.with(.patientName, "Former") })
      hospital.change { $0.corrected = ["3.1.1"] }
      _ = try await hospital.sync()
      #expect(try await hospital.proof(quick: true).causes == ["dropped"])
      #expect(try await hospital.proof().causes == ["differs"])
    }
  }

  @Test func aCountThatIsTooHighNeverEndsAsComplete() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.count = { $0 == 2 ? 3 : $0 } }
      hospital.archive(study(1, objects: 2))
      let result = try #require(await hospital.sync().first)
      #expect(result.fetched == 2 && result.problem.contains("states 3 objects, but lists 2"))
      #expect(try await hospital.proof().causes == ["not_listed"])
    }
  }

  @Test(arguments: PACSHabits.Failure.allCases)
  func anUnreadableObjectIsNamedAndHidesNoOther(failure: PACSHabits.Failure) async throws {
    try await Hospital.run { hospital throws in
      hospital.change {
        $0.habits.unreadable = ["3.1.2"]
        $0.habits.failure = failure
      }
      hospital.archive(study(1, objects: 4) + study(2))
      #expect(try await hospital.sync().map(\.fetched) == [3, 1])
      let proof = try await hospital.proof()
      #expect(proof.bool("complete") == false && proof.causes == ["not_sent"])
      #expect(proof.objects("differences")?[0]["instance_uids"] == JSONValue(["3.1.2"]))
    }
  }

  @Test func aStudyThatGrowsDuringItsMoveIsFetchedWhole() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      hospital.change { $0.habits.growth = study(1, objects: 2) }
      #expect(try await hospital.sync().map { [$0.instances, $0.fetched] } == [[2, 2]])
    }
  }

  @Test func anObjectThatTheArchiveRefusesIsNotFetched() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      hospital.change { $0.failures["3.1.1"] = RPCError(.invalidArgument, "no") }
      #expect(try await hospital.sync().map { [$0.missing, $0.fetched] } == [[1, 0]])
      #expect(try await hospital.proof().causes == ["refused"])
    }
  }

  @Test func aCorrectionInThePACSReplacesAllFilesOfItsStudy() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1, objects: 3))
      _ = try await hospital.sync()
      hospital.archive(study(1, objects: 3, patient: "P7"))
      #expect(try await hospital.proof(quick: true).causes == ["outdated"])
      #expect(try await hospital.sync().map(\.fetched) == [3])
      #expect(try await hospital.proof().bool("complete") == true)
    }
  }

  @Test(arguments: [(DicomTag.patientID, "misplaced"), (.patientName, "listed_differently")])
  func aCorrectionOfTheDatabaseAloneCostsOneObjectAndIsNamed(tag: DicomTag, cause: String)
    async throws
  {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1, objects: 3))
      _ = try await hospital.sync()
      hospital.change { $0.habits.listed = [tag: "Other"] }
      #expect(try await hospital.sync().map(\.fetched) == [0])
      #expect(hospital.state.moved.count == 4)
      let proof = try await hospital.proof()
      #expect(proof.causes == [cause] && proof.bool("complete") == (tag == .patientName))
    }
  }

  @Test func aProofReadsTheFilesAndNamesNothingErased() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1) + study(2) + study(3))
      hospital.change {
        $0.barred = ["P102": StoreReply(dropped: "erased")]
        $0.removed = ["3.3.1"]
      }
      _ = try await hospital.sync()
      #expect(try await hospital.proof().bool("complete") == true)
      hospital.change { $0.rotten = ["3.1.1"] }
      let proof = try await hospital.proof()
      #expect(proof.causes == ["unreadable", "removed", "erased"])
      #expect(proof.bool("complete") == false && !proof.line.contains("\"1.2\""))
      #expect(Set(hospital.state.moved) == ["3.1.1"])
    }
  }

  @Test func aProofSaysThatThePACSWasAway() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.rejections = 2 }
      await #expect(throws: RPCError.self) { try await hospital.sync() }
      let proof = try await hospital.proof()
      #expect(proof.bool("complete") == false)
      #expect(proof.string("interruption")?.contains("rejected") == true)
    }
  }

  @Test func aProofIsSignedWithItsPageInWhichUIDsStayText() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive([study(1)[0].with(.instanceUID, "<b>1")])
      let replies = try await hospital.replies(to: ComparePacsRequest(kind: .proof))
      let statement = replies.flatMap(\.statement)
      let page = replies.flatMap(\.page)
      let own = replies.map(\.certificates).joined().split(separator: "-----\n-----")[0] + "-----\n"
      let key = try #require(Certificate(pem: String(own))).publicKey
      #expect(key.isValid(replies.flatMap(\.signature), for: statement))
      #expect(JSONObject(parsing: statement)?.string("page_sha256") == sha256(page).hex)
      #expect(String(decoding: page, as: UTF8.self).contains("object &lt;b&gt;1"))
    }
  }

  @Test func aComparisonOutlastsItsCallAndOnlyItsPersonFollowsIt() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      let mirrors = hospital.gateway.mirrors
      let request = ComparePacsRequest(kind: .fetch)
      let id = try await mirrors.requested.begin(
        mirrors.comparison(request, mirrors.all[0].remote, for: "ada"), for: "ada")
      var replies: [ComparePacsReply] = []
      try await mirrors.requested.follow(id, as: "ada", for: .zero) { replies.append($0) }
      await #expect(throws: RPCError.self) {
        try await mirrors.requested.follow(id, as: "eve", for: .zero) { _ in }
      }
      try await mirrors.requested.follow(id, as: "ada", for: .hours(1)) { replies.append($0) }
      #expect(replies.flatMap(\.studies).map(\.fetched) == [1] && replies.last?.isLast == true)
    }
  }
}

extension Hospital {
  func proof(quick: Bool = false) async throws -> JSONObject {
    let replies = try await replies(to: ComparePacsRequest(kind: .proof, readsContent: !quick))
    return try #require(JSONObject(parsing: replies.flatMap(\.statement)))
  }
}

extension JSONObject {
  var causes: [String] {
    (objects("differences") ?? []).compactMap { $0.string("cause") }
  }
}
