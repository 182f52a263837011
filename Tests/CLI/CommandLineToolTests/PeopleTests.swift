import Base
import Cases
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing

@testable import CommandLineTool

private func patientID(_ number: UInt8) -> [UInt8] { PatientID(marking: sha256([number])).bytes }
private func studyID(_ number: UInt8) -> [UInt8] { StudyID(marking: sha256([number])).bytes }
private let command = CommandID(marking: sha256([]))
private let anna = PatientAlias(id: "A", birthDate: "19580714", name: "Albers^Anna", sex: "F")
private let emergency = PatientAlias(id: "E", name: "Doe^Jane", sex: "F")
private let bernd = PatientAlias(id: "B", birthDate: "19911120", name: "Brandt^Bernd", sex: "M")

/// The only file of a study. Its digest is 32 times the study's number.
private func file(
  _ study: UInt8, stating alias: PatientAlias, of patient: UInt8, _ record: PatientRecord? = nil,
  isPseudonymised: Bool = false
) -> FileEntry {
  var metadata = FileMetadata(fileDigest: digest(study), pseudonymised: isPseudonymised)
  metadata.dicom = DicomAttributes(
    patientID: alias.id, patientName: alias.name, sex: alias.sex, birthDate: alias.birthDate)
  return FileEntry(
    fileID: [study], site: "main", metadata: metadata, seriesID: [study], studyID: studyID(study),
    patientID: patientID(patient), patient: record)
}

private func digest(_ study: UInt8) -> [UInt8] { Array(repeating: study, count: 32) }

@Suite(.computes) struct PeopleInExportsTests {
  /// Returns the folder of the patient and the columns patient, timeline and patient_id.
  private func rows(of files: [FileEntry], remarks: Int = 0) throws -> [[String]] {
    var manifest = ExportManifest()
    for file in files {
      let row = CaseSummary(SeriesEntry(central: file))
      manifest.add(file, in: row, path: manifest.path(of: file, in: row), problem: "")
    }
    #expect(manifest.remarks.count == remarks)
    return try CSVReader(manifest.bytes).dropFirst().map(\.fields).map {
      [String($0[0].prefix { $0 != "/" }), $0[5]] + $0.suffix(2)
    }
  }

  @Test func waitingMergesAreNotCountedAsReports() {
    let all = [WaitingReport(), WaitingReport(isMerge: true)]
    #expect(WaitingSheet.summary(of: all) == "1 report and 1 merge waiting")
    #expect(WaitingSheet.summary(of: []) == "0 reports waiting")
  }

  @Test func aMergedPersonHasOneFolderAndThePresentPatientID() throws {
    let record = PatientRecord(aliases: [anna, emergency])
    let found = try rows(of: [
      file(1, stating: emergency, of: 1, record), file(2, stating: anna, of: 1, record),
    ])
    let id = patientID(1).hex
    #expect(found == Array(repeating: ["main-A-\(id.prefix(8))", "A", "", id], count: 2))
  }

  @Test func eachPseudonymOfAPersonIsATimelineOfItsOwn() throws {
    let stated = [anna, emergency, anna]
    let files = zip(UInt8(1)..., stated).map { file($0, stating: $1, of: 1, isPseudonymised: true) }
    let found = try rows(of: files, remarks: 1)
    #expect(Set(found.map { $0.prefix(2) }).count == 1)
    #expect(found.map { $0[2] } == ["1", "2", "1"])
  }

  @Test func strangersWithOnePseudonymGetTwoNames() throws {
    let files = [1, 2].map { file($0, stating: anna, of: $0, isPseudonymised: true) }
    let found = try rows(of: files, remarks: 1)
    #expect(found.map { $0[1] } == ["A", "A-\(patientID(2).hex.prefix(8))"])
    #expect(found[0][0] != found[1][0] && found.map { $0[2] } == ["1", "1"])
  }

  /// Anna was also an emergency patient, has a study that states Bernd, and has a namesake.
  private var table: PatientTable {
    let hers = PatientRecord(aliases: [anna, emergency], strangers: [patientID(3)])
    return PatientTable([
      file(1, stating: emergency, of: 1, hers), file(2, stating: anna, of: 1, hers),
      file(3, stating: bernd, of: 1, hers),
      file(4, stating: bernd, of: 2, PatientRecord(aliases: [bernd])),
      file(5, stating: anna, of: 3, PatientRecord(aliases: [anna], strangers: [patientID(1)])),
    ])
  }

  @Test func theTableSaysHowEachStudyBelongsToItsPerson() {
    let expected: [(UInt8, String, UInt8)] = [
      (1, "different_person", 5), (1, "merged_study", 1), (1, "moved_study", 3), (1, "study", 2),
      (4, "study", 4), (5, "different_person", 1), (5, "study", 5),
    ]
    #expect(table.cells == expected.map { [digest($0).hex, $1, digest($2).hex] })
  }

