import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Reads what former clusters of the site have kept out (docs/design/archive.md#another-cluster).
extension Draft {
  /// The namings of the former clusters. The draft must have looked up ``KeptOut/keysRow``.
  package var formerNamings: [SiteNaming] {
    (before(KeptOut.keysRow).value(KeptOut.self)?.keys ?? []).map { SiteNaming(former: $0) }
  }

  /// Looks up the imported parts with the names that each former naming gives. A site without an
  /// import makes no call.
  package func loadImported(_ names: (SiteNaming) -> [[UInt8]]) async throws {
    let new = formerNamings.flatMap(names).filter { !$0.isEmpty && !typedNames.contains($0) }
    if !new.isEmpty { try await load([], .samples, typed: new) }
  }

  private func importedParts(with name: [UInt8]) -> [KeptOut] {
    rows(withToken: name).compactMap { $0.value(KeptOut.self) }
  }

  /// Returns the latest imported erasure and admission of a name.
  package func importedErasure(of name: [UInt8]) -> ErasedName {
    let all = importedParts(with: name).flatMap(\.erased).filter { $0.name == name }
    var latest = all.max { $0.erasure < $1.erasure } ?? ErasedName(name: name)
    latest.admission = all.map(\.admission).max() ?? 0
    return latest
  }

  /// Returns the number up to which imported erasures do not count for a study.
  ///
  /// - Parameter study: derives the study's id. The draft must have looked up each.
  package func importedAdmission(of study: (SiteNaming) -> StudyID) -> UInt64 {
    if erased[study(naming).bytes].admission > 0 { return .max }
    return formerNamings.map { importedErasure(of: study($0).bytes).admission }.max() ?? 0
  }

  /// Returns the imported tombstones of an instance.
  ///
  /// - Parameter hasOwn: whether this cluster has tombstones of the instance. It was stored again
  ///   then, which has ended its removal.
  package func importedTombstones(of instance: [UInt8], hasOwn: Bool) -> [InstanceTombstone] {
    importedParts(with: instance).flatMap(\.instances).filter {
      $0.instanceToken == instance && (!hasOwn || $0.departure == .replaced)
    }
  }

  /// Returns when a former cluster has removed a series or a study as a whole. That ends when the
  /// subject is stored here.
  ///
  /// - Parameter subject: derives the subject's id.
  package func importedRemoval(of subject: (SiteNaming) -> Subject) -> Timestamp? {
    let times = formerNamings.flatMap { former -> [UInt64] in
      let row = TombstoneLedger.firstRow(of: subject(former)).id
      return importedParts(with: row).flatMap(\.wholes).filter { $0.rowID == row }
        .map(\.atMilliseconds)
    }
    guard let time = times.max(), found.objects(of: subject(naming)).isEmpty else { return nil }
    return Timestamp(milliseconds: time)
  }

  /// Records the objections that erased patients with these ids have had in a former cluster,
  /// unless this cluster has decided about them. The draft must have their consent rows.
  func takeOverObjections(of patientIDs: [String]) async throws {
    try await loadImported { former in patientIDs.map { former.consentToken($0).bytes } }
    for id in patientIDs {
      let hasObjected = formerNamings.map { $0.consentToken(id).bytes }.contains { token in
        importedParts(with: token).contains { $0.objections.contains(token) }
      }
      guard hasObjected, before(.consent(naming.consentToken(id))).version == 0 else { continue }
      _ = try PatientObjections(PatientRegister(self)).withhold(PatientConsent(id: id, naming))
    }
  }
}
