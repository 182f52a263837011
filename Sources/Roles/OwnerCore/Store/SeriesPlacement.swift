import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Drafts the rows for arriving files of one kind: their study, their series, their labels, and the
/// removal of the copies that they replace (docs/operate/corrections.md).
struct SeriesPlacement {
  /// The stored copy that each new file replaces.
  var replaced: [FileID: FileCopy] = [:]

  let draft: Draft
  /// The metadata of any one of the files, with the labels of the upload.
  private let metadata: FileMetadata
  private let labels: [Label]
  /// The collection that the sender has named, or empty.
  private let requested: String
  /// The patient, study and series that the files and their labels name.
  private let named: Lineage
  private let consents: [ConsentToken]
  private let namesFormerPatient: Bool
  private let person: PatientPlacement

  /// The size of the largest file that is stored without a lookup. It bounds what is encrypted and
  /// sent in vain if the file is stored already.
  private static let unaskedBytes: UInt64 = 256 << 10

  init(of arrival: Arrival, in draft: Draft) {
    self.draft = draft
    metadata = arrival.file.labelledMetadata
    labels = arrival.file.labels
    requested = arrival.slot.header.collection
    namesFormerPatient = arrival.slot.header.namesFormerPatient
    named = draft.naming.lineage(of: metadata)
    consents = metadata.patientIDs.map { draft.naming.consentToken($0) }
    person = PatientPlacement(of: metadata, arrival.file.statedIDs, in: draft)
  }

  /// The patient, study and series that the files will have. They differ from `named` if a person
  /// has moved the series or the study.
  var lineage: Lineage { draft.lineage(of: named.series) ?? named }

  var hasStoredFiles: Bool { draft.found.counts(named.series.bytes).files > 0 }

  /// Loads the stored copies of the files, and their series and study, into the draft.
  ///
  /// - Parameter expectsNew: skips the lookup if no other file can belong to the file's series,
  ///   study or patient. The commit then finds out whether the file is stored.
  func load(_ files: [PreparedFile], expectsNew: Bool = false) async throws {
    let isAlone = metadata.dicom == nil && consents.isEmpty && metadata.labels[Label.study] == nil
    let mayBeShared = !requested.isEmpty || !draft.owner.rules.isEmpty
    if expectsNew, isAlone, !mayBeShared, metadata.fileBytes <= Self.unaskedBytes,
      !draft.owner.hasImports.withLock({ $0 })
    {
      draft.assumeAbsent([KeptOut.keysRow])
      draft.assumeNew(person.usualID(in: named.study))
      return draft.assumeAbsent([.series(named.series), .study(named.study)])
    }
    var names: [[UInt8]] = files.flatMap { [$0.id.bytes, $0.instanceToken?.bytes ?? []] }
    names += [named.series.bytes, named.study.bytes]
    // Consent matters only for files that may be shared, and a patient may have many studies.
    var tokens = consents.map(\.bytes)
    if PatientTraits.id(from: metadata.patient.id).isEmpty {
      tokens.append(draft.naming.consentToken(unnamed: named.study).bytes)
    }
    if mayBeShared { names += tokens }
    let instances = files.compactMap(\.instanceToken?.bytes)
    let tombstones = TombstoneLedger.names(
      of: instances, in: instances.isEmpty ? [] : named.removable)
    let (typed, surveyed) = person.names(for: named.study)
    let further = draft.owner.commitRules.flatMap {
      $0.typedNames(forStoring: metadata, in: named.series, draft.naming)
    }
    try await draft.load(
      names, .descriptions, study: named.study,
      typed: typed + tombstones + [KeptOut.keysRow.id] + further,
      surveyed: surveyed + tokens)
    try await draft.findLost(
      among: files.map(\.id).filter {
        draft.found.copies($0.bytes).contains(where: draft.isVisible)
      })
    if !mayBeShared, !draft[.series(named.series)].facts.collection.isEmpty {
      try await draft.load(tokens, .samples)
    } else if !mayBeShared {
      // The answer says whether the patient is withheld. A stored study has brought its consents.
      let known = draft.consents(of: named.study)
      for token in consents where !known.contains(token) {
        try await draft.load(row: .consent(token))
      }
    }
  }