  @Test func theTableHasNoGroupingThatNobodyHasChecked() {
    let doubt = PatientDoubt(reason: .mixed, studyIDs: [studyID(4)])
    let mixed = PatientRecord(aliases: [anna, bernd], doubts: [doubt])
    let table = PatientTable([
      file(1, stating: anna, of: 1), file(2, stating: bernd, of: 1),
      file(3, stating: anna, of: 2, mixed), file(4, stating: bernd, of: 2, mixed),
    ])
    #expect(table.studies.isEmpty && table.cells.isEmpty)
  }

  /// Imports the table after an upload has given the studies 1 to 5 these patients. A split makes
  /// the patient 9.
  private func changes(after patients: [UInt8], refuses: Bool = false) async throws
    -> (acts: [[UInt8]], failures: Int)
  {
    let rows = try table.cells.map {
      PatientTable.Row(
        patient: try #require([UInt8](hex: $0[0])),
        relation: try #require(PatientTable.Relation(rawValue: $0[1])),
        file: try #require([UInt8](hex: $0[2])))
    }
    var stored: [[UInt8]: StoreReply] = [:]
    for (study, patient) in zip(UInt8(1)..., patients) {
      stored[digest(study)] = StoreReply(studyID: [study], patientID: [patient])
    }
    var acts: [[UInt8]] = []
    var run = PatientImport(rows, stored: stored, as: command) { act, request in
      var ids: [UInt8] = []
      for case .id(let id)? in request.subjects.map(\.name) + [request.into?.name] { ids += id }
      acts.append([act.rawValue] + ids)
      return refuses
        ? TargetOutcome(failure: ItemFailure(RPCError(.failedPrecondition, "no")))
        : TargetOutcome(ids: [[9]])
    }
    try await run.run()
    return (acts, run.failures.count)
  }

  @Test func anImportSplitsMovesMergesAndDeclaresDifferences() async throws {
    let kinds = [PatientAct.split, .move, .merge, .confirm].map { UInt8($0.rawValue) }
    let done = try await changes(after: [6, 7, 8, 8, 7])
    #expect(done.acts == [[kinds[0], 5], [kinds[1], 3, 7], [kinds[2], 6, 7], [kinds[3], 7, 9]])
    #expect(try await changes(after: [7, 7, 7, 8, 9]).acts == [[kinds[3], 7, 9]])
  }

  @Test func anImportReportsEachRefusalAndEachMissingStudy() async throws {
    #expect(try await changes(after: [6, 7, 8, 8, 7], refuses: true).failures == 3)
    #expect(try await changes(after: [7, 7, 7, 8]).failures == 1)
  }
}

@Suite(.computes) struct PatientPlanTests {
  private func report(_ number: UInt8, studies: [UInt8], doubts: [PatientDoubt] = [])
    -> PatientReport
  {
    PatientReport(
      patientID: patientID(number), record: PatientRecord(aliases: [anna], doubts: doubts),
      studies: studies.map {
        PatientStudy(studyID: studyID($0), date: "2020010\($0)", stated: anna)
      }
    )
  }

  private func asks(_ plan: PatientPlan, _ act: PatientAct, _ ids: [[UInt8]], into: [UInt8]? = nil)
    -> Bool
  {
    let expected = ChangePatientsRequest(
      command: command.bytes, subjects: ids.map { SubjectTarget(name: .id($0)) },
      into: into.map { SubjectTarget(name: .id($0)) })
    return plan.act == act && plan.request(as: command) == expected
  }

  @Test func aMergeKeepsTheFirstPatientAndARepeatedOneDecidesNothing() {
    let first = NamedPatient(report(1, studies: [1]))
    let second = NamedPatient(report(2, studies: [2]))
    #expect(
      asks(PatientPlan(merging: [first, second]), .merge, [patientID(2)], into: patientID(1)))
    #expect(PatientPlan(merging: [first, first]).request(as: command) == nil)
    #expect(asks(PatientPlan(merging: [first]), .confirm, [patientID(1)]))
  }

  @Test func aPlanSaysIfItOverrulesStaffOrMovesNothing() throws {
    var twin = report(1, studies: [1])
    let other = NamedPatient(report(2, studies: [2]))
    #expect(!PatientPlan(merging: [NamedPatient(twin), other]).text.contains("overrules"))
    twin.record?.strangers = [patientID(2)]
    #expect(PatientPlan(merging: [other, NamedPatient(twin)]).text.contains("overrules"))
    #expect(try PatientPlan(moving: [other], to: other).text.hasSuffix("has 1 study already."))
  }

