import Synchronization
import TestScheduling
import Testing

@testable import Words

/// Arranging the lists takes longer than any test.
let sharedReader = Mutex(WordReader(.builtIn))

@Suite(.computes) struct WordsTests {
  private func finds(
    _ text: String, in report: String, described: [String] = [], lists: WordLists? = nil,
    verdicts: Set<Verdict> = [.affirmed]
  ) -> Bool {
    guard let lists else {
      return sharedReader.withLock { matches(text, report, described, verdicts, $0) }
    }
    return matches(text, report, described, verdicts, WordReader(lists))
  }

  private func matches(
    _ text: String, _ report: String, _ described: [String], _ verdicts: Set<Verdict>,
    _ reader: WordReader
  ) -> Bool {
    let query = reader.query(text, verdicts: verdicts)
    let terms = reader.terms(descriptions: described, reports: [report])
    return query.required.allSatisfy { $0.matches(terms) }
      && !query.excluded.contains { $0.matches(terms) }
  }

  @Test(arguments: [
    "Pneumothorax.", "No effusion, but a small pneumothorax.", "Pneumothorax without effusion",
    "No significant change in the left pneumothorax.",
    "no effusion small left pneumothorax no fracture", "No effusion\nPneumothorax on the left",
    "Indication: cough. There is a pneumothorax.", "The pneumothorax has not completely resolved.",
    "Bilateral pneumothoraces", "Effusion: none\nPneumothorax: small", "Large (not tense) PTX",
    "Kein Erguss, Pneumothorax rechts.", "Spannungspneumothorax links",
    "Kein Erguss re. Pneumothorax li.",
    "Effusion: no Pneumothorax: yes", "Removal of the tube with small pneumothorax.",
    "Nicht raumfordernder Pneumothorax", "History: cough.\nA pneumothorax.\nImpression: as above.",
    "There is a pneumothorax and the vein is not seen.",
  ])
  func findsWhatAReportAffirms(report: String) {
    #expect(finds("pneumothorax", in: report) && !finds("no pneumothorax", in: report))
  }

  @Test(arguments: [
    "No pneumothorax.", "No consolidation, large effusion, or pneumothorax.", "Pneumothorax: none.",
    "The pneumothorax is no longer seen.", "There is no evidence of\npneumothorax.",
    "HISTORY: Fall. Pneumothorax? FINDINGS: Clear lungs.", "No 1.5 cm pneumothorax",
    "small effusion no pneumothorax heart normal", "Pneumothorax, mass or edema is not identified.",
    "INDICATION pneumothorax FINDINGS the lungs are clear", "Small pneumothorax, now resolved.",
    "Kein Nachweis eines Pneumothorax.", "Ein Pneumothorax liegt nicht vor.",
    "Kein Erguss, Infiltrat oder Pneumothorax.", "Pneumothorax nicht mehr nachweisbar",
    "Fragestellung: Pneumothorax?\nBefund: unauffällig", "Weder Erguss noch Pneumothorax",
    "The heart is normal and the lungs are clear.\n\nKein Pneumothorax.",
    "Pneumothorax: No evidence.", "NO EVIDENCE OF APICAL\nPNEUMOTHORAX.", "Pneumothorax? No.",
    "Kein Nachweis von Erguss, Pneumothorax.", "Kein frischer, relevanter Pneumothorax.",
    "The pneumothorax and the effusion are not seen.",
    "The pneumothorax was drained and is no longer seen.",
  ])
  func omitsWhatAReportDeniesOrAsks(report: String) {
    #expect(!finds("pneumothorax", in: report) && finds("no pneumothorax", in: report))
    #expect(finds("\"pneumothorax\"", in: report))
  }

  @Test(arguments: [
    "No evidence of:\n- effusion\n- pneumothorax", "Negative for:\nEffusion\nPneumothorax",
    "No CT evidence of:\r\n1. Effusion.\r\n2. Large pneumothorax.",
    "No evidence of the following:\n\n• effusion\n\n• pneumothorax",
    "The study is negative for:\n  a) effusion\n  b) mass or\n     pneumothorax",
    "Lungs: no signs of:\n* effusion\n* pneumothorax", "Not seen:\n- mass\n- pneumothorax",
    "No evidence of:\nmass,\neffusion or\npneumothorax of the apex.",
    "Kein Nachweis von:\n- Erguss\n- Pneumothorax", "Kein Hinweis auf:\nErguss\nPneumothorax",
    "Nicht nachweisbar sind:\n1) Erguss\n2) Pneumothorax",
    "No evidence of: effusion; pneumothorax; mass.", "No evidence of: mass; or pneumothorax.",
    "No evidence of:\nMass;\nMass effect;\nPneumothorax.", "No evidence of:\nmass; pneumothorax",
    "No evidence of:\nPleural effusion.\nPneumothorax.\nThe heart is normal.",
    "No evidence of:\n\nPneumothorax.\nMass.", "No evidence of: mass; edema;\npneumothorax.",
    "No evidence of: mass; pleural effusion; pneumothorax.",
    "Kein Nachweis von: Erguss; Pneumothorax.", "Kein Nachweis von:\nErguss.\nPneumothorax.",
  ])
  func omitsTheItemsOfADeniedList(report: String) {
    #expect(!finds("pneumothorax", in: report) && finds("\"pneumothorax\"", in: report))
  }