  // MARK: Study and series

  func placeSeries() async throws {
    try await draft.takeOverObjections(of: metadata.patientIDs)
    let name = RowName.series(named.series)
    let isNew = draft[name].version == 0 || draft.damaged.contains(name)
    if isNew { draft[name].facts.parent = named.study.bytes }
    if !isNew, let object = draft.found.objects(of: .series(named.series)).first, object.view != nil
    {
      try Labelling(draft: draft).follow(labels, of: .series(named.series), in: object)
      try await PatientPlacement.followLabels(in: draft)
    }
    let study = StudyID(draft[name].facts.parent) ?? named.study
    try await place(study)
    draft.set(Array(replaced.values), removed: true)
    for (file, copy) in replaced {
      draft.passages.arriving[copy.file.fileID] = PassageWork.Successor(
        file: file, series: named.series, described: metadata)
    }
    try await draft.carryAttachments()
    draft[name].facts.collection = try await collection(of: draft[name], in: study)
    draft.depend(on: name)
    if !draft[name].facts.collection.isEmpty {
      for token in draft[.study(study)].facts.consents {
        draft.depend(on: RowName(.consent, token))
      }
    }
  }

  private func place(_ study: StudyID) async throws {
    let row = draft[.study(study)]
    let patient = metadata.patient
    // A correction may also concern the name or the issuer.
    let corrected = replaced.sorted { $0.key < $1.key }.map(\.value.object).first {
      metadata.dicom != nil && (row.facts.parent.isEmpty || $0.lineage.study == study)
    }
    let sample = draft.found.objects(of: .study(study)).first
    if !patient.id.isEmpty,
      corrected != nil || row.content.patient.isEmpty || isEmptied(study) && !namesFormerPatient
    {
      try await person.correct(study, formerly: corrected ?? sample)
    } else if row.facts.parent.isEmpty {
      try await person.place(study)
    } else if !namesFormerPatient, !Patient.id(from: metadata.dicom?.patientID ?? "").isEmpty {
      let known = draft.before(row.name).facts.consents
      let isKnown = consents.contains { known.contains($0.bytes) }
      try await person.join(
        study, isKnown: isKnown || row.content.patient == patient.id,
        isNote: metadata.isRejectionNote)
    }
    try draft.add(consents: consents, to: study)
    draft.addOwnConsent(to: study)
  }

  /// Returns whether the study has no files, or only a rejection note. A PACS corrects a patient by
  /// a note that rejects the whole study, which it then sends again.
  private func isEmptied(_ study: StudyID) -> Bool {
    let counts = draft.found.counts(study.bytes)
    let sample = draft.found.objects(of: .study(study)).first
    return study == named.study
      && (counts.files == 0 || counts.series == 1 && sample?.common.isRejectionNote == true)
  }

  private func collection(of series: PlainRow, in study: StudyID) async throws -> String {
    let present = series.facts.collection
    // A PACS must not share what a person has taken back.
    let isSettled = hasStoredFiles || series.version > 0 && draft.context.isFromGateway
    let wasTakenBack = replaced.values.contains { draft[$0.object.row].facts.collection.isEmpty }
    let chosen: String =
      if !requested.isEmpty {
        try await draft.owner.stated(collection: requested)
      } else if isSettled || wasTakenBack {
        present
      } else {
        try await draft.owner.stated(collection: draft.owner.rules.collection(for: metadata))
      }
    if draft.isWithheld(study) { return "" }
    guard chosen == present || draft.found.counts(series.name.id).files <= replacedInSeries else {
      throw RPCError(
        .storedWithSeries,
        "its series \(named.series) is in the collection '\(present.isEmpty ? "default" : present)'"
      )
    }
    return chosen
  }

  private var replacedInSeries: Int {
    replaced.values.count { $0.object.lineage.series == named.series }
  }

