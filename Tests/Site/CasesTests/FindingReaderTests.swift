import Cases
import Dicom
import Messages
import SiteMessages
import TestScheduling
import Testing
import Words

@Suite(.computes) struct FindingReaderTests {
  private static let readers = StarterList.all.map { FindingReader($0.findings) }
  private let chest = readers[0]

  private func names(in report: String, of reader: FindingReader, _ wanted: Bool? = true)
    -> [String]
  {
    let verdicts = reader.verdicts(on: Array(reader.findings.indices), in: [report])
    return zip(reader.findings, verdicts).filter { $1.isPresent == wanted }.map(\.0.name)
  }

  @Test func eachSearchOfAStarterListAffirmsItsFinding() throws {
    #expect(StarterList.all.map(\.name) == ["chest X-ray", "head CT", "chest CT"])
    let words = WordReader(.builtIn)
    for reader in Self.readers {
      for (number, finding) in reader.findings.enumerated() {
        try finding.check(with: words)
        for search in finding.words.split(separator: " or ") {
          let reports = ["There is also the ", "Es besteht auch eine "].map {
            $0 + search.filter { $0 != "\"" }
          }
          #expect(
            reports.contains { reader.verdicts(on: [number], in: [$0]) == [.affirmed] }, "\(search)"
          )
        }
      }
    }
  }

  @Test(arguments: [
    (
      0, "The heart is enlarged. Small left effusion. No pneumothorax.",
      ["cardiomegaly", "pleural effusion"]
    ),
    (
      0, "Herz vergrößert. Pleuraerguss links. Kein Pneumothorax.",
      ["cardiomegaly", "pleural effusion"]
    ),
    (0, "Heart size is normal. The lungs are clear, with normal volume.", []),
    (0, "Heart size normal with large right effusion.", ["pleural effusion"]),
    (0, "There is subcutaneous emphysema.", []),
    (0, "Heart size and pulmonary vascular engorgement appear within limits of normal.", []),
    (0, "No effusion. Addendum: There is a small effusion.", ["pleural effusion"]),
    (1, "There are rib fractures. Splenic hemorrhage. Normal brain.", []),
    (1, "Mäßige Hirnatrophie. Keine Blutung, kein Infarkt.", ["atrophy"]),
    (2, "There is a small pericardial effusion. No pleural effusion.", ["pericardial effusion"]),
  ])
  func reportsInEnglishAndGermanGiveLabels(list: Int, report: String, findings: [String]) {
    #expect(names(in: report, of: Self.readers[list]) == findings)
  }

  @Test(arguments: [
    "Possible small left effusion.", "On the prior study there was a left effusion.",
    "Small left effusion. ADDENDUM: This is a skin fold. There is no effusion.",
    "There is a small pericardial effusion.",
  ])
  func aSuspicionThePriorStudyAndARetractionAreUnknown(report: String) {
    #expect(names(in: report, of: chest, nil) == ["pleural effusion"])
  }

  @Test(arguments: [
    ("The lungs are clear.", true), ("No acute abnormality.", true),
    ("Herz und Lunge unauffällig.", true), ("The report is to follow.", false),
    ("The heart is normal. There is free air under the diaphragm.", false),
  ])
  func onlyANormalReportStandsForNoFinding(report: String, isNormal: Bool) {
    #expect((chest.verdicts(on: [chest.anything], in: [report]) == [.denied]) == isNormal)
  }

  @Test func nothingIsKnownWithoutAReport() {
    #expect(chest.verdicts(on: [0, 1], in: []) == [.unknown, .unknown])
  }

  @Test(
    arguments: [
      (["effusion=yes"], .affirmed), (["effusion=No"], .denied), (["pleural_effusion=0"], .denied),
      (["erguss=ja"], .affirmed), (["effusion=uncertain"], .suspected),
      (["finding=Effusion"], .affirmed), (["finding=no effusion"], .denied),
      (["finding=normal"], .denied), (["diagnosis=left pleural effusion"], .affirmed),
      (["finding=effusion", "effusion=no"], .denied), (["effusion=no", "effusion=yes"], .affirmed),
      (["effusion=NA"], nil), (["left_effusion=no"], nil), (["finding=nodule"], nil),
      (["effusion_seen_by=meyer"], nil), (["smoker=yes"], nil),
    ] as [([String], Verdict?)])
  func labelsOverruleInEachSpelling(pairs: [String], verdict: Verdict?) {
    let labels = pairs.map { $0.split(separator: "=").map(String.init) }
      .map { Label(key: $0[0], value: $0[1]) }
    #expect(chest.labels(on: [1], among: labels)[0]?.verdict == verdict)
  }

  @Test(arguments: [
    ("no listed finding", "hernia"), ("12", "hernia"), ("a\u{202e}b", "hernia"), ("hernia", "..."),
    ("hernia", "no hernia"), (String(repeating: "a", count: 61), "hernia"),
    ("hernia", String(repeating: "a ", count: 201)),
  ])
  func unusableFindingsAreRefused(name: String, words: String) {
    #expect(throws: (any Error).self) {
      try FindingDefinition(name: name, words: words).check(with: WordReader(.builtIn))
    }
  }

  @Test func attributesNameTheKindAndTheSetup() {
    func kind(_ modality: String, _ part: String, _ study: String = "") -> String {
      PictureKind(DicomAttributes(modality: modality, bodyPart: part, studyDescription: study))
        .title
    }
    #expect(kind("CR", "THORAX") == "chest X-ray" && kind("DX", "", "XR Chest PA") == "chest X-ray")
    #expect(kind("CT", "BRAIN") == "head CT" && kind("DX", "KNIE", "Chest") == "knee X-ray")
    #expect(
      kind("CR", "", "Knie Stellungskontrolle") == "X-ray" && kind("CT", "", "Femoral head") == "CT"
    )
    var file = FileEntry(metadata: FileMetadata(dicom: DicomAttributes(modality: "CR")))
    #expect(PictureSetup.values(of: file, labels: []) == nil, "the derived row is missing")
    file.attributes = PictureSetup.attributes(
      in: DataSet([
        .manufacturer: "Acme", DicomTag(0x0008, 0x1010, .sh): "Ward 3",
        DicomTag(0x0018, 0x5101, .cs): "AP",
      ]))
    #expect(PictureSetup.values(of: file, labels: [])?.prefix(2) == ["acme ward 3", "ap"])
  }
}
