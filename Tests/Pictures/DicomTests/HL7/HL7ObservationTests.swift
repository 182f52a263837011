import FoundationEssentials
import TestScheduling
import Testing
import Words

@testable import Dicom

@Suite(.computes) struct HL7ObservationTests {
  /// Reads observations that are written from OBX-2 on.
  private func read(_ observations: [String]) throws -> HL7Result {
    try readResult(observations.map { "OBX|1|\($0)" })
  }

  @Test(arguments: [
    ("CE|D^DIAGNOSTIC CODE^L||J93.9^Pneumothorax^I10", true), ("CWE|DX||7^Glioma^L", true),
    ("CE|22637-3^^LN||36118008^Pneumothorax^SCT", true), ("CE|71020&IMP||7^Mass^L", true),
    ("CE|X^Hauptdiagnose||C34^Karzinom^I10", true), ("CE|P^PROCEDURE^L||58^CHEST 2 VIEWS^L", false),
    ("CE|C4^CPT MODIFIERS^L||LT^LEFT SIDE^C4", false), ("CE|R||71020^Chest^C4", false),
    ("CE|R^Report||36118008^Pneumothorax^SCT", true), ("CE|||RID5352^Pneumothorax^RADLEX", true),
    ("CE|PE||7^Embolus^L", true), ("CE|R||58^CHEST 2 VIEWS^L", false), ("CE|R||PE^Chest^L", false),
    ("CE|X^Exam type||58^Chest^L", false), ("CE|R||272519000^Absence findings^SCT", false),
    ("CE|X^Reason for study||J18^Pneumonia^I10", false),
    ("CE|X^Body site||39607008^Lung^SCT", false),
    ("CE|X^Differential diagnosis||C34^Cancer^I10", false),
    ("CE|DX^Preoperative diagnosis||C34^Cancer^I10", false),
    ("CE|PTX^Pneumothorax||2667000^Absent^SCT", false), ("CE|DX||C34^Cancer^I10|||NEG", false),
  ])
  func aCodeIsADiagnosisOnlyIfItsObservationIsOne(observation: String, isOne: Bool) throws {
    let result = try read([observation])
    #expect(result.codes.count == (isOne ? 1 : 0) && !result.withdraws)
  }

  @Test func anAdmittingDiagnosisIsHistory() throws {
    let result = try readResult(["OBX|1|TX|R||Normal.", "DG1|1||J18^Pneumonia^I10|||A"])
    #expect(result.codes == [] && result.reports.first?.record.sections.last?.role == .history)
  }

  @Test(arguments: [
    (["ST|PTX^Pneumothorax^L||Present, 3 cm."], "Pneumothorax: Present, 3 cm."),
    (["TX|PTX^Pneumothorax?||Small, apical."], "Pneumothorax: Small, apical."),
    (["TX|L^Lungs||Lungs: clear."], "Lungs: clear."), (["ST|PTX||Absent"], "PTX: Absent"),
    (["TX|X^Embolism on CT||Segmental, left."], "Embolism on CT: Segmental, left."),
    (["CE|PTX^Pneumothorax||272519000^Absence findings^SCT"], "Pneumothorax: Absent"),
    (["ID|PTX^Pneumothorax||N"], "Pneumothorax: No"),
    (["CE|PTX^Pneumothorax||260385009^^SCT"], "Pneumothorax: Negative"),
    (["ST|PTX^Pneumothorax|||||NEG"], "Pneumothorax: Negative"),
    (["SN|N^Nodule||<^5|mm^millimetre"], "Nodule: <5 mm"), (["NM|N^Nodules||2|1"], "Nodules: 2"),
    (["TX|L^Lungs|1|There is no", "TX|L^Lungs|2|effusion."], "Lungs: There is no\neffusion."),
    (["ST|N^Nodule|1|5 mm", "ST|N^Nodule|2|3 mm"], "Nodule: 5 mm\nNodule: 3 mm"),
    (["TX|18748-4^Diagnostic imaging study^LN||Tear."], "Tear."),
    (
      ["FT|R||No \\.in+4\\effusion, nodule <5 mm, a<b and c>d."],
      "No effusion, nodule <5 mm, a<b and c>d."
    ),
  ])
  func anObservationKeepsItsName(observations: [String], text: String) throws {
    #expect(try read(observations).texts == [text])
  }

  @Test(arguments: [
    "PE", "X^Suspected pulmonary embolism", "X^CT for pulmonary embolism", "PE^Embolism",
    "X&GDT^Embolism", "X^Embolism work-up",
  ])
  func theNameOfTheProcedureAffirmsNothing(name: String) throws {
    let lines = ["No thrombus is", "present.", "The lungs are clear."]
    #expect(try read(lines.map { "TX|\(name)||\($0)" }).texts == [lines.joined(separator: "\n")])
  }

