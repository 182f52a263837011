import Base
import Dicom
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

/// Archives that answer a wide question with success and no match.
@Suite(.calls) struct HiddenListTests {
  private static let today = Int(Runtime.clock.wallMilliseconds() / 86_400_000)

  private static func date(daysAgo: Int) -> String { CalendarDay(number: today - daysAgo).text }

  private let studies = [20, 45, 900].flatMap { study($0, date: date(daysAgo: $0)) }

  private func gaps(of proof: JSONObject) -> String {
    (proof.objects("gaps") ?? []).compactMap { $0.string("text") }.joined()
  }

  private func proof(_ hospital: Hospital, since: String = "", until: String = "") async throws
    -> JSONObject
  {
    let request = ComparePacsRequest(
      kind: .proof, since: since, until: until, withoutUndated: true, readsContent: true)
    return try #require(
      JSONObject(parsing: await hospital.replies(to: request).flatMap(\.statement)))
  }

  @Test(arguments: [730, 31])
  func aPACSThatAnswersOnlyNarrowRangesIsCopiedByThem(widest: Int) async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.hides = { days, _ in days ?? .max > widest } }
      hospital.archive(studies)
      let period = (since: Self.date(daysAgo: 1000), until: Self.date(daysAgo: 0))
      var proof = try await proof(hospital, since: period.since, until: period.until)
      #expect(proof.bool("complete") == false)
      #expect(proof["listed"] == .object(["studies": 3, "series": 3, "objects": 3]))

      let request = ComparePacsRequest(kind: .fetch, since: period.since, until: period.until)
      let problems = try await hospital.replies(to: request).flatMap(\.studies).filter(\.isCut)
      #expect(hospital.state.stored.count == 3)
      #expect(problems.map { $0.problem.contains("may have undated ones") } == [true])
      proof = try await self.proof(hospital, since: period.since, until: period.until)
      #expect(proof.bool("complete") == true)
    }
  }

  @Test func aPACSThatHidesOnlyItsWholeListIsSearchedByPatient() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.hides = { days, matches in days == nil && matches == 4 } }
      // No character is in all four Patient IDs.
      hospital.archive(studies + study(1, date: "", patient: "z-7"))
      #expect(try await hospital.sync().allSatisfy { $0.problem.isEmpty })
      #expect(hospital.state.stored.count == 4)
    }
  }

  @Test(arguments: [[400], [2, 400]])
  func aPACSThatHidesLongListsGetsNoProof(busyDays: [Int]) async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.hides = { _, matches in matches > 2 } }
      hospital.archive(study(1, date: Self.date(daysAgo: 200)))
      for day in busyDays {
        hospital.archive((day..<day + 3).flatMap { study($0, date: Self.date(daysAgo: day)) })
      }
      let request = ComparePacsRequest(
        kind: .fetch, since: Self.date(daysAgo: 500), withoutUndated: true)
      _ = try await hospital.replies(to: request)
      let proof = try await proof(hospital, since: request.since)
      #expect(proof.bool("complete") == false && gaps(of: proof).contains("a list is too long"))
    }
  }

  @Test func aPACSThatShowsNothingIsNeverComplete() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.hides = { _, _ in true } }
      hospital.archive(studies)
      #expect(try await hospital.sync().map(\.isCut) == [true])
      let proof = try await proof(hospital)
      #expect(proof.bool("complete") == false && gaps(of: proof).contains("lists no study"))
    }
  }

  @Test func theMirrorIsIncompleteUntilARoundHasSeenTheStudies() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.habits.hides = { _, _ in true } }
      hospital.archive(studies + study(1, date: ""))
      #expect(await hospital.round().state == .incomplete)
      hospital.change { $0.habits.hides = { _, _ in false } }
      #expect(await hospital.round().state == .complete && hospital.state.stored.count == 4)
    }
  }

  @Test func theMirrorCopiesAPACSThatAnswersOnlyNarrowRanges() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.habits.hides = { days, _ in days ?? .max > 4000 } }
      hospital.archive(studies)
      let status = await hospital.round()
      #expect(hospital.state.stored.count == 3 && status.studies == 3 && status.undated == "i")
    }
  }
}