  @Test(arguments: [
    "No evidence of:\n- mass\nIMPRESSION:\n- Pneumothorax", "Not seen:\n- mass\nPneumothorax",
    "No evidence of:\n- mass\n- Lungs: pneumothorax", "No evidence of:\n- mass\n\n- Pneumothorax",
    "No evidence of:\n- mass, but a pneumothorax", "No evidence of:\n- mass. A pneumothorax.",
    "- No evidence of:\n  - mass\n- Pneumothorax", "1. No evidence of:\n- mass\n2. Pneumothorax",
    "No evidence of:\nMass\nPneumothorax.",
    "No evidence of:\nMass\nIMPRESSION\nPneumothorax", "No evidence of:\nMass\n\nPneumothorax",
    "No change in:\n- pneumothorax",
    "CT chest without:\n- pneumothorax", "Previously not seen:\n- pneumothorax",
    "Kein Nachweis von:\n- Erguss\nBeurteilung:\n- Pneumothorax", "CT ohne KM:\n- Pneumothorax",
    "No evidence of: mass; edema. Pneumothorax.", "No evidence of:\nMass;\nEdema.\nPneumothorax.",
    "No evidence of: Mass. Pneumothorax.", "No evidence of: Mass.\nPneumothorax.",
    "No evidence of: mass; pneumothorax persists.",
    "No evidence of: mass; but pneumothorax.",
    "No evidence of: mass, edema; pneumothorax.", "No evidence of mass; pneumothorax.",
    "No evidence of:\nMass or edema.\nPneumothorax.", "No evidence of:\nMass.\n\nPneumothorax.",
    "No evidence of:\n  Mass.\n  Edema.\nPneumothorax.", "No evidence of:\nmass.\nPneumothorax.",
    "No evidence of:\nMass.\nHeart enlarged.\nPneumothorax.", "No change in: mass; pneumothorax.",
    "No evidence of:\nMass.\nIncreasing pneumothorax.", "- No evidence of: mass;\n- pneumothorax",
    "No evidence of:\nMass.\nImpression:\nPneumothorax.",
    "No evidence of: mass; known pneumothorax.", "No evidence of: mass, stable pneumothorax.",
  ])
  func keepsFindingsThatAreNoItemsOfADeniedList(report: String) {
    #expect(finds("pneumothorax", in: report) && !finds("no pneumothorax", in: report))
  }

  @Test(arguments: [
    ("mül", true), ("muell", true), ("MULLER, an", true), ("anna müller", true), ("ller", false),
    ("P-47", true),
    ("A20", true), ("müller berta", false), ("effus", true), ("pneumoth", false), ("thor", true),
    ("müller effusion", true), ("müller pneumothorax", false), ("no pneumothorax", true),
  ])
  func findsNamesAndWordsByTheirBeginnings(text: String, isFound: Bool) {
    let reader = WordReader(.builtIn)
    let query = reader.query("", find: text)
    let terms = reader.terms(
      descriptions: ["CT Thorax"], reports: ["Small effusion. No pneumothorax."],
      names: "Müller^Anna P-4711 A2026")
    #expect(query.required.allSatisfy { $0.matches(terms) } == isFound)
    #expect(!query.excluded.contains { $0.matches(terms) })
  }

  @Test(arguments: [
    ("left effusion", true), ("left pneumothorax", false), ("effusion, pneumothorax", true),
    ("cardiomegaly without edema", true), ("cardiomegaly, no mass or effusion", false),
    ("mass or effusion", true), ("mass and effusion", false), ("Pleuraerguss links", true),
    ("\"no oedema\"", true), ("\"oedema no\"", false), ("no \"oedema\"", false), ("not", false),
    ("CT effusion", true), ("MR effusion", false), ("contrast", false), ("C71.9", true),
    ("C71.1", false), ("left or bilateral broken rib", true),
  ])
  func understandsAQuery(text: String, isFound: Bool) {
    let report = """
      Left pleural effusion and right pneumothorax. The heart is enlarged. No oedema. \
      Bilateral rib fractures.
      """
    #expect(finds(text, in: report, described: ["CT without contrast", "C71.9", "1"]) == isFound)
  }

