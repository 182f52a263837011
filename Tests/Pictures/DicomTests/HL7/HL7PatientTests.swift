import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct HL7PatientTests {
  private func changes(_ trigger: String, _ segments: String...) -> [HL7PatientChange] {
    HL7Message(hl7Message("ADT^\(trigger)", segments)).changes
  }

  private func patient(_ segment: String) throws -> HL7Patient {
    try #require(changes("A08", segment).first).patient
  }

  @Test(arguments: ["A40", "A18", "A34", "A36"]) func eachPairIsAMerge(trigger: String) {
    let read = changes(
      trigger, "PID|||1||Sample^Ben", "MRG|2||||||Unknown^Man", "PV1|1", "PID|||3", "MRG|4", "MRG|5"
    )
    #expect(read.map(\.kind) == [.merge, .merge, .merge])
    #expect(read.map(\.patient.ids) == [["1"], ["3"], ["3"]])
    #expect(read.map(\.former?.ids) == [["2"], ["4"], ["5"]])
    #expect(read.first?.former?.name == "Unknown^Man")
  }

  @Test func aNewIDReplacesThatOfItsIssuer() throws {
    let read = changes("A47", "PID|||1^^^NORTH^MR~2^^^SOUTH^MR", "MRG|1^^^NORTH^MR~9^^^SOUTH^MR")
    let change = try #require(read.first)
    #expect(change.kind == .newID && change.patient.ids == ["2", "1"])
    #expect(change.former?.ids == ["9"] && change.former?.issuers == ["SOUTH"])
    let external = try #require(changes("A46", "PID||E2|1", "MRG||||E1").first)
    #expect(external.patient.ids == ["E2"] && external.former?.ids == ["E1"])
  }

  @Test func aMergeOfAccountsOnlyUpdatesThePatient() {
    let read = changes("A40", "PID|||1~7^^^^AN", "MRG|1~8^^^^AN")
    #expect(read.map(\.kind) == [.update] && read.first?.former == nil)
  }

  @Test func onlyPatientIDsCountAndTheHospitalsComeFirst() throws {
    let read = try patient("PID||E|1^^^^SS~2^^^NHS^NH~3^^^H^VN~4^^^H&1.2&ISO^PI~5^^^^AN~6^^^USSSA")
    #expect(read.ids == ["4", "2"] && read.issuers == ["H", "NHS"])
    #expect(try patient("PID||E").ids == ["E"])
  }

  @Test(arguments: [
    (["PID|||1", "MRG|2^^^^SS"], "MRG-1 has no"), (["PID|||1", "MRG|0000"], "MRG-1 has no"),
    (["PID|||1^^^^VN", "MRG|2"], "PID-3 has no"), (["PID|||1"], "MRG must follow"),
    (["MRG|2", "PID|||1"], "MRG must follow"), (["EVN|A40"], "the message has no patient"),
  ])
  func aMergeThatNamesNoTwoPatientsIsMalformed(segments: [String], start: String) {
    #expect(HL7Message(hl7Message("ADT^A40", segments)).rule.hasPrefix(start))
  }

  @Test func aNullDeletesAndAnEmptyFieldKeeps() throws {
    #expect(try patient("PID|||1||\"\"||\"\"|\"\"").cleared == [.name, .birthDate, .sex])
    #expect(try patient("PID|||1|||||U") == HL7Patient(ids: ["1"], issuers: [""]))
    let stated = try patient("PID|||1||Albers^Anna^\"\"||195807140830+0100|f")
    #expect(stated.cleared == [] && stated.name == "Albers^Anna")
    #expect(stated.birthDate == "19580714" && stated.sex == "F")
  }

  @Test(arguments: [
    ("Smith^John^J^III^DR^PHD", "Smith^John^J^DR^III", [String]()),
    (
      "Lind^Anna^^^^^M~Berg^Anna^^^^^D~von Berg&von&Berg^Anna^^^^^L", "von Berg^Anna",
      ["Lind^Anna", "Berg^Anna"]
    ),
    ("Lind^Anna^^^^^A", "", ["Lind^Anna"]), ("A\\S\\B=C^D", "A B C^D", []),
    (
      "森川^花子^^^^^L^I~モリカワ^ハナコ^^^^^L^P~MORIKAWA^HANAKO^^^^^L^A", "MORIKAWA^HANAKO=森川^花子=モリカワ^ハナコ", []
    ),
  ])
  func aNameGetsTheOrderOfDICOM(written: String, name: String, others: [String]) throws {
    let read = try patient("PID|||1||\(written)")
    #expect(read.name == name && read.otherNames == others)
  }

  @Test func aResultMayNameThePatientByAnyNameAndNumber() throws {
    let segments = ["PID|||1^^^^SS~2||Berg^Anna~Lind^Anna^^^^^M", "OBR|1||A1", "OBX|1|TX|R||Tear."]
    let read = try #require(HL7Message(hl7Message("ORU^R01", segments)).results.first).patient
    #expect(read.ids == ["2", "1"] && read.allNames == "Berg^Anna=Lind^Anna")
  }

  @Test(arguments: [
    ("EVN||202603021000||||202603020900", "202603020900+0100"),
    ("EVN||202603021000-0500", "202603021000-0500"), ("EVN|A08", "202603021200+0100"),
    ("EVN||20260302", "202603021200+0100"), ("EVN||20260227", "20260227+0100"),
  ])
  func theTimeIsThatOfTheEvent(event: String, time: String) {
    let message = HL7Message(hl7Message("ADT^A31", [event, "PID|||1"], at: "202603021200+0100"))
    #expect(message.changes.map(\.time) == [HL7Time(time)])
  }
}
