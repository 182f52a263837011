import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Keys
@testable import OwnerCore
@testable import OwnerPixels

/// A diagnosis with unknown words leaves only after a person has approved it.
@Suite(.calls, .teardown) struct DiagnosisApprovalTests {
  private let fixture: OwnerFixture
  private static let rare = "Zwackelmann lesion"

  init() throws { fixture = try OwnerFixture().reviewer }

  private func store(_ number: Int, _ diagnosis: String, name: String = "Albers^Anna") async throws
    -> StoreReply
  {
    let file = slice(
      number, [.studyUID: "1.8.\(number)", .patientID: "P-\(number)00", .patientName: name])
    let labels = [Label(key: Label.diagnosis, value: diagnosis)]
    return try await fixture.store(file.file(), name: "a.dcm", labels: labels, into: "research")
  }

  /// Returns the diagnoses that leave. Another site and a researcher must get the same ones.
  private func leaving(_ stored: StoreReply) async throws -> [String] {
    let far = try await fixture.fetchElsewhere(stored.fileID).metadata.labels
    let keys = KeyRing(pseudonymised: TestImages.keys())
    #expect(try await fixture.fetch(stored.fileID, keys: keys).metadata.labels == far)
    return far.values(of: Label.diagnosis)
  }

  private func listed() async throws -> [ReviewDiagnosis] {
    try await fixture.site.review.overview().diagnoses
  }

  @Test func knownWordsLeaveAtOnceAndUnknownOnesWaitWithTheirCount() async throws {
    #expect(try await leaving(store(1, "meniscal tear")) == ["meniscal tear"])
    for number in 2...3 { #expect(try await leaving(store(number, Self.rare)) == []) }
    #expect(try await leaving(store(4, "Zwackelmann")) == [])
    #expect(
      try await listed() == [
        ReviewDiagnosis(value: Self.rare, count: 2),
        ReviewDiagnosis(value: "Zwackelmann", count: 1),
      ])
  }

  @Test func anApprovalReachesStoredAndLaterLabelsAndItsUndoWithdrawsThem() async throws {
    let early = try await store(1, Self.rare)
    let other = try await store(2, "Hotzenplotz sign")
    let command = try await fixture.decide(.release, diagnosis: Self.rare)
    let late = try await store(3, Self.rare.uppercased())
    #expect(try await leaving(early) == [Self.rare])
    #expect(try await leaving(late) == [Self.rare.uppercased()])
    #expect(try await leaving(other) == [])
    #expect(try await listed().map(\.verdict) == [.unspecified, .release])

    try await fixture.undo(command)
    for stored in [early, late] { #expect(try await leaving(stored) == []) }
    #expect(
      try await fixture.site.review.history(limit: 9).map(\.change).sorted()
        == ["approved", "no longer decided"].map { "diagnosis '\(Self.rare)': \($0)" })
    #expect(try await fixture.undo(command).entries.isEmpty)
  }

  @Test(arguments: [SubjectLevel.study, .series, .file])
  func anApprovalHoldsAtEachLevelAndOnlyForItsValue(level: SubjectLevel) async throws {
    let stored = try await fixture.store(slice(), into: "research")
    try await fixture.label(
      .id(stored.fileID), ["diagnosis": "Hotzenplotz", "diagnosis": Self.rare], level: level)
    try await fixture.decide(.release, diagnosis: Self.rare)
    #expect(try await leaving(stored) == [Self.rare])
    let relabelled = try await fixture.label(
      .id(stored.fileID), ["diagnosis": "glioma", "diagnosis": "Dimpfelmoser"], level: level)
    #expect(try await leaving(stored) == ["glioma"])
    // The former labels return, but their approval has ended meanwhile.
    try await fixture.decide(.block, diagnosis: Self.rare)
    try await fixture.undo(relabelled.command)
    #expect(try await leaving(stored) == [])
  }

