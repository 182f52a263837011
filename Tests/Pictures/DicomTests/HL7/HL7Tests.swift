import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct HL7Tests {
  @Test(arguments: ["\r", "\n", "\r\n"]) func eachResultOfAFileIsRead(end: String) throws {
    let messages = try HL7Message.all(in: Array(hl7.replacing("\n", with: end).utf8))
    let results = messages[0].results
    let patient = HL7Patient(
      ids: ["7", "8"], issuers: ["A", ""], name: "Albers^Anna^^Dr", birthDate: "19580714", sex: "F")
    #expect(results.map(\.accession) == ["A1", "A2", "A3"])
    #expect(results.map(\.order) == ["A1", "A2", "F3"])
    #expect(
      results.map(\.texts) == [["Glioma\nH&E stain\nGrade 4\nDone"], ["preliminary"], ["Normal"]])
    #expect(results.flatMap(\.statuses) == [.corrected, .preliminary, .final])
    #expect(results.allSatisfy { $0.patient == patient })
    let first = try #require(results.first)
    #expect(first.codes == [.init(value: "C71.1", system: "ICD-10", meaning: "Glioma")])
    #expect(first.isPathology && first.date == "20240305120000" && first.line == 3)
    #expect(messages.count == 2)
    #expect(messages.last?.content == .unused("SFMedIR does not use messages of ORM^O01"))
  }

  @Test(arguments: [
    ["OBX|1|TX|R||Tear.\nCyst.||||||F"], ["OBX|1|TX|R||Tear.\r\n  Cyst.||||||F"],
    ["OBX|1|TX|R||Tear.", "NTE|1||Cyst."], ["OBX|1|TX|R||Tear.", "OBX|2||R||Cyst."],
    ["OBX|1|CE|R||S83.2^Tear.^I10~M71.2^Cyst.^I10"], ["OBX|1|FT|R||Tear.\\.br\\Cy", "ADD|st."],
    ["OBX|1|TX|R||Tear.", "OBX|2|ED|R||^TEXT^PLAIN^Base64^Q3lzdC4="],
    ["OBX|1|TX|R||Tear.", "OBX|2|TX|R||Cyst.||||||F "], ["OBX|1|TX|R||\\H\\Tear.\\N\\~Cyst."],
    ["OBX|1|FT|R||\\.in+4\\Tear.\\.sp 2\\\\.ti-4\\Cyst."],
  ])
  func aReportArrivesWholeInEachForm(segments: [String]) throws {
    let read = try readResult(segments)
    #expect(read.texts == ["Tear.\nCyst."] && read.statuses == [.final] && read.unread == [])
  }

  @Test func allCodesAreDiagnosesAndALongTextKeepsItsEnd() throws {
    let text = String(repeating: "Normal. ", count: 40_000) + "Pneumothorax."
    let codes = ["DG1|1||I10^^I10", "DG1|2||C34.1^^I10~J93^^I10"]
    let read = try readResult(["OBX|1|TX|R||\(text)"] + codes)
    #expect(read.codes.map(\.value) == ["I10", "C34.1", "J93"] && read.texts == [text])
    let long = HL7Message(hl7Result(["OBX|1|TX|R||\(text)\(text)"]))
    #expect(long.rule == "a report may have 524288 bytes")
  }

  @Test(arguments: [
    ("OBX|2|ED|R||^IM^JPEG^Base64^/9j/", "(ED)"), ("OBX|2|XYZ|R||a", "the type XYZ"),
    ("OBX|2|ED|R||^TEXT^^A^a^b", "not escaped"), ("DSC|7", "another message"),
    ("OBX|2|TX|R||a|b", "not escaped"),
    ("OBX|2|CE|PTX^Pneumothorax||17^^L", "no meaning"), ("OBX|2|FT|X||<p>a<!-- b", "markup"),
    ("OBX|2|FT|X||{\\rtf1 cut", "markup"), ("OBX|2|FT|X||<p><img src=\"scan\"></p>", "markup"),
  ])
  func aPartThatCannotBeReadIsNamedAndMarked(segment: String, cause: String) throws {
    let read = try readResult(["OBX|1|TX|R||Tear.", segment])
    #expect(read.unread.count == 1)
    #expect(read.unread.allSatisfy { $0.hasPrefix("line 4: ") && $0.contains(cause) })
    #expect(read.reports.map(\.record.isPartial) == [true])
  }

  @Test(arguments: [["JVBERi0xLjQK"], ["JVBER", "i0xLjQK"], ["JVBERg==", "LTEuNAo="]])
  func aPDFIsHandedOnAlsoIfItComesInParts(parts: [String]) throws {
    let read = try readResult(parts.map { "OBX|1|ED|R||^AP^PDF^Base64^\($0)" })
    #expect(read.reports.map(\.record.documents) == [[Array("%PDF-1.4\n".utf8)]])
    #expect(read.texts == [""] && read.statuses == [.final] && read.unread == [])
  }

  @Test func anAddendumIsAReportOfItsOwnAndWithdrawsNoDiagnosis() throws {
    let both = try readResult(["OBX|1|TX|7&GDT||Tear.", "OBX|2|TX|7&ADT||Cyst."])
    #expect(both.texts == ["Tear.", "Cyst."] && both.reports.map(\.isAddendum) == [false, true])
    let corrected = try readResult(["OBX|1|TX|7&ADT||No cyst.||||||C"], status: "C")
    #expect(corrected.texts == ["No cyst."] && corrected.statuses == [.corrected])
    let void = try readResult(["OBX|1|TX|7&ADT||Cyst.||||||D"])
    #expect(void.texts == [""] && void.statuses == [.withdrawn])
    #expect((corrected.reports + void.reports).allSatisfy { $0.isAddendum })
    #expect(!corrected.withdraws && !void.withdraws)
  }

  @Test func aPreliminaryResultHasNoDiagnosis() throws {
    let read = try readResult(["OBX|1|CE|R||C34^Cancer^I10||||||P"], status: "P")
    #expect(read.codes == [] && read.texts == ["Cancer"] && read.statuses == [.preliminary])
  }

  @Test func aFinalHistoryDoesNotMakeADraftFinal() throws {
    let read = try readResult(["OBX|1|TX|H^History||Fall.||||||F", "OBX|2|TX|R||Tear.||||||P"])
    #expect(read.statuses == [.preliminary] && read.texts == ["History:\nFall.\nFindings:\nTear."])
  }

  @Test(arguments: [
    "ZDS|1.2.3^RIS^Application^DICOM", "IPC|||1.2.3",
    "OBX|2|ST|113014^DICOM Study^DCM||1.2.3||||||O",
  ])
  func aStudyUIDNamesTheStudyAndIsNoText(segment: String) throws {
    let message = HL7Message(hl7Message("ORU^R01", ["OBR|1", "OBX|1|TX|R||Tear.", segment]))
    let read = try #require(message.results.first)
    #expect(read.studyUID == "1.2.3" && read.accession == "")
    #expect(read.texts == ["Tear."] && read.unread == [])
  }

  @Test(
    arguments: [
      ("UNICODE UTF-8", "c592", "Œ"), ("8859/2", "b3", "ł"), ("ISO-8859-2", "b3", "ł"),
      ("windows-1252", "8c", "Œ"), ("8859/1", "8ce4", "Œä"), ("8859/15", "bc", "Œ"),
      ("8859/1", "d65c5845345c", "Öä"), ("", "5c5843335c5c5841345c", "ä"),
      ("~ISO IR87", "1b2442377b1b2842", "憲"), ("GB 18030-2000", "837c", "億"),
      ("8859/1", "df93", "ß“"), ("", "8c", nil), ("UNICODE UTF-8", "e4", nil),
      ("KLINGON", "61", nil), ("", "5c5845345c", nil), ("8859/1", "c3a4", nil),
    ] as [(String, String, String?)])
  func lettersArriveAsWrittenOrAreRefused(set: String, hex: String, text: String?) throws {
    let letters = try #require([UInt8](hex: hex))
    let message = HL7Message(hl7Result(["OBX|1|TX|R||"], set: set) + letters)
    #expect(message.results.first?.texts.first == text)
    #expect(message.rule.contains("MSH-18") == (text == nil))
  }

  @Test(arguments: [[0xE4], [0xC3, 0xA4]] as [[UInt8]])
  func aSendersCharacterSetSpoilsNoUTF8(letter: [UInt8]) {
    let message = HL7Message(hl7Result(["OBX|1|TX|R||"]) + letter, encoding: "8859/1")
    #expect(message.results.map(\.texts) == [["ä"]])
  }
}
