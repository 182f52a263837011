import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct HL7Tests {
  private func message(_ segments: [String], status: String = "F", set: String = "") -> [UInt8] {
    let header = "MSH|^~\\&|RIS||||20260302||ORU^R01|1|P|2.5||||||\(set)"
    let order = "OBR|1||A1" + String(repeating: "|", count: 22) + status
    return Array(([header, order] + segments).joined(separator: "\r").utf8)
  }

  private func result(_ segments: String..., status: String = "F") throws -> HL7Result {
    try #require(try HL7Result.read(message(segments, status: status)).first)
  }

  @Test(arguments: [
    ["OBX|1|TX|R||Tear.\nCyst.||||||F"], ["OBX|1|TX|R||Tear.\r\n  Cyst.||||||F"],
    ["OBX|1|TX|R||Tear.", "NTE|1||Cyst."], ["OBX|1|TX|R||Tear.", "OBX|2||R||Cyst."],
    ["OBX|1|CE|R||S83.2^Tear.^I10~M71.2^Cyst.^I10"], ["OBX|1|FT|R||Tear.\\.br\\Cy", "ADD|st."],
    ["OBX|1|TX|R||Tear.", "OBX|2|ED|R||^TEXT^PLAIN^Base64^Q3lzdC4="],
    ["OBX|1|TX|R||Tear.", "OBX|2|TX|R||Cyst.||||||F "], ["OBX|1|TX|R||\\H\\Tear.\\N\\~Cyst."],
  ])
  func aReportArrivesWholeInEachForm(segments: [String]) throws {
    let results = try HL7Result.read(message(segments))
    #expect(results.map(\.reports) == [[.init(text: "Tear.\nCyst.")]] && results[0].unread == [])
  }

  @Test func allCodesAreDiagnosesAndALongTextKeepsItsEnd() throws {
    let text = String(repeating: "Normal. ", count: 40_000) + "Pneumothorax."
    let read = try result("OBX|1|TX|R||\(text)", "DG1|1||I10^^I10", "DG1|2||C34.1^^I10~J93^^I10")
    #expect(read.codes.map(\.value) == ["I10", "C34.1", "J93"] && read.reports[0].text == text)
    let error = #expect(throws: HL7Error.self) { try result("OBX|1|TX|R||\(text)\(text)") }
    #expect(error?.rule == "a report may have 524288 bytes")
  }

  @Test(arguments: [
    ("OBX|2|ED|R||^AP^PDF^Base64^JVBERg==", "(ED)"), ("OBX|2|XYZ|R||a", "the type XYZ"),
    ("DSC|7", "another message"), ("OBX|2|TX|R||a|b", "not escaped"),
  ])
  func aPartThatCannotBeReadIsNamedAndMarked(segment: String, cause: String) throws {
    let read = try result("OBX|1|TX|R||Tear.", segment)
    #expect(read.unread.count == 1 && read.unread[0].hasPrefix("line 4: "))
    #expect(read.unread[0].contains(cause) && read.reports[0].text.hasSuffix("[…]"))
  }

  @Test func anAddendumIsAReportOfItsOwnAndWithdrawsNoDiagnosis() throws {
    let both = try result("OBX|1|TX|7&GDT||Tear.", "OBX|2|TX|7&ADT||Cyst.")
    #expect(both.reports == [.init(text: "Tear."), .init(text: "Cyst.", isAddendum: true)])
    let corrected = try result("OBX|1|TX|7&ADT||No cyst.||||||C", status: "C")
    #expect(corrected.reports == [.init(text: "No cyst.", status: .corrected, isAddendum: true)])
    let void = try result("OBX|1|TX|7&ADT||Cyst.||||||D")
    #expect(void.reports == [.init(text: "", status: .withdrawn, isAddendum: true)])
    #expect(!corrected.withdraws && !void.withdraws)
  }

  @Test func aPreliminaryResultHasNoDiagnosis() throws {
    let read = try result("OBX|1|CE|R||C34^Cancer^I10||||||P", status: "P")
    #expect(read.codes == [] && read.reports == [.init(text: "Cancer", status: .preliminary)])
  }

  @Test(
    arguments: [
      ("UNICODE UTF-8", "c592", "Œ"), ("8859/2", "b3", "ł"), ("ISO-8859-2", "b3", "ł"),
      ("windows-1252", "8c", "Œ"), ("8859/1", "8ce4", "Œä"), ("8859/15", "bc", "Œ"),
      ("8859/1", "d65c5845345c", "Öä"), ("", "5c5843335c5c5841345c", "ä"),
      ("~ISO IR87", "1b2442377b1b2842", "憲"), ("GB 18030-2000", "837c", "億"),
      ("", "8c", nil), ("UNICODE UTF-8", "e4", nil), ("KLINGON", "61", nil),
      ("", "5c5845345c", nil),
    ] as [(String, String, String?)])
  func lettersArriveAsWrittenOrAreRefused(set: String, hex: String, text: String?) throws {
    let file = message(["OBX|1|TX|R||"], set: set) + (try #require([UInt8](hex: hex)))
    do {
      let read = try HL7Result.read(file)
      #expect(read[0].reports.map(\.text) == [text ?? "a refusal"])
    } catch {
      #expect(text == nil && error.rule.contains("MSH-18"))
    }
  }
}