  @Test func aValueThatNamesItsPatientNeverLeavesAndCannotBeApproved() async throws {
    let own = try await store(1, Self.rare, name: "Zwackelmann^Petra")
    #expect(try await listed() == [])
    let refusal = await refusalOf { try await fixture.decide(.release, diagnosis: Self.rare) }
    #expect(refusal?.reason == .notStored)
    let other = try await store(2, Self.rare)
    try await fixture.decide(.release, diagnosis: Self.rare)
    #expect(try await [leaving(own), leaving(other)] == [[], [Self.rare]])
  }

  @Test func aBlockedValueIsStoredOnlyAsAToken() async throws {
    _ = try await store(1, Self.rare)
    try await fixture.decide(.block, diagnosis: Self.rare)
    #expect(try await listed() == [ReviewDiagnosis(value: Self.rare, count: 1, verdict: .block)])
    var titles: [String] = []
    try await fixture.owner.forEach(ReviewDecision.self, .background()) { titles.append($0.title) }
    #expect(titles == [""])
  }

  @Test func theValuesOfRemovedFilesAndWithheldPatientsAreNotShown() async throws {
    try await fixture.remove(store(1, Self.rare).fileID)
    _ = try await store(2, Self.rare)
    try await fixture.withhold("P-200")
    #expect(try await listed() == [])
  }

  @Test func aLabelThatRacesWithTheEndOfItsApprovalDoesNotLeave() async throws {
    _ = try await store(1, Self.rare)
    let late = try await store(2, "glioma")
    try await fixture.decide(.release, diagnosis: Self.rare)
    try await fixture.race(at: MasterCloudMethods.commit) { [fixture] in
      try await fixture.label(.id(late.seriesID), ["diagnosis": Self.rare])
    } with: {
      try await fixture.decide(.unspecified, diagnosis: Self.rare)
    }
    #expect(try await leaving(late) == [])
  }

  @Test func theJobCompletesAnApprovalThatALostDaemonHasLeft() async throws {
    let stored = try await store(1, Self.rare)
    let committer = Committer(.review, at: fixture.owner, .background())
    try await committer.attempting { draft in
      let token = draft.naming.token(ofDiagnosis: Self.rare)
      draft[.decision(token)].set(
        ReviewDecision(scope: .diagnosis, subject: token, verdict: .release), parent: nil)
      try await draft.followDecisions()
      try await committer.commit(draft)
    }
    #expect(try await leaving(stored) == [])
    try await fixture.pass("review")
    #expect(try await leaving(stored) == [Self.rare])
  }

  @Test func theUpgradeExaminesTheDiagnosesOfFormatOne() async throws {
    let values = ["glioma", "meniscal tear", "Zwackelmann", "tear of Anna Albers"]
    var stored: [StoreReply] = []
    for (number, value) in zip(1..., values) {
      let file = slice(number, Person.anna.with([.studyUID: "1.8.\(number)"])).file()
      let labels = [Label(key: Label.diagnosis, value: value)]
      stored.append(try await fixture.storeInFormatOne(file, labels: labels, into: "research"))
    }
    try await fixture.pass("reports")
    var all: [String] = []
    for one in stored { all += try await leaving(one) }
    #expect(all == ["glioma", "meniscal tear"])
    #expect(try await listed().map(\.value) == ["Zwackelmann"])
  }

  @Test func onlyAPersonWhoSeesOriginalsAndChangesDataDecides() async throws {
    let stored = try await store(1, Self.rare)
    let command = try await fixture.decide(.release, diagnosis: Self.rare)
    let others: [Set<Role>] = [[.uploader], [.reader], [.researcher], [.researcher, .uploader]]
    for roles in others {
      let review = try fixture.called(by: roles, "other").site.review
      #expect(await refusalOf { _ = try await review.overview() }?.code == .permissionDenied)
    }
    let undone = try await fixture.called(by: .uploader, "other").undo(command)
    #expect(undone.entries.map(\.isKept) == [true])
    #expect(try await leaving(stored) == [Self.rare])
  }
}
