import Base
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteRules

/// Refuses a target whose studies may be of several people (docs/design/studies.md#one-person).
///
/// A patient's id is a hash of Patient ID and birth date, so strangers can share it. Refusals name
/// no person, because the audit keeps them and no erasure reaches it.
struct PersonCheck {
  enum Purpose {
    /// An erasure or a removal. Every doubt counts.
    case destruction
    /// A label or a share. An equal name and birth date outweigh another id or issuer.
    case change
  }

  /// A study, and the object that says most about its patient.
  private struct Witness {
    let object: FoundObject
    var traits: PatientTraits

    var text: String {
      "\(object.lineage.study.shortID) (patient \(object.lineage.patient.shortID))"
    }
  }

  let draft: Draft
  let purpose: Purpose

  /// Returns the resolutions, with a refusal in place of each doubtful one. The draft must have all
  /// objects of the subjects.
  func confirm(_ resolutions: [TargetResolver.Resolution], of targets: [SubjectTarget]) async throws
    -> [TargetResolver.Resolution]
  {
    var confirmed = resolutions
    for (index, target) in targets.enumerated() {
      guard case .success(let subjects) = resolutions[index] else { continue }
      do { try await confirm(subjects, of: target) } catch let refusal as RPCError {
        confirmed[index] = .failure(refusal)
      }
    }
    return confirmed
  }

  private func confirm(_ subjects: [Subject], of target: SubjectTarget) async throws {
    if purpose == .destruction, case .patient = target.name,
      let study = subjects.first(where: { $0.level == .study }).flatMap({ StudyID($0.bytes) })
    {
      throw RPCError(
        .severalPatients,
        "the study \(study.shortID) has this id only as its label 'patient', and its"
          + " files name another patient; correct the label, or give the ids of the studies")
    }
    let objects = subjects.filter { $0.level != .file }.flatMap(draft.found.objects(of:))
    let studies = Dictionary(grouping: objects, by: \.lineage.study).sorted { $0.key < $1.key }
    guard studies.count > 1 || target.described != nil else { return }
    var witnesses = studies.compactMap { witness(among: $0.value) }
    for witness in witnesses { try await compare(witness, withReportOn: target) }
    try compare(witnesses)
    guard purpose == .destruction, witnesses.count > 1 else { return }
    for index in witnesses.indices {
      witnesses[index].traits.issuer = try await issuer(in: witnesses[index].object)
    }
    try compare(witnesses)
  }

  /// Throws if the replaced copies of studies that have left a Patient ID may be of another person
  /// than each other, or than the studies that have this id now.
  func confirm(former: [FoundObject], beside present: [FoundObject]) throws(RPCError) {
    let replaced = former.compactMap { object in
      object.common.dicom.map { Witness(object: object, traits: PatientTraits($0)) }
    }
    guard !replaced.isEmpty else { return }
    let studies = Dictionary(grouping: present, by: \.lineage.study).sorted { $0.key < $1.key }
    try compare(studies.compactMap { witness(among: $0.value) } + replaced)
  }

  /// Chooses among the objects of one study. Replaced copies and the files of a former patient do
  /// not count, and the latest file has the latest correction.
  private func witness(among objects: [FoundObject]) -> Witness? {
    let visible = objects.filter { $0.view?.visibleFiles != 0 }
    let all = (visible.isEmpty ? objects : visible).compactMap { object -> Witness? in
      guard let traits = object.common.dicom.map({ PatientTraits($0) }),
        ["", draft[.study(object.lineage.study)].content.patient].contains(traits.id)
      else { return nil }
      return Witness(object: object, traits: traits)
    }
    return all.max {
      ($0.traits.knownCount, $0.object.record.storedAtMilliseconds)
        < ($1.traits.knownCount, $1.object.record.storedAtMilliseconds)
    }
  }

  private func compare(_ witnesses: [Witness]) throws(RPCError) {
    var distinct: [Witness] = []
    for witness in witnesses where !distinct.contains(where: { $0.traits == witness.traits }) {
      for other in distinct {
        let isStrict = purpose == .destruction
        guard let values = witness.traits.difference(from: other.traits, isStrict: isStrict)
        else { continue }
        throw RPCError(
          .severalPatients,
          "the studies \(other.text) and \(witness.text) may be of different people, because their"
            + " \(values) differ; give the ids of one person's studies")
      }
      distinct.append(witness)
    }
  }

  private func compare(_ witness: Witness, withReportOn target: SubjectTarget) async throws {
    guard let described = target.described else { return }
    var stored = witness.traits
    var stated = PatientTraits(
      name: described.name, birthDate: described.birthDate, sex: described.sex)
    let issuers = zip(target.patientIDs, described.issuers).filter { $0.0 == stored.id }.map(\.1)
    if !issuers.isEmpty, !issuers.contains(""), !stated.isConfirmed(by: stored) {
      let own = try await issuer(in: witness.object)
      stored.issuer = own
      // A report may state one id under several issuers.
      stated.issuer = issuers.first { $0.uppercased() == own.uppercased() } ?? issuers[0]
    }
    guard let values = stated.difference(from: stored, isStrict: false) else { return }
    throw RPCError(
      .severalPatients,
      "the result and the study \(witness.text) may be of different people, because their"
        + " \(values) differ; if they are of one person, label the study by its id")
  }

  /// Reads the Issuer of Patient ID from a file of the object, because no summary has it.
  private func issuer(in object: FoundObject) async throws -> String {
    do {
      return try await draft.attributes(in: object)?.string(.issuer) ?? ""
    } catch let refusal as RPCError where refusal.code == .aborted {
      throw refusal
    } catch {
      throw RPCError(
        .notEnoughShadows,
        "the study \(object.lineage.study.shortID) cannot be read now, so its patient is"
          + " in doubt; try again, or give the ids of the studies")
    }
  }
}
