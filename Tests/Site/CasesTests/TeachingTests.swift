import Base
import Cases
import Messages
import SiteMessages
import TestScheduling
import Testing

@Suite(.computes) struct TeachingTests {
  private let files = [("Müller^Jörg", "4711-A"), ("Crohn^Rita", "88120")].enumerated().map {
    let dicom = DicomAttributes(
      patientID: $1.1, patientName: $1.0, studyDate: "20260317", referringPhysician: "Quast^Ute")
    return FileEntry(
      fileID: [UInt8($0)], metadata: FileMetadata(dicom: dicom),
      patient: PatientRecord(aliases: [PatientAlias(name: "Zobel^Jörg")]))
  }

  @Test(arguments: [
    ("Pneumothorax. Pleural effusion.", true, true), ("Crohn disease", true, true),
    ("Pneumothorax 18. 4. 25", false, true),
    ("Our caretaker's wife", false, true), ("Mr MUELLER again", false, false),
    ("formerly Zobel", false, false), ("seen on 17 March 2026", false, false),
    ("compare with Rita", false, false), ("see 88120", false, false), ("ask Quast", false, false),
  ])
  func aNoteLeavesOnlyIfItNamesNobody(text: String, byItself: Bool, ifApproved: Bool) {
    #expect(TeachingNotes(of: files, isApproved: false).admits(text, on: [0]) == byItself)
    #expect(TeachingNotes(of: files, isApproved: true).admits(text, on: [0]) == ifApproved)
  }

  @Test func aKnownWordStaysIfItIsThePatientsName() {
    let notes = TeachingNotes(of: files, isApproved: true)
    for file: [UInt8]? in [[1], [9], nil] { #expect(!notes.admits("Crohn disease", on: file)) }
  }

  @Test func aViewKeepsAllItsPartsInJSON() throws {
    let text = """
      {"window":[-600.5,1500.5],"inverted":true,"zoom":2.5,"x":0.25,"y":-0.5,\
      "boxes":[[1,2,3,4]],"tile":0}
      """
    #expect(try KeptView(json: JSONValue(parsing: text)).json.line == text)
    #expect(try KeptView(json: JSONValue(parsing: #"{"zoom":1,"x":0,"window":null}"#)) == .init())
  }

  @Test(arguments: [
    "[]", #"{"a":1}"#, #"{"zoom":0}"#, #"{"zoom":"2"}"#, #"{"window":[1,0]}"#, #"{"x":101}"#,
    #"{"tile":-2}"#, #"{"tile":0.5}"#, #"{"boxes":[[1,2,0,4]]}"#, #"{"inverted":1}"#,
  ])
  func aMalformedViewIsRefused(text: String) throws {
    let json = try JSONValue(parsing: text)
    #expect(throws: (any Error).self) { try KeptView(json: json) }
  }
}
