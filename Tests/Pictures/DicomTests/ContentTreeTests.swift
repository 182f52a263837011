import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct ContentTreeTests {
  private typealias Code = (value: String, meaning: String)

  private static let finding: Code = ("121071", "Finding")
  private static let pneumothorax: Code = ("36118008", "Pneumothorax")

  private func item(
    _ name: Code, code: Code? = nil, text: String? = nil, as relationship: String = "CONTAINS",
    _ children: [DataSet] = []
  ) -> DataSet {
    var item = DataSet([.relationship: relationship])
    item.set(.conceptName, items: [DataSet([.codeValue: name.value, .codeMeaning: name.meaning])])
    if let code {
      item.set(
        .conceptCode, items: [DataSet([.codeValue: code.value, .codeMeaning: code.meaning])])
    }
    if let text { item.set(.textValue, text) }
    if !children.isEmpty { item.set(.content, items: children) }
    return item
  }

  private func report(_ items: [DataSet], _ values: [DicomTag: String] = [:]) throws -> ReportRecord
  {
    var set = DataSet([.classUID: DicomUID.storage + "88.22"])
    for (tag, value) in values { set.set(tag, value) }
    set.set(.content, items: items)
    return try #require(try DicomObject(set.file()).report())
  }

  @Test func aModifierKeepsItsFinding() throws {
    let absent = item(
      ("408729009", "Finding context"), code: ("410516002", "Known absent"), as: "HAS CONCEPT MOD")
    let left = item(("272741003", "Laterality"), code: ("7771000", "Left"), as: "HAS CONCEPT MOD")
    let denied = item(Self.finding, code: Self.pneumothorax, [absent, left])
    #expect(try report([denied]).text == "Left Pneumothorax: absent")
    let presence = item(("705057003", "Presence"), code: ("2667000", "Absent"))
    #expect(try report([item(Self.pneumothorax, [presence])]).text == "Pneumothorax: absent")
  }

  @Test func aDeniedPropertyDoesNotDenyItsFinding() throws {
    let property = item(("1", "Calcification"), code: ("2667000", "Absent"), as: "HAS PROPERTIES")
    let nodule = item(Self.finding, code: ("2", "Nodule"), [property])
    #expect(try report([nodule]).text == "Finding: Nodule\nCalcification: absent")
  }

  @Test func headingsGiveRolesAndContextAffirmsNothing() throws {
    let record = try report([
      item(("121049", "Language"), code: ("de-DE", "German"), as: "HAS CONCEPT MOD"),
      item(("121058", "Procedure reported"), code: ("3", "CT embolism"), as: "HAS CONCEPT MOD"),
      item(("121008", "Observer"), text: "Baker", as: "HAS OBS CONTEXT"),
      item(("11329-0", "Vorher"), [item(Self.finding, code: Self.pneumothorax)]),
      item(("59776-5", "Findings"), [item(("4", "Liver"), [item(Self.finding, text: "Normal.")])]),
    ])
    #expect(record.language == "de")
    #expect(
      record.sections == [
        .init(.technique, "Procedure reported: CT embolism"),
        .init(.history, "Vorher\nFinding: Pneumothorax"),
        .init(.findings, "Findings\nLiver: Normal."),
      ])
  }

  @Test func anyFlagMakesADraft() throws {
    let items = [item(Self.finding, text: "A mass.")]
    let preliminary = DicomTag(0x0040, 0xA496, .cs)
    let signed: [DicomTag: String] = [.completion: "COMPLETE", .verification: "VERIFIED"]
    #expect(try report(items).status == nil)
    #expect(try report(items, signed).status == .final)
    let denials: [DicomTag: String] = [
      .completion: "PARTIAL", .verification: "UNVERIFIED", preliminary: "PRELIMINARY",
    ]
    for (tag, value) in denials {
      #expect(try report(items, signed.merging([tag: value]) { $1 }).status == .preliminary)
    }
  }
}
