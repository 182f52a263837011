import Synchronization
import TestScheduling
import Testing

@testable import Words

/// What a report says about a finding. The reading and the index must agree on it.
@Suite(.computes) struct VerdictTests {
  private func expect(
    _ verdict: Verdict, on finding: String = "pneumothorax", in report: String,
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    let (stated, found) = sharedReader.withLock { reader in
      let terms = reader.terms(descriptions: [], reports: [report])
      func holds(_ query: WordQuery) -> Bool {
        query.required.allSatisfy { $0.matches(terms) }
          && !query.excluded.contains { $0.matches(terms) }
      }
      let listed = [Verdict.affirmed, .suspected, .unknown].filter {
        holds(reader.query(finding, verdicts: [$0]))
      }
      return (
        reader.reading(of: [report]).statement(about: reader.query(finding)).verdict,
        listed + (holds(reader.query("no \(finding)")) ? [.denied] : [])
      )
    }
    #expect(stated == verdict, "\(report)", sourceLocation: sourceLocation)
    #expect(
      found == [verdict == .unmentioned ? .denied : verdict], "\(report)",
      sourceLocation: sourceLocation)
  }

  @Test(arguments: [
    ("Takotsubo.", "takotsubo"), ("A wombat.", "wombats"), ("Pneumothorax, pigtail", "pigtail"),
    ("Takotsubo cardiomyopathy.", "takotsubo"),
    ("Takotsubo cardiomyopathy.", "Takotsubo cardiomyopathy"),
  ])
  func theOnlyUnknownWordOfAReportIsAffirmed(report: String, word: String) {
    expect(.affirmed, on: word, in: report)
    let silence = sharedReader.withLock {
      $0.reading(of: [report]).statement(about: $0.query("effusion")).verdict
    }
    #expect(silence == .unknown, "the word may name any finding in another language")
  }

  @Test(arguments: [
    ("Pneumothorax vyloucen.", "pneumothorax"), ("Takotsubo vyloucen.", "takotsubo"),
    ("Geen takotsubo.", "takotsubo"), ("Takotsubo: ne.", "takotsubo"),
    ("Takotsubo: N", "takotsubo"), ("Sternum: pneumothorax vyloucen.", "pneumothorax"),
    ("No takotsubo.", "takotsubo"),
    ("Pneumotorace.", "pneumotorace"), ("Очаг.", "очаг"),
  ])
  func aWordThatAnotherCouldDenyIsNotAffirmed(report: String, word: String) {
    expect(.unknown, on: word, in: report)
  }

  @Test(arguments: ["Sin takotsubo.", "Kein Takotsubo.", "There is no takotsubo."])
  func aKnownDenialReachesAnUnknownWord(report: String) {
    expect(.denied, on: "takotsubo", in: report)
  }

  @Test(arguments: [
    ("The pulmonary vasculature is persistently enlarged.", "congestion"),
    ("The heart is borderline in size.", "cardiomegaly"),
    ("The heart is significantly enlarged.", "cardiomegaly"),
    ("There are diffusely increased interstitial markings.", "diffuse interstitial"),
    ("Fibrosis and collapse of the left upper lobe.", "atelectasis"),
  ])
  func aFindingIsAffirmedInItsUsualWordings(report: String, finding: String) {
    expect(.affirmed, on: finding, in: report)
  }

  @Test(arguments: [
    "Possible pneumothorax.", "Pneumothorax cannot be excluded.", "Cannot exclude a pneumothorax.",
    "A small pneumothorax may be present.", "Lucency, suspicious for pneumothorax.",
    "The lucency may represent a bulla, a skin fold or a pneumothorax.", "Rule out pneumothorax.",
    "Pneumothorax is possible.", "Pneumothorax: cannot be excluded", "Left pneumothorax suspected.",
    "Cannot be excluded:\n- mass\n- pneumothorax", "Differential diagnosis: cyst, pneumothorax.",
    "History of pneumothorax.", "The prior study showed a pneumothorax.", "V. a. Pneumothorax",
    "Ein Pneumothorax ist nicht sicher auszuschließen.", "Verdacht auf Pneumothorax rechts.",
    "Fraglicher Pneumothorax.", "Z. n. Pneumothorax links.", "Suspicion de pneumothorax.",
    "Pneumothorax probable à gauche.", "Un pneumothorax ne peut être exclu.",
    "On ne peut pas exclure un pneumothorax.", "No se puede descartar neumotórax.",
    "Probable neumotórax izquierdo.", "Imagen sugestiva de neumotórax.",
    "Lucency, ?pneumothorax", "Bulla versus cyst vs. pneumothorax.", "Pneumothoraxverdacht.",
    "On the prior study there was a left effusion and right pneumothorax.",
    "In der Voruntersuchung Pneumothorax rechts.", "Pneumothorax suspected at the left apex.",
    "No consolidation, possible pneumothorax.", "No effusion, pneumothorax cannot be excluded.",
    "Apical lucency, pneumothorax?", "Beurteilung: Pneumothorax? Kontrolle empfohlen.",
  ])
  func aSuspicionIsNeitherAFindingNorItsAbsence(report: String) { expect(.suspected, in: report) }

  @Test(arguments: [
    "Pneumothorax, possibly loculated.", "Possible pneumonia, pneumothorax.",
    "Probable pneumonia with small pneumothorax.", "Pneumothorax may be due to a rib fracture.",
    "Possible pneumothorax. IMPRESSION: Pneumothorax.", "Since May the pneumothorax is larger.",
    "Pneumothorax (possibly old) and effusion.", "Pneumothorax bei Verdacht auf Rippenfraktur.",
    "Pneumothorax droit, probablement ancien.", "Pas d'épanchement mais un pneumothorax gauche.",
    "Pas de modification du pneumothorax.", "Pneumothorax gauche sans épanchement.",
    "Neumotórax izquierdo sin derrame.", "No hay derrame, pero persiste el neumotórax.",
    "Sin cambios en el neumotórax.", "Loculated pneumothorax", "Pneumothorax persists.",
    "The pneumothorax is likely old.", "Pneumothorax with pneumonia not excluded.",
    "The prior study showed a cyst, now a pneumothorax.", "Z. n. Sternotomie mit Pneumothorax.",
    "Compared with the prior study there is a new pneumothorax.",
    "Pas d'épanchement, pneumothorax droit.", "Post-ablation pneumothorax.",
    "No hay derrame, pero sí neumotórax.", "Fractura no desplazada con neumotórax.",
    "Hay un neumotórax y la vena no se ve.",
  ])
  func aSuspicionOrDenialOfSomethingElseLeavesAFinding(report: String) {
    expect(.affirmed, in: report)
  }

  @Test(arguments: [
    "Pas de pneumothorax.", "Absence de pneumothorax.",
    "Il n'y a pas d'épanchement ni de pneumothorax.",
    "Pneumothorax non visible.", "Le pneumothorax a disparu.", "Pneumothorax : non",
    "Aucun signe de pneumothorax.", "Pas de foyer, d'épanchement ou de pneumothorax.",
    "No hay neumotórax.", "No se observa derrame pleural ni neumotórax.", "Neumotórax: no",
    "Sin signos de neumotórax.", "Plus de pneumothorax.", "Se descarta neumotórax.",
    "El neumotórax ha desaparecido.",
    "The heart is normal and the lungs are clear.\n\nPas de pneumothorax.",
  ])
  func frenchAndSpanishDenialsAreUnderstood(report: String) { expect(.denied, in: report) }

  @Test(arguments: [
    "No evidence of: mass; large pneumothorax.", "No evidence of: mass, left pneumothorax, edema.",
    "No evidence of: mass; left effusion; right pneumothorax.",
    "No evidence of:\nmass\nleft pleural effusion\npneumothorax",
    "No evidence of:\nNodule over 5 mm\nLarge pneumothorax",
    "No evidence of: acute fracture; significant pneumothorax.",
    "No evidence of: small effusion, large mass, pneumothorax.",
    "No evidence of: mass; small effusion; pneumothorax.",
    "No findings suspicious for:\n- mass\n- left pneumothorax",
    "Kein Nachweis von: Erguss; Pneumothorax rechts.",
    "Kein Nachweis von: Erguss, großer Raumforderung, Pneumothorax links.",
  ])
  func aSizeOrASideDoesNotEndADeniedList(report: String) { expect(.denied, in: report) }

  @Test(arguments: [
    "No evidence of: mass; small pneumothorax.", "No evidence of:\nMass\nSmall pneumothorax",
    "No evidence of: mass; possible pneumothorax.", "No evidence of:\nMass.\nLeft pneumothorax.",
    "Kein Nachweis von: Erguss; minimaler Pneumothorax.",
    "No evidence of: mass; residual pneumothorax.",
    "No evidence of: mass; big heart; pneumothorax.",
  ])
  func anItemThatMayNotBelongToADeniedListIsSuspected(report: String) {
    expect(.suspected, in: report)
  }

  @Test(arguments: [
    "Pneumothorax uitgesloten.", "Pneumothorax links verdwenen.", "Pneumothorax saknas.",
    "Pneumothorax kizárható.", "Pneumothorax neprokázán.", "Pneumothorax yok.",
    "Pneumothorax hakuna.", "Normal thorax, pneumothorax utelukket.",
  ])
  func aShortReportInAnotherLanguageIsNotEnglish(report: String) { expect(.unknown, in: report) }

  @Test func bothAlternativesAreSuspected() {
    for finding in ["atelectasis", "pneumonia"] {
      expect(.suspected, on: finding, in: "Left basilar atelectasis versus pneumonia.")
    }
    expect(.affirmed, on: "opacity", in: "Opacity, atelectasis or pneumonia.")
    expect(.affirmed, on: "fracture", in: "Fracture, acute or chronic.")
  }

  @Test func shortReportsInListedLanguagesAreRead() {
    expect(.unmentioned, in: "Cholecystitis.")
    expect(.denied, in: "Pneumothorax (-), effusion (+)")
    expect(.affirmed, on: "tear", in: "Bucket handle tear")
    expect(.affirmed, on: "fracture", in: "Fracture non déplacée du radius.")
  }

  @Test(arguments: [
    ("left effusion", "Épanchement pleural gauche."), ("rib fracture", "Fracturas costales."),
    ("derrame pleural derecho", "Pleuraerguss rechts."), ("cardiomégalie", "Enlarged heart."),
  ])
  func aSearchCrossesLanguages(text: String, report: String) {
    expect(.affirmed, on: text, in: report)
  }

  @Test func aWordOfOneLanguageIsNoFillerOrOperatorOfAnother() {
    expect(.unmentioned, on: "rib fracture", in: "Fracture du col fémoral du côté gauche.")
    expect(.affirmed, on: "rib fracture", in: "Fracture de la 5e côte gauche.")
    expect(.unmentioned, on: "ET tube", in: "A chest tube on the left.")
    expect(.denied, on: "erosion", in: "No evidence of:\n- fracture\n- SI joint erosion")
    expect(.denied, on: "pacemaker", in: "Pacemaker: not seen. Small effusion.")
    expect(.affirmed, on: "derrame y cardiomegalia", in: "Effusion. Cardiomegaly.")
    let found = sharedReader.withLock { reader in
      let terms = reader.terms(descriptions: ["MR SI joints"], reports: [], names: "Sin^Minho")
      return [reader.query("SI joints"), reader.query("", find: "sin minho")].map {
        $0.excluded.isEmpty && $0.required.allSatisfy { $0.matches(terms) }
      }
    }
    #expect(found == [true, true])
  }

  @Test func theWeakestPartOfASearchDecides() {
    let verdicts = sharedReader.withLock { reader in
      let reading = reader.reading(of: ["Cardiomegaly. Possible edema. No effusion."])
      return [
        "cardiomegaly, no effusion", "cardiomegaly, edema", "cardiomegaly, no edema",
        "edema, no cardiomegaly", "mass or cardiomegaly", "cardiomegaly, mass",
      ].map { reading.statement(about: reader.query($0)).verdict }
    }
    #expect(verdicts == [.affirmed, .suspected, .suspected, .denied, .affirmed, .unmentioned])
  }

  @Test func aCutOrMissingReportDeniesNothing() {
    for reports in [[], ["No mass. " + WordReader.cutMark], ["No mass.", "右肺上叶见结节"]] {
      let verdict = sharedReader.withLock {
        $0.reading(of: reports).statement(about: $0.query("mass")).verdict
      }
      #expect(verdict == .unknown)
    }
  }

  @Test func aSearchCanNameASuspicionAndALabelCanHaveOne() {
    let found = sharedReader.withLock { reader in
      let terms = reader.terms(
        descriptions: ["MR", "suspected glioma"], reports: ["Likely edema."])
      return ["possible edema", "edema not excluded", "edema", "glioma", "probable glioma"].map {
        reader.query($0).required.allSatisfy { $0.matches(terms) }
      }
    }
    #expect(found == [true, true, false, false, true])
  }

  @Test func onlyAffirmedAbnormalitiesAreComparedByMeaning() {
    let wordings = sharedReader.withLock {
      $0.affirmations(in: [
        "The heart is normal. No effusion. Possible mass. A 5 mm Nodule without fat.", "Nessun PNX",
      ]).map(\.wording)
    }
    #expect(wordings == ["a mm nodule"])
  }
}
