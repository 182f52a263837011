import Cases
import ImageTestSupport
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import ImagePipeline

@Suite(.calls) struct LabelTests {
  private func file(path: String = "a", _ labels: [Label] = []) throws -> IncomingFile {
    try IncomingFile(bytes: TestImages.png(), path: path, labels: labels)
  }

  private func labels(_ count: Int, bytes: Int) -> [Label] {
    (0..<count).map { Label(key: "k\($0)", value: String(repeating: "v", count: bytes)) }
  }

  @Test(arguments: [
    ("a.png", "a.png"), ("/x/y/a.png", "a.png"), ("../../a", "a"), ("dir/", "dir"), ("", ""),
    ("/", ""), ("..", ""), ("x/..", ""), ("./.", ""), ("Schädel 1.dcm", "Schädel 1.dcm"),
  ]) func keepsOnlyTheLastComponentOfAPath(path: String, name: String) throws {
    #expect(try file(path: path).fileName == name)
  }

  @Test func limitsAreExact() throws {
    let longest = String(repeating: "n", count: 255)
    #expect(try file(path: longest).fileName == longest)
    for path in [longest + "n", "a\nb"] {
      #expect(throws: PipelineError.self) { try file(path: path) }
    }
    for good in [labels(1, bytes: 1024), labels(64, bytes: 1)] { _ = try file(good) }
    let keys = ["", "Grade", "a b", "a=b"].map { [Label(key: $0, value: "v")] }
    let twice = [Label](["patient": "1", "patient": "2"])
    for bad in keys + [
      twice, labels(1, bytes: 1025), labels(65, bytes: 1), labels(52, bytes: 1024),
    ] {
      #expect(throws: PipelineError.self) { try file(bad) }
    }
  }

  @Test func aChangeSetsReplacesAndRemoves() {
    let present = [Label](["a": "1", "b": "2", "c": "3"])
    #expect(
      present.changed(by: .init(["b": "", "c": "4", "d": "5"]))
        == .init(["a": "1", "c": "4", "d": "5"]))
  }

  @Test func aChangeReplacesAllValuesOfItsKey() {
    let present = [Label](["a": "1", "a": "2", "b": "3"])
    #expect(present.changed(by: .init(["a": "4", "a": "5", "a": "4"])).text == "a=4 a=5 b=3")
  }

  @Test func olderOrWeakerEvidenceDoesNotReplaceADiagnosisButAPersonDoes() {
    func result(_ code: String, _ source: String, _ date: String) -> [Label] {
      .init(["diagnosis": code, "diagnosis_date": date, "diagnosis_source": source, "report": code])
    }
    let present = result("C71", "pathology", "20200304")
    #expect(present.changed(by: result("D33", "report", "20200304")) == present)
    #expect(present.changed(by: result("D33", "pathology", "20200303")) == present)
    let later = result("D33", "pathology", "20200305")
    #expect(present.changed(by: later) == later)
    let corrected = present.changed(by: .init(["diagnosis": "glioma"]))
    #expect(corrected["diagnosis"] == "glioma" && corrected["diagnosis_source"] == "correction")
    #expect(corrected.changed(by: present) == corrected && corrected.changed(by: later) == later)
    #expect(present.changed(by: .init(["diagnosis": ""])) == .init(["report": "C71"]))
  }

  @Test func datesAndSourcesAreNormalisedOrRefused() throws {
    let written = [
      Label(writtenKey: "Diagnosis Date", value: "2024-12-01"),
      Label(writtenKey: "diagnosis_source", value: "Pathology"),
    ]
    #expect(written.map(\.value) == ["20241201", "pathology"])
    try written.check()
    for wrong: [Label] in [
      .init(["diagnosis_date": "1.12.24"]), .init(["diagnosis_source": "rumour"]),
    ] {
      #expect(throws: UnusableLabels.self) { try wrong.check() }
    }
  }

  @Test func anotherPatientsRecordGetsOnlyACodedDiagnosisAndChosenLabels() {
    let metadata = FileMetadata(
      labels: .init(["diagnosis": "C71", "grade": "3", "hiv": "positive", "name": "Li Wu"]),
      dicom: DicomAttributes(patientName: "LI^WU"))
    #expect(metadata.summaryLabels(adding: []).text == "diagnosis=C71")
    #expect(metadata.summaryLabels(adding: ["grade", "name"]).text == "diagnosis=C71 grade=3")
  }
}
