import Synchronization
import TestScheduling
import Testing

@testable import Words

private let englishSite = Mutex(
  WordReader((try? WordLists.builtIn.forSite(writing: "english")) ?? .builtIn))

/// What the sections, fields and language of a report do to its meaning.
@Suite(.computes) struct ReportFormTests {
  /// Checks that the reading and the index both give the verdict.
  private func expect(
    _ verdict: Verdict, on finding: String = "pneumothorax", in report: any ReadableReport,
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    let (stated, isFound, isAbsent) = englishSite.withLock { reader in
      let terms = reader.terms(descriptions: [], reports: [report])
      func holds(_ text: String) -> Bool {
        let query = reader.query(text)
        return query.required.allSatisfy { $0.matches(terms) }
          && !query.excluded.contains { $0.matches(terms) }
      }
      let statement = reader.reading(of: [report]).statement(about: reader.query(finding))
      return (statement.verdict, holds(finding), holds("no \(finding)"))
    }
    let comment: Comment = "\(finding) in \(report.sectioned.text)"
    #expect(stated == verdict, comment, sourceLocation: sourceLocation)
    #expect(isFound == (verdict == .affirmed), comment, sourceLocation: sourceLocation)
    #expect(
      isAbsent == [.denied, .unmentioned].contains(verdict), comment, sourceLocation: sourceLocation
    )
  }

  private func record(_ sections: KeyValuePairs<SectionRole, String>) -> SectionedReport {
    var text = ""
    let starts = sections.map { role, words in
      defer { text += words + "\n" }
      return SectionedReport.Section(role: role, start: text.utf8.count)
    }
    return SectionedReport(text, sections: starts)
  }

  @Test func pertinentNegativesAndSignaturesAffirmNothing() {
    expect(.denied, in: "The heart is normal. Pertinent negatives: pneumothorax.")
    expect(.denied, in: "The lungs are clear, neg for pneumothorax.")
    let signed = "IMPRESSION: Small pneumothorax.\nElectronically signed by: Ann Lee, Cancer Center"
    expect(.unmentioned, on: "cancer", in: signed)
    expect(.affirmed, in: signed)
  }

  @Test func theSignOfADiameterDeniesOnlyAFinding() {
    let report = "Befund: Das Herz ist normal groß. Ø Pneumothorax. Ø 5 mm großer Rundherd links."
    expect(.denied, in: report)
    expect(.affirmed, on: "Rundherd", in: report)
  }

  @Test func aHeadingHasOneRoleInAllLanguages() {
    let headings: [SectionRole?: [String]] = [
      .history: [
        "HISTORY", "Reason for study", "Relevant clinical information", "Previous Findings",
        "Indications for Procedure", "Rechtfertigende Indikation", "Antécédents", "Motivo",
      ],
      .technique: ["Procedure description", "Comparison", "Untersuchungstechnik", "Técnica"],
      .findings: ["Findings", "History and findings", "Befund", "Résultats", "Hallazgos"],
      .impression: ["Impression:", "Final diagnosis", "Beurteilung", "Conclusión"],
      nil: ["", "Pneumothorax", "History of pneumothorax", "Differential diagnosis", "Patient"],
    ]
    for (role, names) in headings {
      for name in names { #expect(SectionRole(heading: name) == role, "\(name)") }
    }
  }

  @Test(arguments: [": ", " | ", "\t", "      ", "? ", " - ", " = ", " ........ ", ":\n", "|"])
  func anAnswerBelongsToItsOwnRow(separator: String) {
    let forms = [
      ("Pneumothorax", "Pleural effusion", ["absent", "No", "None", "Known absent", "N"], "yes"),
      ("pneumothorax", "effusion", ["no", "not seen", "no evidence", "negative"], "present"),
      ("Pneumothorax", "Pleuraerguss", ["nein", "kein Nachweis", "nicht vorhanden"], "ja"),
      ("Pneumothorax", "Épanchement pleural", ["non", "absent"], "oui"),
      ("Neumotórax", "Derrame pleural", ["no", "ausente"], "sí"),
    ]
    for (absent, present, denials, yes) in forms {
      for no in denials {
        let rows = [absent + separator + no, present + separator + yes]
        for report in [rows, rows.reversed()].map({ $0.joined(separator: "\n") }) {
          expect(.denied, in: report)
          expect(.affirmed, on: "effusion", in: report)
        }
      }
    }
  }

  @Test(arguments: [
    "| Pneumothorax | absent |\n| Effusion | present |", "Pneumothorax | no | Effusion | yes",
    "Effusion: yes, pneumothorax: no", "Effusion: yes Pneumothorax: no",
    "Finding: Pneumothorax: Known absent\nFinding: Effusion: Known present",
    "Finding: Pneumothorax\nPresence: absent\nFinding: Effusion",
    "Pneumothorax: Known absent, left\nEffusion", "Pneumothorax | left | no\nEffusion | left | yes",
    "Pneumothorax | absent | n/a\nEffusion | present | left", "Pneumothorax: -\nEffusion: 2 cm",
    "Is there a pneumothorax? No. Is there an effusion? Yes.", "Pneumothorax: 0\nEffusion: 0.5 l",
    "Small effusion. Edema, pneumothorax: none", "Pneumothorax\tno\nlarge effusion on the left",
    "Finding | Right | Left\nPneumothorax | no | no\nEffusion | no | yes",
    "Pneumothorax: no\nEffusion: left: no, right: yes", "No pneumothorax | Effusion",
    "Pneumothorax [ ]\nEffusion [x]", "☐ Pneumothorax\n☒ Effusion",
    "Pneumothorax: ☐ yes ☒ no\nEffusion: ☒ yes ☐ no",
    "Effusion [x] yes [ ] no Pneumothorax [ ] yes [X] no",
    "Pneumothorax yes ☐ no ☒\nEffusion: yes ☑ no ☐",
    "Pneumothorax:\n☐ yes\n☒ no\nEffusion:\n☒ yes\n☐ no",
    "Pneumothorax ☒ none ☐ small ☐ large\nEffusion ☐ none ☒ small ☐ large",
    "[x] Effusion\n[ ] Pneumothorax",
    "Impression: no\npneumothorax. Effusion.",
  ])
  func aFormDeniesOneFindingAndAffirmsAnother(report: String) {
    expect(.denied, in: report)
    expect(.affirmed, on: "effusion", in: report)
  }

  @Test(arguments: [
    "Pneumothorax: not assessed", "Pneumothorax | n/a\nEffusion | no", "Pneumothorax? Unknown.",
    "Pneumothorax\tnicht beurteilbar", "Pneumothorax : non évalué", "Neumotórax | no valorable",
    "A pneumothorax cannot be assessed.", "Pneumothorax | possible", "Pneumothorax | yes | no",
    "Pneumothorax: ☐ yes ☐ no", "Pneumothorax | ☐ | ☒",
  ])
  func anOpenAnswerIsNeitherAFindingNorItsAbsence(report: String) { expect(.suspected, in: report) }

  @Test(arguments: [
    "Neg. pneumothorax. Effusion.", "Neg. for pneumothorax. Pos. for effusion.",
    "NEG. FOR PNEUMOTHORAX. EFFUSION.", "Impression: Neg. pneumothorax, pos. effusion.",
    "Effusion. Chest: neg. for pneumothorax", "Effusion, neg. pneumothorax",
    "Pneumothorax neg. Effusion pos.", "Pneumothorax: neg. effusion: pos.",
    "Pneumothorax: neg. Effusion.", "No evid. of pneumothorax. Effusion.",
    "Kein Hinw. auf Pneumothorax. Pleuraerguss links.", "Pneumothorax: o. B. Pleuraerguss: ja",
    "Abs. de pneumothorax. Épanchement pleural.", "Neg. para neumotórax. Derrame pleural.",
    "Pneumothorax count: 0\nEffusion: 1", "Pneumothorax size: 0.0 mm\nEffusion: 0.5 cm",
    "Pneumothorax: 0mm. Effusion.", "Pneumothorax: zero\nEffusion", "Pneumothorax: nil\nEffusion",
    "Pneumothorax: --\nEffusion", "Pneumothorax: -, effusion: yes", "Pneumothorax: false\nEffusion",
    "Pneumothorax: not identified\nEffusion", "Pneumothorax Anzahl: 0\nPleuraerguss: ja",
  ])
  func anAbbreviationOrAZeroDeniesOnlyItsFinding(report: String) {
    expect(.denied, in: report)
    expect(.affirmed, on: "effusion", in: report)
  }

  @Test(arguments: [
    "Impression: susp. pneumothorax", "Befund: V.a. Pneumothorax links.", "R/o pneumothorax.",
    "S/p pneumothorax.", "Z.n. Pneumothorax links.", "Pneumothorax: k. A.", "Pneumothorax: n.a.",
    "Fragl. Pneumothorax links.", "Sosp. de neumotórax.", "Pneumothorax: susp.\nEffusion: no",
  ])
  func anAbbreviatedDoubtStaysOne(report: String) { expect(.suspected, in: report) }

  @Test func aZeroDeniesOnlyWhatItMeasures() {
    for report in ["Hematoma, shift: 0 mm", "Hematoma with shift: 0 mm", "Hematoma\nShift: 0 mm"] {
      expect(.affirmed, on: "hematoma", in: report)
      expect(.denied, on: "shift", in: report)
    }
    for report in [
      "Nodule growth: 0 mm", "Growth of the nodule: 0 mm", "Nodules | 0 | 2", "Nodule: 0.4 cm",
      "Nodules: left: 0, right: 2", "Nodule | yes | 0", "Nodule density: 0 HU",
    ] {
      expect(.affirmed, on: "nodule", in: report)
    }
    expect(.denied, on: "nodule", in: "Nodule count: 0")
    expect(.denied, on: "nodule", in: "Number of nodules: 0")
    expect(.affirmed, on: "carcinoma", in: "Triple neg. breast carcinoma.")
  }

  @Test func aRowKeepsItsCells() {
    expect(.affirmed, on: "right nodule", in: "Nodule | right upper lobe | 5 mm | no")
    expect(.affirmed, on: "left effusion", in: "Effusion | present | left")
    expect(.affirmed, in: "Pneumothorax: Present, 3 cm.\nEffusion: Absent.")
    expect(.affirmed, in: "Pneumothorax | no change")
    expect(.affirmed, in: "Pneumothorax: yes\nTension: no")
    expect(.denied, in: "The lungs are clear - no\npneumothorax.")
    expect(.denied, in: "Lungs:  no evidence of\npneumothorax.")
  }

  @Test func aHistoryOrATechniqueOfTheRecordStatesNothing() {
    let report = record([
      .history: "Pneumonia. No effusion.\n\nFinding: carcinoma", .technique: "Embolism protocol",
      .findings: "Small pneumothorax", .impression: "No fracture.",
    ])
    for silent in ["pneumonia", "effusion", "carcinoma", "embolism"] {
      expect(.unmentioned, on: silent, in: report)
    }
    expect(.affirmed, in: report)
    expect(.denied, on: "fracture", in: report)
    expect(.affirmed, in: record([.history: "No evidence of:", .findings: "Pneumothorax"]))
    expect(.affirmed, in: record([.technique: "Chest.\nFindings: Large pneumothorax."]))
  }

  @Test(arguments: [
    "HISTORY:\nCough.\nPneumothorax.\nSmoker: yes\n\nFINDINGS:\nThe lungs are clear.",
    "Reason for referral: pneumothorax\nThe lungs are clear.",
    "History: Cough. Pneumothorax.\n\nThe lungs are clear.",
    "Technique: Two views. Pneumothorax protocol.\nFindings: The lungs are clear.",
    "Anamnese:\nSturz.\nPneumothorax links.\nBefund:\nDie Lunge ist frei.",
    "History | pneumothorax\nFindings | The lungs are clear.",
  ])
  func aHistoryOrATechniqueInTheTextStatesNothing(report: String) {
    expect(.unmentioned, in: report)
  }

  @Test func aSentenceThatMayBelongToTheHistoryIsSuspected() {
    expect(.suspected, in: "History: Cough. Pneumothorax.\nThe lungs are clear.")
  }

  @Test func aReportWithoutItsFindingsProvesNoAbsence() {
    expect(.unknown, in: SectionedReport("The lungs are clear. No pneumothorax.", isPartial: true))
    expect(.affirmed, in: SectionedReport("Large pneumothorax.", isPartial: true))
    expect(.unknown, in: record([.history: "The patient has chest pain."]))
  }

  @Test(arguments: [
    ("Core biopsy: synovial sarcoma.", "synovial sarcoma"), ("Warthin tumor.", "tumor"),
    ("Shave: Merkel cell carcinoma, Breslow 2 mm", "carcinoma"), ("FNA: GIST", "GIST"),
    ("Sjögren syndrome", "Sjögren"), ("Colles fracture, Frykman IV.", "fracture"),
    ("Curettage: osteoid osteoma, nidus.", "osteoma"),
  ])
  func aShortReportIsInTheLanguageOfTheSite(report: String, finding: String) {
    expect(.affirmed, on: finding, in: report)
    expect(.unmentioned, in: report)
  }

  @Test(arguments: [
    "Pneumothorax uitgesloten.", "Pneumothorax vyloucen.", "Pneumothorax links verdwenen.",
    "Pneumothorax kizárható.", "Geen pneumothorax.", "Sağ kostada KIRIK", "Очаг.", "右肺结节",
    "Stanzbiopsie: Synovialsarkom.", "Pneumothorax: nej", "Niente pneumothorax.",
  ])
  func aShortReportThatShowsAnotherLanguageIsNot(report: String) { expect(.unknown, in: report) }

  @Test func aSiteOrARecordStatesAnotherLanguage() throws {
    let report = "Stanzbiopsie: Synovialsarkom."
    expect(.affirmed, on: "Synovialsarkom", in: SectionedReport(report, language: "de-CH"))
    expect(.unknown, in: SectionedReport("Pneumothorax", language: "nl"))
    expect(.denied, in: SectionedReport("Kein Nachweis eines Pneumothorax.", language: "en-US"))
    let lists = try WordLists.builtIn.forSite(writing: "german")
    #expect(WordReader(lists).reading(of: [report]).isUnderstood)
    #expect(lists.digest != WordLists.builtIn.digest, "the index must be filled anew")
    #expect(throws: WordLists.Malformed.self) { try lists.forSite(writing: "klingon") }
  }
}