  /// Drafts the rows that follow from the new files.
  func derive(from files: [PreparedFile]) {
    for rule in draft.owner.commitRules {
      rule.add(files, to: named.series, replacing: replacedInSeries, in: draft)
    }
  }

  /// Adds the row of the object. Returns why it is not shared with its series, if it is not.
  func place(_ object: SealedObject) -> String? {
    let collection = draft[.series(named.series)].facts.collection
    var described = metadata
    described.labels = draft.labels(of: .series(named.series)).overridden(by: metadata.labels)
    var row = PlainRow(RowName(.object, object.record.objectID))
    row.facts = RowFacts(parent: named.series.bytes)
    row.facts.references = metadata.labels.filter(\.isTextOfFile).references
    row.objectKey = object.key
    defer { draft[row.name] = row }
    if collection.isEmpty { return nil }
    switch draft.filing(of: metadata, in: lineage.study).decide(described, in: collection) {
    case .success(let permit): row.share(in: collection, permit)
    case .failure(let refusal): return refusal.text(for: collection)
    }
    return nil
  }

  // MARK: Labels

  /// Adds the labels of the upload.
  ///
  /// - Parameter present: the stored copies of files that are not new.
  func label(_ new: [PreparedFile], _ present: [FileCopy]) async throws {
    let series = named.series
    let stored = present.filter { $0.object.lineage.series == series }
    let files = new.map { Subject.file($0.id) } + stored.compactMap { Subject($0.file.fileID) }
    guard !files.isEmpty else { return }
    let labelling = Labelling(draft: draft)
    // Labels under a lost key would hide all others.
    for subject in lineage.subjects + files
    where !new.isEmpty && !hasStoredFiles && draft.damaged.contains(.labels(subject)) {
      try labelling.set([], of: subject, in: series, describedBy: metadata)
    }
    guard !labels.isEmpty else { return }
    // The other files of the series keep the values that they have.
    let hasOthers = draft.found.counts(series.bytes).files > stored.count + replacedInSeries
    let ofSeries = draft.labels(of: .series(series))
    var differing = Set(labels.map(\.key)).subtracting(Labelling.placingKeys).filter {
      hasOthers && ofSeries[$0] != nil && ofSeries.values(of: $0) != labels.values(of: $0)
    }
    if differing.contains(Label.diagnosis) { differing.formUnion(Label.statementKeys) }
    let common = labels.filter { !differing.contains($0.key) }
    try labelling.set(common, of: .series(series), in: series, describedBy: metadata)
    for file in files {
      let own = labels.filter {
        differing.contains($0.key) || draft.labels(of: file)[$0.key] != nil
      }
      if !own.isEmpty { try labelling.set(own, of: file, in: series, describedBy: metadata) }
    }
    guard new.isEmpty else { return }
    try labelling.follow(labels, of: .series(series), in: stored[0].object)
    try await PatientPlacement.followLabels(in: draft)
    if !differing.isEmpty { try await moveToSeries(differing) }
  }

  /// Moves labels of the upload to the series when its last file gets them. A large series that is
  /// sent again arrives in several parts.
  private func moveToSeries(_ keys: Set<String>) async throws {
    let series = Subject.series(named.series)
    let moved = labels.filter { keys.contains($0.key) }
    let expected = [Label]().changed(by: moved)
    func areExpected(_ labels: [Label]) -> Bool {
      let own = labels.filter { keys.contains($0.key) }
      return own.count == expected.count && own.allSatisfy(expected.contains)
    }
    // The series ignores a diagnosis that is older than its own.
    guard !expected.isEmpty, areExpected(draft.labels(of: series).changed(by: moved)) else {
      return
    }
    try await draft.load([series.bytes], .everything)
    let files = Set(draft.visibleFiles(of: series).compactMap { Subject($0.file.fileID) })
    let labelled = files.count { areExpected(draft.labels(of: $0)) }
    guard labelled == draft.found.counts(series.bytes).files else { return }
    try Labelling(draft: draft).set(moved, of: series, in: named.series, describedBy: metadata)
    for file in files { draft[.labels(file)].content.labels.removeAll { keys.contains($0.key) } }
  }
}