  @Test func aSplitTakesStudiesOrPatientsOrTheProposal() throws {
    let proposal = PatientDoubt(reason: .mixed, studyIDs: [studyID(2)])
    let mixed = report(1, studies: [1, 2], doubts: [proposal])
    let whole = NamedPatient(mixed)
    let other = NamedPatient(report(2, studies: [3, 4]))
    let study = NamedPatient(mixed, studies: [studyID(1)])
    #expect(try asks(PatientPlan(splitting: [study]), .split, [studyID(1)]))
    #expect(try asks(PatientPlan(splitting: [whole]), .split, [studyID(2)]))
    #expect(
      try asks(PatientPlan(splitting: [whole, other]), .confirm, [patientID(1), patientID(2)]))
    for unclear in [[other], [whole, whole], [study, whole, other]] {
      #expect(throws: RPCError.self) { try PatientPlan(splitting: unclear) }
    }
  }

  @Test func aPatientStandsForAStudyOnlyIfThereIsNoOther() throws {
    let one = NamedPatient(report(1, studies: [1]))
    let two = NamedPatient(report(2, studies: [2, 3]))
    #expect(try asks(PatientPlan(moving: [one], to: two), .move, [studyID(1)], into: patientID(2)))
    let error = #expect(throws: RPCError.self) { try PatientPlan(moving: [two], to: one) }
    #expect(error?.message.contains("Albers, Anna, born 1958-07-14, F, ID A") == true)
  }

  @Test func aPairIsOneDoubtWithTheLatestPatientFirst() {
    let doubts = { (other: UInt8) in [PatientDoubt(reason: .sameID, otherPatient: patientID(other))]
    }
    let all = OpenDoubt.all(in: [
      report(1, studies: [1], doubts: doubts(2)), report(2, studies: [2], doubts: doubts(1)),
      report(3, studies: [3], doubts: doubts(4)),
    ])
    #expect(all.map(\.namesToMerge) == [[patientID(2), patientID(1)]])
  }

  @Test func aPreviewSaysWhatEachStudyLoses() {
    var patient = report(1, studies: [1, 2, 3])
    patient.studies[1].namedIDs = [SeriesID(marking: sha256([])).bytes]
    let part = ErasurePreview(of: [studyID(1)] + patient.studies[1].namedIDs, reports: [patient])
    #expect(part.shares.flatMap { $0.report.studies.map($0.extent) } == ["all", "1 series"])
    #expect(part.shares.map(\.untouchedStudies) == [1])
    let whole = ErasurePreview(of: [patientID(1)], reports: [patient])
    #expect(whole.shares.map(\.wholeStudies.count) == [3])
  }
}

@Suite(.computes) struct AnnouncedDoubtTests {
  @Test func eachAnswerAboutOnePatientDecidesItsDoubtedChange() throws {
    let change = DoubtedChange(reason: .announcedValues, present: bernd)
    let report = PatientReport(
      patientID: patientID(1), record: PatientRecord(aliases: [anna], doubtedChange: change))
    #expect(OpenDoubt.all(in: [report]).map(\.announced) == [[bernd]])
    let named = [NamedPatient(report)]
    let plans = [
      PatientPlan(merging: named), try PatientPlan(answering: named, with: .acceptStatements),
      try PatientPlan(splitting: named), try PatientPlan(answering: named, with: .rejectStatements),
    ]
    #expect(
      plans.map(\.act) == [
        .acceptAnnouncements, .acceptAnnouncements, .rejectAnnouncements, .rejectAnnouncements,
      ])
    #expect(plans.allSatisfy { $0.request(as: command)?.subjects.count == 1 })
  }

  private func doubtedPair() -> [NamedPatient] {
    zip([UInt8(1), 2], [anna, bernd]).map { number, alias in
      let doubt = PatientDoubt(
        reason: .announcedConflict, otherPatient: patientID(3 - number), announced: bernd)
      return NamedPatient(
        PatientReport(
          patientID: patientID(number), record: PatientRecord(aliases: [alias], doubts: [doubt]),
          studies: [PatientStudy(studyID: studyID(number), stated: alias)]))
    }
  }

  @Test func aMergeShowsTheAnnouncedValuesThatItGives() {
    #expect(PatientPlan(merging: doubtedPair()).text.hasSuffix("(\(bernd.text))."))
  }

  @Test(arguments: [PatientAct.acceptStatements, .rejectStatements])
  func anAnswerForOnePatientOfAPairNamesTheRightDecisions(answer: PatientAct) {
    let error = #expect(throws: RPCError.self) {
      try PatientPlan(answering: [doubtedPair()[0]], with: answer)
    }
    #expect(error?.message.contains("about two patients; merge") == true)
  }

  @Test func theErasureOfAPatientWithoutStudiesMayKeepStudiesOut() {
    #expect(PatientSheet.causeOfEmptyErasure(of: [patientID(1)]).contains("a waiting message"))
    #expect(PatientSheet.causeOfEmptyErasure(of: [studyID(1)]).hasSuffix("are not kept out"))
  }

  @Test func theAnnouncedSurvivorOfADoubtedMergeComesFirst() {
    let reports = doubtedPair().map(\.report)
    #expect(OpenDoubt.all(in: reports).map(\.namesToMerge) == [[patientID(2), patientID(1)]])
  }
}
