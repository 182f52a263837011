import Base
import ImagePipeline
import Messages
import SiteRules

/// The consents that one target of an objection or a release covers. It names the other patients
/// who are withheld, so that staff can release them (docs/use/patients.md#objections).
struct ObjectionReach {
  let consents: Set<PatientConsent>
  /// The patients whom the target names.
  private let named: Set<PatientID>
  private let register: PatientRegister
  private var draft: Draft { register.draft }
  private var objections: PatientObjections { PatientObjections(register) }

  private static let listed = 10

  init(_ consents: Set<PatientConsent>, of subjects: [Subject], _ register: PatientRegister) {
    self.consents = consents
    self.register = register
    let objects = subjects.flatMap(register.draft.found.objects(of:))
    named = Set(objects.map { register.survivor(of: $0.lineage.patient) })
  }

  /// Returns remarks about the others whom the objection withholds.
  func alsoWithheld() -> [String] {
    var candidates: Set<PatientID> = []
    var others: Set<PatientID> = []
    let ownIDs = Set(named.flatMap { register[$0]?.patientIDs ?? [] })
    for (study, patient) in studies where !named.contains(patient) {
      let consent = PatientConsent(of: study, in: draft)
      if consents.contains(consent), !ownIDs.contains(consent.patient) {
        candidates.insert(patient)
      } else {
        others.insert(patient)
      }
    }
    others.subtract(candidates)
    var remarks: [String] = []
    if named.count > 1 { remarks.append("this names the patients \(text(named))") }
    if let first = candidates.min() {
      remarks.append(
        "also withheld, as possibly the same person: \(text(candidates)); each needs a release of"
          + " its own, such as \(Self.release(first))")
    }
    if !others.isEmpty {
      remarks.append(
        "also withheld, because a study has or has had such a Patient ID: \(text(others));"
          + " 'sfmedir admin study release --patient' with that ID ends this")
    }
    return remarks
  }

  /// Returns remarks about those who stay withheld after the release, and who were or are taken for
  /// the same person.
  func stillWithheld() async throws -> [String] {
    var staying = Set(studies.filter { draft.isWithheld($0.key) }.values)
    var remarks: [String] = []
    if !staying.isDisjoint(with: named) {
      remarks.append("a study stays withheld under another Patient ID")
    }
    let related = named.compactMap { register[$0] }.flatMap { record in
      record.doubtedPatients + record.strangers.compactMap { PatientID($0) }
    }
    try await register.load(related)
    let survivors = Set(related.map(register.survivor)).subtracting(named)
    try await register.load(survivors)
    for id in survivors.sorted() where register.hasStudies(id) {
      let theirs = try await objections.consents(of: id)
      try await register.survey(theirs.map(\.token.bytes))
      if theirs.contains(where: objections.isWithheld) { staying.insert(id) }
    }
    staying.subtract(named)
    guard let first = staying.min() else { return remarks }
    return remarks + [
      "still withheld: \(text(staying)); if such a patient has not objected, run"
        + " \(Self.release(first))"
    ]
  }

  /// The patient of each loaded study that depends on the consents.
  private var studies: [StudyID: PatientID] {
    let lineages = consents.flatMap(objections.objects).map(\.lineage)
    return Dictionary(lineages.map { ($0.study, register.survivor(of: $0.patient)) }) { $1 }
  }

  private func text(_ patients: Set<PatientID>) -> String {
    let names = patients.sorted().prefix(Self.listed).map { id in
      id.shortID + (register[id]?.patientIDs.first.map { " (ID \($0))" } ?? "")
    }
    let more = patients.count - names.count
    return names.joined(separator: ", ") + (more > 0 ? " and \(more) more" : "")
  }

  private static func release(_ id: PatientID) -> String {
    "'sfmedir admin study release \(id.shortID)'"
  }
}
