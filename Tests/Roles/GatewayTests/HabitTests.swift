import Base
import Dicom
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

/// Archives that are slow, match loosely, list no objects, or refile studies.
@Suite(.calls) struct HabitTests {
  private let three = (1...3).flatMap { number in
    study(number, objects: 2, date: "2020010\(number)").map {
      $0.with(.accession, "AZ\(number)").with(.patientName, "Name^\(number)")
    }
  }

  @Test func aPACSThatIsTooSlowForAllStudiesIsAskedForThemOnce() async throws {
    try await Hospital.run("timeout_seconds = 2") { hospital throws in
      hospital.change { $0.habits.isTooSlowForAll = true }
      hospital.archive(three + study(9, date: ""))
      #expect(try await hospital.sync().allSatisfy { $0.problem.isEmpty })
      #expect(hospital.state.stored.count == 7)
      #expect(hospital.state.questions.count { $0.bytes == PACSStudy.keys.bytes } == 1)
    }
  }

  @Test func theWildCardsOfSQLCostNoFurtherQuestions() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(three)
      _ = try await hospital.sync(.list)
      let plain = hospital.state.questions.count
      hospital.change { $0.habits.hasWildCardsOfSQL = true }
      _ = try await hospital.sync(.list)
      #expect(hospital.state.questions.count <= 2 * plain)
    }
  }

  @Test(arguments: [false, true])
  func aCutListIsDividedByValuesWithUnderscoresAndOfFullLength(isLoose: Bool) async throws {
    try await Hospital.run { hospital throws in
      hospital.change {
        $0.habits.limit = (6, .cancelled)
        $0.habits.hasWildCardsOfSQL = isLoose
      }
      for number in 1...8 {
        let own = study(number, time: "000000", patient: "P_\(number)")
        hospital.archive(own.map { $0.with(.accession, "11111111111111_\(number)") })
      }
      #expect(try await hospital.sync().allSatisfy { $0.problem.isEmpty })
      #expect(hospital.state.stored.count == 8)
      #expect(hospital.state.questions.allSatisfy { $0.short(.accession).count <= 16 })
    }
  }

  @Test func eachQuestionForTextsAsksForTheCharacterSet() async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1))
      _ = try await hospital.sync()
      for keys in hospital.state.questions where keys.short(.level) != "IMAGE" {
        #expect(keys.elements.contains { $0.tag == .characterSet })
      }
    }
  }

  @Test func aPACSThatListsNoObjectsSendsOnlyTheSeriesThatChange() async throws {
    try await Hospital.run { hospital throws in
      hospital.change { $0.habits.refusesImages = true }
      hospital.archive(three)
      #expect(try await hospital.sync().map(\.fetched) == [2, 2, 2])
      try await hospital.restart()
      hospital.change { $0.moved = [] }
      let again = try await hospital.sync()
      #expect(again.map(\.instances) == [2, 2, 2] && again.allSatisfy { $0.problem.isEmpty })
      #expect(hospital.state.moved.isEmpty)

      hospital.archive([three[0].with(.instanceUID, "3.1.3")])
      hospital.archive(three[2...3].map { $0.with(.patientName, "Other") })
      hospital.change { $0.archived["3.3.2"] = nil }
      for _ in 1...2 { #expect(try await hospital.sync().allSatisfy { $0.problem.isEmpty }) }
      #expect(hospital.state.moved.count == 3 + 2 + 1 && hospital.state.stored.count == 7)
      #expect(try await hospital.proof().bool("complete") == true)
    }
  }

  @Test func theOwnerLearnsWhichObjectsWereAskedFor() async throws {
    try await Hospital.run { hospital throws in
      try await hospital.send(study(1))
      hospital.archive(study(1) + study(2))
      _ = try await hospital.sync()
      #expect(hospital.state.fetched == [SpoolEntry.key("3.2.1")])
    }
  }

  @Test(arguments: [false, true])
  func theOwnerLearnsWhatIsLeftOfStudiesThatMayBeRefiled(isRound: Bool) async throws {
    try await Hospital.run { hospital throws in
      hospital.archive(study(1) + study(2, objects: 2) + study(3))
      await hospital.round()
      #expect(hospital.state.remains.isEmpty)
      hospital.archive(study(4))
      hospital.change {
        $0.archived["3.1.1"] = nil
        $0.archived["3.2.1"] = nil
        $0.twins = ["1.4": ["1.1"]]
      }
      try await hospital.restart()
      if isRound {
        await hospital.round()
      } else {
        #expect(try await hospital.sync().filter(\.isRefiled).map(\.studyUid) == ["1.1"])
      }
      #expect(hospital.state.remains == ["1.1": [], "1.2": ["3.2.2"], "1.4": ["3.4.1"]])
    }
  }
}
