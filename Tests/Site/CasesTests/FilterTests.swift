import Base
import Cases
import Dicom
import Messages
import SiteMessages
import TestScheduling
import Testing

@Suite(.computes) struct FilterTests {
  private func parse(_ pairs: [(String, String)], _ spelling: Spelling = .http) throws
    -> SeriesFilter
  {
    try Filter.parse(spelling) { filter in pairs.filter { $0.0 == filter.name }.map(\.1) }
  }

  @Test(arguments: [Spelling.commandLine, .http]) func eachDoorReadsAllForms(door: Spelling) throws
  {
    let filter = try parse(
      [
        ("modality", "CT, MR"), ("modality", "PT"), ("plane", "Axial"), ("sex", "female,other"),
        ("body_part", "chest"), ("age", "60-"), ("since", "1.3.2025"), ("until", "2026-02"),
        ("label", "Tumour Grade=a=b"), ("label", "seen"), ("text", "a"), ("text", "no b"),
        ("patient", "Doe, J"), ("uid", "1.2"),
      ], door)
    let bodyPart = try #require(Attribute.all.first { $0.name == "body_part" })
    let expected = SeriesFilter(
      patients: ["Doe, J"], names: ["1.2"],
      labels: [Label(key: "tumour_grade", value: "a=b"), Label(key: "seen")],
      ages: AgeRange(least: 60, most: 255), since: 20_250_301, until: 20_260_228, text: "a, no b"
    )
    .with(.modality, ["CT", "MR", "PT"]).with(bodyPart, ["chest"]).with(.plane, ["axial"])
    .with(.sex, ["F", "O"])
    #expect(filter == expected)
    #expect(try parse(Filter.parameters(of: filter)) == filter)
  }

  @Test(arguments: [
    ("since", "2026-02-31"), ("until", "03/04/05"), ("plane", "flat"), ("sex", "x"), ("age", "9-5"),
    ("modality", ""), ("modality", ","), ("modality", "CT, ,MR"), ("within", "e1"), ("site", ""),
  ]) func aWrongValueIsRefusedUnderTheNameOfItsDoor(name: String, value: String) {
    for (door, named) in [(Spelling.commandLine, "--\(name)"), (.http, "'\(name)'")] {
      let error = #expect(throws: InvalidText.self) { try parse([(name, value)], door) }
      #expect(error?.description.hasPrefix(named) == true)
    }
  }

  @Test func datesInTheWrongOrderAreRefused() {
    #expect(throws: InvalidText.self) { try parse([("since", "2026"), ("until", "2025-12-31")]) }
  }

  private func matches(_ typed: String, _ stated: String, _ matching: Attribute.Matching) -> Bool {
    matching.keys(ofStated: stated).contains(matching.key(ofTyped: typed))
  }

  @Test(arguments: [
    "MÜLLER^ANNA", "müller anna", "Anna Muller", "Müller, Anna", "müller", "Dr. Müller",
    "A. Müller", "Müller^Anna^Maria^Dr.^", "Anna Maria Müller",
  ]) func aNameMatchesAsPeopleTypeIt(typed: String) {
    #expect(matches(typed, "Müller^Anna^Maria^Dr.", .personName))
  }

  @Test(arguments: ["Anna", "Müll", "Müller Berta", "B. Müller", "Dr."])
  func anotherNameDoesNotMatch(typed: String) {
    #expect(!matches(typed, "Müller^Anna^Maria^Dr.", .personName))
  }

  @Test(arguments: [
    ("smith", "Dr. John Smith"), ("van der Berg", "van der Berg^Jan"), ("obrien", "O'Brien^Pat"),
    ("山田", "Yamada^Tarou=山田^太郎"), ("yamada", "Yamada^Tarou=山田^太郎"), ("jo", "^Jo"),
    ("a b c d e f g", "a b c d e f g^h"),
  ]) func aFamilyNameMatchesInEachForm(typed: String, stated: String) {
    #expect(matches(typed, stated, .personName))
  }

  @Test(arguments: [
    ("mueller", "Müller^Jörg"), ("Jörg Müller", "MUELLER^JOERG"), ("U. Weber", "Dr. Ute Weber"),
    ("Weber, U.", "Weber Ute"), ("U. Weber", "Ute Maria Weber"), ("Saeuerlich", "Säuerlich"),
  ]) func aNameMatchesInItsOtherSpellings(typed: String, stated: String) {
    #expect(matches(typed, stated, .personName))
    #expect(!matches("Baur", "Bauer", .personName) && !matches("B. Weber", stated, .personName))
  }

  @Test func aMovedStudyHasTheAgeAndSexOfItsPerson() throws {
    let dicom = DicomAttributes(
      patientID: "600", age: "067Y", sex: "F", studyDate: "20260220", birthDate: "19580714")
    func shown(_ person: PatientAlias) -> [String] {
      let file = FileEntry(metadata: FileMetadata(dicom: dicom), patient: .init(aliases: [person]))
      return [file.shownDicom?.age ?? "?"]
        + (Attribute(named: "sex")?.values(of: file, isOwn: true) ?? [])
    }
    #expect(shown(PatientAlias(id: "5020", birthDate: "19911120", sex: "M")) == ["034Y", "M"])
    #expect(shown(PatientAlias(id: "5020", birthDate: "20251101", sex: "M")) == ["003M", "M"])
    #expect(shown(PatientAlias(id: "5020")) == [""])
    #expect(shown(PatientAlias(id: "600", birthDate: "19580714")) == ["067Y", "F"])
  }

  @Test func aTextMatchesByAllItsWords() {
    #expect(matches("St. Marys Hospital", "St. Mary's Hospital", .words))
    #expect(matches("St. Mary’s Hospital", "ST MARYS HOSPITAL", .words))
    #expect(matches("Klinikum Sued", "Klinikum Süd", .words))
    #expect(matches("l hopital", "L'Hôpital", .words))
    #expect(matches("hopital st louis", "Hôpital St.-Louis", .words))
    #expect(!matches("hopital", "Hôpital St.-Louis", .words))
  }

  @Test func aCaseHasTheFrozenValuesOfEachSpelling() {
    let dicom = DicomAttributes(bodyPart: "Thorax", sex: "W", studyDate: "20260301")
    let row = CaseSummary(SeriesEntry(central: FileEntry(metadata: FileMetadata(dicom: dicom))))
    let line = row.json(.commandLine, isOwn: true)
    let http = row.json(.http, isOwn: true)
    let keys = ["body_part", "sex", "study_date", "date"]
    #expect(keys.map { line[$0]?.text } == [#""Thorax""#, #""W""#, #""20260301""#, nil])
    #expect(keys.map { http[$0]?.text } == [#""CHEST""#, #""F""#, nil, #""2026-03-01""#])
  }
}