  @Test(arguments: [
    ("右肺上叶见磨玻璃结节，边界清楚。", "结节", "节结"), ("右肺にｽﾘｶﾞﾗｽ結節を認める。", "ガラス", "カラス"),
    ("우상엽에 결절이 있음", "결절", "골절"), ("พบก้อนเนื้อในปอดขวา", "ปอด", "ตับ"),
    ("Очаг в правом ЛЁГКОМ", "легком", "левом"), ("Όζος στον πνεύμονα", "ΟΖΟΣ", "μάζα"),
    ("عُقَيْدة في الرئة", "عقيدة", "كسر"), ("फेफड़े में गांठ", "गांठ", "गठ"),
    ("Sağ kostada KIRIK", "kırık", "sol"), ("Nessun pneumothorax.", "pneumothorax", "nodule"),
    ("Não há derrame pleural.", "derrame", "nódulo"),
  ])
  func searchesOtherLanguagesLiterallyAndSaysSo(report: String, word: String, absent: String) {
    #expect(!finds(word, in: report) && !finds("no \(word)", in: report))
    #expect(finds(word, in: report, verdicts: [.unknown]) && finds("\"\(word)\"", in: report))
    #expect(!finds(absent, in: report, verdicts: [.unknown]))
    let reader = WordReader(.builtIn)
    let evidence = reader.evidence(for: reader.query(word), descriptions: [], reports: [report])
    #expect(evidence.isLiteral && evidence.statements.map(\.verdict) == [.unknown])
  }

  @Test(arguments: [
    ("hemorrhage", "Subarachnoidalblutung", true), ("Lebermetastasen", "Metastase der Leber", true),
    ("small cell carcinoma", "Non-small cell carcinoma", false),
    ("nondisplaced fracture", "Non-displaced fracture", true),
    ("HER2 negative", "Carcinoma, HER2 negative.", true), ("embolism", "No embolism.", false),
    ("type a dissection", "Type B dissection", false), ("cyst but no mass", "A cyst.", true),
    ("liver cyst", "Liver: normal size. A cyst.", true),
    ("liver cyst", "Liver: normal.\nA cyst.", false),
    ("left effusion", "Right effusion, left lung clear", false),
    ("left or right cyst", "Left cyst", true), ("left or right cyst", "Left fracture", false),
  ])
  func knowsTheHabitsOfReports(text: String, report: String, isFound: Bool) {
    #expect(finds(text, in: report, described: ["CT embolism protocol"]) == isFound)
  }

  @Test func quotesTheAffirmingClause() {
    let reader = WordReader(.builtIn)
    let evidence = reader.evidence(
      for: reader.query("CT nodule, \"no left\""), descriptions: ["CT"],
      reports: ["No left nodule. IMPRESSION: Two 1.5 cm nodules\nwithout fat. Old scar."])
    #expect(
      evidence.statements == [
        Statement(verdict: .affirmed, clause: "Two 1.5 cm nodules without fat"),
        Statement(verdict: .denied, clause: "No left nodule"),
      ])
  }

  @Test func aSiteAddsALanguageAndSynonyms() throws {
    var lists = WordLists.builtIn
    try lists.add(
      """
      [language]
      italian
      [denies following]
      non, senza
      [synonyms]
      effusion = versamento
      left = sinistro
      [language]
      german
      [synonyms]
      Raumforderung = RF
      """, named: "site")
    let report = "Versamenti a sinistra. Senza pneumothorax."
    #expect(finds("effusion, no pneumothorax", in: report, lists: lists))
    #expect(finds("mass", in: "RF der Leber", lists: lists) && !finds("mass", in: "RF der Leber"))
    for text in ["no", "[language]\nx\n[denials]", "[language]\nx\n[synonyms]\na, b"] {
      #expect(throws: WordLists.Malformed.self) { try lists.add(text, named: "site") }
    }
  }

  @Test func anySequenceOfWordsAndSignsIsRead() {
    let pieces =
      "no |or |not seen|A.|kein |\n|,|\"|1.|结|\u{301}|(|)|findings:|left |mass |re. |may |:"
      .split(separator: "|")
    let reader = WordReader(.builtIn)
    for number in 0..<5000 {
      let digits = sequence(first: number * 2_654_435_761) { $0 / pieces.count }.prefix(number % 9)
      let text = digits.map { pieces[$0 % pieces.count] }.joined()
      let query = reader.query(text)
      #expect((query.required + query.excluded).isEmpty == Word.all(in: text).isEmpty)
      _ = reader.evidence(for: query, descriptions: [text], reports: [text])
    }
  }
}
