import Base
import ImageTestSupport
import Messages
import RPC
import SentenceModel
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserListing

/// A sentence model that knows three meanings, and remembers what it was given.
private final class ThreeMeanings: SentenceEmbedder {
  let name = "three meanings"
  let leastSimilarity: Float = 0.4
  let texts = Locked<[String]>([])

  func vectors(of texts: [String]) -> [SentenceVector] {
    self.texts.withLock { $0 += texts }
    return texts.map { text in
      let meanings = [
        ["water", "effusion", "fluid"], ["heart", "cardiomegaly"], ["shock", "defibrillator"],
      ]
      return SentenceVector(meanings.map { $0.contains { text.contains($0) } ? 1 : 0 })
    }
  }
}

/// The series that a search by words lists below its matches.
@Suite(.calls) struct ApartTests {
  private let model = ThreeMeanings()
  private let fixture: UserFixture

  init() async throws {
    fixture = try UserFixture(sentences: model)
    let reports = [
      "Left effusion.", "Possible effusion.", "Effusion uitgesloten.", "No effusion.",
      "Free fluid on the left. Cardiomegaly.", "Free fluid on the right.",
      "Fluid in the stomach. No effusion.", "Possible free fluid.",
    ]
    for (patient, text) in zip(1..., reports) {
      try await fixture.store(
        TestImages.png(patient), patient: "\(patient)", labels: ["report": text])
    }
  }

  private func embedAll() async throws {
    let index = await fixture.core.site.currentIndex(timeout: Wait.standardLimit).index
    let meanings = try #require(
      try fixture.feature(ListingFeature.self).meanings[fixture.core.site])
    try await meanings.scan(index)
    while try await meanings.advance(with: index) {}
  }

  /// Returns the patients of the matches, and those of each reason.
  private func list(_ filter: SeriesFilter) async throws -> (
    patients: [String: String], reply: ListSeriesReply
  ) {
    let call = try await fixture.client.open(ImageUserMethods.listSeries, fixture.options)
    try await call.sendLast(ListSeriesRequest(filter: filter, purpose: .care, withApart: true))
    let reply = try #require(await call.receiveMessage())
    #expect(try await call.receiveMessage() == nil)
    var matches: [ApartSeries] = []
    for case .series(let series) in reply.items.compactMap(\.item) {
      matches.append(ApartSeries(reason: "match", series: series))
    }
    let patients = Dictionary(grouping: matches + reply.apart, by: \.reason).mapValues {
      $0.compactMap { $0.series?.central?.metadata?.shownPatient }.sorted().joined()
    }
    return (patients, reply)
  }

  @Test func suspicionsOtherLanguagesAndOtherWordingAreNoMatches() async throws {
    let before = try await list(.init(text: "effusion"))
    #expect(before.patients == ["match": "1", "suspected": "2", "unknown": "3"])
    #expect(before.reply.apartCounts?.unembedded == 5)
    try await embedAll()
    for filter in [SeriesFilter(text: "effusion"), SeriesFilter(find: "effusion")] {
      let (patients, reply) = try await list(filter)
      #expect(patients == ["match": "1", "suspected": "2", "unknown": "3", "related": "56"])
      #expect(reply.apartCounts == ApartCounts(suspected: 1, unknown: 1, hasSentenceModel: true))
      #expect(reply.listed?.series == 1)
      #expect(
        reply.apart.flatMap { $0.series?.clauseVerdicts ?? [] }
          == ["suspected", "unknown", "affirmed", "affirmed"])
    }
    #expect(try await fixture.patients(.init(text: "water")).isEmpty)
    #expect(!model.texts.withLock { $0 }.contains { $0.contains("possible") })
    await fixture.stop()
  }

  @Test func theFilterVerdictSelectsWhatIsApart() async throws {
    #expect(
      try await list(.init(text: "effusion", verdicts: ["affirmed", "suspected"])).patients
        == ["match": "12", "unknown": "3"])
    #expect(try await fixture.patients(.init(text: "effusion", verdicts: ["suspected"])) == ["2"])
    let unread = try await list(.init(text: "effusion, no cardiomegaly")).patients
    #expect(unread == ["match": "1", "suspected": "2", "unknown": "3"])
    let absent = try await list(.init(patients: ["2", "3", "4"], text: "no effusion"))
    #expect(absent.patients == ["match": "4"])
    #expect(
      try await fixture.series(.init(patients: ["4"], text: "no effusion"))[0].clauseVerdicts == [
        "denied"
      ])
    await #expect(throws: RPCError.self) {
      try await fixture.series(.init(text: "effusion", verdicts: ["denied"]))
    }
    await fixture.stop()
  }

  @Test func relatedSeriesMeetTheRestOfTheFilter() async throws {
    try await embedAll()
    for (filter, related) in [
      (SeriesFilter(text: "left water"), "157"), (.init(text: "water, big heart"), "5"),
      (.init(text: "water, cardiomegaly"), "5"), (.init(text: "water, no cardiomegaly"), "167"),
      (.init(patients: ["6"], text: "water"), "6"), (.init(text: "\"water\""), nil),
    ] {
      #expect(try await list(filter).patients["related"] == related, "\(filter.text)")
    }
    await fixture.stop()
  }

  @Test func theListsLeadToAWordThatTheModelDoesNotKnow() async throws {
    try await fixture.store(
      TestImages.png(9), patient: "9", labels: ["report": "There is a pacemaker."])
    try await embedAll()
    #expect(try await list(.init(text: "shock box")).patients == ["related": "9"])
    await fixture.stop()
  }

  @Test func withheldAndRemovedPatientsLeaveAtOnce() async throws {
    try await embedAll()
    try await fixture.site.withhold("5")
    let sixth = try await fixture.series(.init(patients: ["6"]))[0].central?.fileID
    try await fixture.remove(#require(FileID(sixth ?? [])))
    #expect(try await list(.init(text: "water")).patients == ["related": "17"])
    // Their vectors are gone, so a return has to embed the clauses again.
    try await embedAll()
    model.texts.withLock { $0 = [] }
    try await fixture.site.withhold("5", false)
    try await embedAll()
    #expect(Set(model.texts.withLock { $0 }) == ["free fluid on the left", "cardiomegaly"])
    await fixture.stop()
  }
}