  @Test func aModifierStaysWithItsFinding() throws {
    let result = try read([
      "CE|DX|1|J93^Pneumothorax^I10", "CE|DX|2|J90^Effusion^I10", "CE|C^Certainty|1|N",
      "ST|S^Side|2.1|left",
    ])
    #expect(result.texts == ["Pneumothorax: No\nEffusion, Side left"])
    #expect(result.codes.map(\.value) == ["J90"])
  }

  @Test(
    arguments: [
      ("H^HISTORY^L", .history), ("H", .history), ("18785-6^^LN", .history),
      ("X^Fragestellung", .history), ("X^Family history of cancer", .history),
      ("18834-2^^LN", .technique), ("X^Technique", .technique), ("7&REC^Chest", .technique),
      ("59776-5^Procedure Findings^LN", .findings), ("7&IMP^Chest", .impression),
      ("X^Beurteilung", .impression), ("7&GDT^Chest", nil),
    ] as [(String, SectionRole?)])
  func theIdentifierGivesTheRole(name: String, role: SectionRole?) throws {
    let record = try #require(try read(["TX|\(name)||Pneumonia."]).reports.first).record
    #expect(record.sections.map(\.role) == [role] && record.text.hasSuffix("Pneumonia."))
  }

  @Test func sectionsKeepTheirHeadings() throws {
    let result = try read([
      "CE|P^PROCEDURE^L||58^CHEST^L", "TX|H^HISTORY^L||Pneumonia.", "TX|H^HISTORY^L||Cough.",
      "TX|R^REPORT^L||Clear lungs.", "TX|I^IMPRESSION^L||Normal.",
    ])
    let expected: [ReportRecord.Section] = [
      .init(.technique, "PROCEDURE:\nCHEST"), .init(.history, "HISTORY:\nPneumonia.\nCough."),
      .init(nil, "Findings:\nClear lungs."), .init(.impression, "IMPRESSION:\nNormal."),
    ]
    #expect(result.reports.map(\.record.sections) == [expected])
  }

  static let markedUp: [(String, String)] = [
    ("<HTML><P>No effusion<br>Large pneumothorax</P></HTML>", "No effusion\nLarge pneumothorax"),
    (
      "<p>No\neffusion &lt;5&nbsp;mm, <3 &amp; L&auml;sion &#8805;&#x32;</p>",
      "No effusion <5 mm, <3 & Läsion ≥2"
    ),
    ("<b>Lungs</b>\nClear", "Lungs\nClear"), ("<p>a</p><pre>b\nc</pre>", "a\nb\nc"),
    ("<style>p>b{}</style><script>if(a<b)c()</script><!-- d --><p title='>'>Tear</p>", "Tear"),
    ("<p><del>No</del> <span style=\"display: none\"><span>a</span>b</span>tear</p>", "tear"),
    (
      "A<table><tr><td><p>Cyst</p><td><p>absent</p><tr><td>Tear<td><td>X</table>B",
      "A\nCyst: absent\nTear | | X\nB"
    ),
    (
      "A<table><tr><th>Cyst<th>Tear<th>Edema</tr><tr><td>absent<td>mild<td>no</table>B",
      "A\nCyst: absent\nTear: mild\nEdema: no\nB"
    ),
    (
      #"{\rtf1\ansi{\fonttbl{\f0 Arial;}}{\*\generator X;}No \b effusion\b0\par Tear}"#,
      "No effusion\nTear"
    ),
    (#"{\rtf1\ansi\ansicpg1250 \'b3 \u228? \uc2\u8805\'3e\'3d5}"#, "ł ä ≥5"),
    (#"{\rtf1{\fonttbl{\f1\fcharset204 A;}{\f2\fcharset128 B;}}\f1\'e4\f2\'94\'78}"#, "д肺"),
    (#"{\rtf1{\strike No} {\v hidden}\deleted old\plain tear}"#, "tear"),
    (
      #"{\rtf1 A\par\trowd\intbl Cyst\cell absent\cell\row\pard Tear\tab present}"#,
      "A\nCyst: absent\nTear | present"
    ),
  ]

  @Test(arguments: markedUp) func markupKeepsItsMeaning(written: String, text: String) throws {
    let inline = written.replacing("\\", with: "\\E\\").replacing("\n", with: "\\.br\\")
    let encoded = Data(written.utf8).base64EncodedString()
    let kind = written.hasPrefix("{") ? "AP^RTF" : "TEXT^HTML"
    for value in ["FT|R||\(inline)", "FT|R||\(written)", "ED|R||^\(kind)^Base64^\(encoded)"] {
      let result = try read([value])
      #expect(result.texts == [text] && result.unread == [])
    }
  }

  @Test func markupMaySpanObservations() throws {
    let rich = try read([#"FT|R||{\rtf1 No eff"#, #"FT|R||usion\par"#, "FT|R||Tear}"])
    let html = try read(["FT|R||<p>No", "FT|R||effusion</p><p", "FT|R||class=a>Tear</p>"])
    #expect(rich.texts == ["No effusion\nTear"] && html.texts == rich.texts)
  }
}
