import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Changes the labels of patients, studies, series and files (docs/formats/labels.md).
package struct Labelling {
  package let draft: Draft
  /// Whether labels are set as given, as in an import. Otherwise a new diagnosis is ignored if the
  /// present one has later or stronger evidence.
  let isVerbatim: Bool
  /// The id of the running command, if it may remove what its labels overrule.
  let command: CommandID?
  /// Whether the draft will be discarded. Its outcomes then say which labels would go, unless
  /// their patient is withheld.
  let isPreview: Bool

  /// The label keys that assign a file to a patient or a study if the file itself names none.
  static let placingKeys = [Label.patient, Label.study]
  /// The most holders of labels that a reply names, so that it fits one message. Beyond that, it
  /// names one for each target.
  private static let maximumHolders = 16_000

  package init(
    draft: Draft, isVerbatim: Bool = false, command: CommandID? = nil, isPreview: Bool = false
  ) {
    self.draft = draft
    self.isVerbatim = isVerbatim
    self.command = command
    self.isPreview = isPreview
  }

  /// Drafts the changes, and returns their outcomes.
  package func plan(_ changes: [LabelChange]) async throws -> [TargetOutcome] {
    let targets = changes.map { $0.target ?? SubjectTarget() }
    var resolutions = try await TargetResolver(draft, patientDepth: .objects)
      .resolve(targets, .objects)
    // An import restores labels as they were.
    if !isVerbatim {
      resolutions = try await PersonCheck(draft: draft, purpose: .change)
        .confirm(resolutions, of: targets)
    }
    try await draft.load(zip(changes, resolutions).flatMap(studiesNamed).map(\.bytes), .samples)
    var shortened = changes
    var overruling = Overruling(draft: draft, command: command)
    for (index, resolution) in resolutions.enumerated() {
      guard case .success(let subjects) = resolution else { continue }
      let labels = changes[index].labels
      if labels[Label.diagnosis] != nil || labels[Label.report] != nil {
        overruling.stated.formUnion(subjects)
      }
      let stored = labels.storedForm(draft.naming)
      if !isPreview { try await draft.owner.store(stored.reports, draft.context) }
      shortened[index].labels = stored.labels
    }
    var outcomes = zip(shortened, resolutions).map { change, resolution in
      TargetOutcome(resolution) { subjects, outcome in
        let visible = subjects.filter { draft.found.counts($0.bytes).files > 0 }
        guard !visible.isEmpty else { throw TargetResolver.notStored }
        outcome.counts = counts(of: visible)
        // A change without labels only asks what its target names.
        for subject in visible where !change.labels.isEmpty {
          try apply(change.labels, to: subject, overruling, &outcome)
        }
      }
    }
    try await PatientPlacement.followLabels(in: draft)
    var room = Self.maximumHolders
    for index in outcomes.indices {
      outcomes[index].holderIDs = Array(outcomes[index].holderIDs.prefix(max(1, room)))
      room -= outcomes[index].holderIDs.count
    }
    return outcomes
  }

  private func counts(of subjects: [Subject]) -> SubjectCounts {
    let all = subjects.map { draft.found.counts($0.bytes) }
    func sum(_ level: KeyPath<SubjectCounts, UInt64>) -> UInt64 {
      all.reduce(0) { $0.addingClamped($1[keyPath: level]) }
    }
    return SubjectCounts(
      patients: UInt64(
        Set(subjects.flatMap(draft.found.objects(of:)).map(\.lineage.patient)).count),
      studies: sum(\.studies), series: sum(\.series), files: sum(\.files))
  }

  /// Returns the ids of the other studies that series may join because of their new labels.
  private func studiesNamed(by change: LabelChange, _ resolution: TargetResolver.Resolution)
    -> [StudyID]
  {
    guard change.labels.contains(where: { Self.placingKeys.contains($0.key) }) else { return [] }
    return ((try? resolution.get()) ?? []).flatMap(draft.found.objects(of:)).compactMap { object in
      let study = place(of: object, after: change.labels).lineage.study
      return study == object.lineage.study ? nil : study
    }
  }

  private func apply(
    _ changes: [Label], to subject: Subject, _ overruling: Overruling,
    _ outcome: inout TargetOutcome
  ) throws {
    let objects = draft.found.objects(of: subject).filter { $0.view != nil }
    guard let object = objects.first(where: { $0.view?.visibleFiles != 0 }) ?? objects.first else {
      throw PipelineError.sealBroken("its record")
    }
    if !isVerbatim, draft.labels(of: subject).haveSeen(changes) {
      outcome.holderIDs.append(subject.bytes)
      return
    }
    try refuseRenaming(subject, by: changes, objects)
    guard subject.level == .file || !changes.contains(where: \.hasPlace) else {
      throw PipelineError.unusableLabels(
        "only the label of a file has a frame or a box; 'sfmedir ls ID --files' lists the files")
    }
    guard changes.allSatisfy({ $0.frameNumber <= object.common.frames }) else {
      throw RPCError(.noSuchFrame, "the file has \(object.common.frames) frames")
    }
    // Older metadata lack the displayed size, so only the longer side is a limit.
    let shown = object.common.displayedSize
    let side = max(shown.width, shown.height)
    guard isVerbatim || changes.compactMap(\.box).allSatisfy({ max($0.x, $0.y) < side }) else {
      throw PipelineError.unusableLabels(
        "the box is outside the picture of \(shown.width) x \(shown.height) pixels")
    }
    let series = object.lineage.series
    // A concurrent correction would leave the label on a removed copy.
    if subject.level == .file { draft.depend(on: object.row) }
    let names = [RowName.labels(subject), .labels(.series(series))]
    let before = names.map { draft[$0].content.labels }
    let states = changes.contains { $0.isReport || Label.statementKeys.contains($0.key) }
    // The study may go to another person meanwhile, who must not get the statement.
    if states, subject.level != .patient { draft.depend(on: .study(object.lineage.study)) }
    let narrower = states && !isVerbatim ? overruling.holders(below: subject) : []
    var overruled: [Subject] = []
    try draft.atomically(touching: names + narrower.map { .labels($0.subject) }) {
      for (level, labels) in levels(of: changes, for: subject, in: object) where !labels.isEmpty {
        try set(
          labels, of: level, in: series, describedBy: object.common,
          above: narrower.map(\.subject))
      }
      overruled = try overruling.apply(changes, of: subject, before: before[0], to: narrower)
      try follow(changes, of: subject, in: object)
    }
    let after = names.map { draft[$0].content.labels }
    if after != before || !overruled.isEmpty { outcome.changed = true }
    if isPreview, outcome.replaced.isEmpty,
      !objects.contains(where: { draft.isWithheld($0.lineage.study) })
    {
      let former = before + overruled.map { draft.before(.labels($0)).content.labels }
      let gone = zip(former, after + overruled.map(draft.labels)).flatMap { old, new in
        old.filter { !new.contains($0) }
      }
      outcome.replaced = gone.preview.shortened(toBytes: 200)
    }
    var holders = [subject]
    if subject.level == .file, after != before {
      if after[0] == before[0] { holders = [] }
      if after[1] != before[1] { holders.append(.series(series)) }
    } else if subject.level == .file, object.common.isSeriesOfItsOwn, !isVerbatim {
      if !changes.contains(where: \.hasPlace) { holders = [.series(series)] }
    }
    outcome.holderIDs += (holders + overruled).map(\.bytes)
    for object in objects where object.view?.visibleFiles != 0 && outcome.remark.isEmpty {
      outcome.remark = remark(on: changes, of: subject, in: object) ?? ""
    }
  }

  /// Throws if a change would set the label `patient` or `study` on a whole patient, or on a study
  /// against the value that has placed one of its series.
  private func refuseRenaming(_ subject: Subject, by changes: [Label], _ objects: [FoundObject])
    throws(PipelineError)
  {
    for change in changes where Self.placingKeys.contains(change.key) {
      let values = objects.compactMap { draft.labels(of: .series($0.lineage.series))[change.key] }
      if subject.level == .patient
        || subject.level == .study && values.contains(where: { $0 != change.value })
      {
        throw .unusableLabels(
          "set the label \(change.key) for each series of this \(subject.level.name)")
      }
    }
  }

  /// Divides the changes between the subject and its series. A file passes the labels `patient` and
  /// `study` to its series. A file that is a series of its own keeps only labels with a frame or a
  /// box.
  private func levels(of changes: [Label], for subject: Subject, in object: FoundObject)
    -> [(Subject, [Label])]
  {
    guard subject.level == .file else { return [(subject, changes)] }
    let series = Subject.series(object.lineage.series)
    let marked = Set(changes.filter(\.hasPlace).map(\.key))
    let isAlone = object.common.isSeriesOfItsOwn && !isVerbatim
    let raised = changes.filter {
      Self.placingKeys.contains($0.key) || isAlone && !marked.contains($0.key)
    }
    let cleared = Set(raised.map(\.key))
    let own = changes.filter { !cleared.contains($0.key) } + cleared.map { Label(key: $0) }
    return [(series, raised.map(\.unplaced)), (subject, own)]
  }

  /// Changes the row of labels of one subject.
  ///
  /// - Parameters:
  ///   - file: any file of the subject, for the name of its patient.
  ///   - narrower: the subjects below it whose diagnoses the change may overrule.
  package func set(
    _ changes: [Label], of subject: Subject, in series: SeriesID, describedBy file: FileMetadata,
    above narrower: [Subject] = []
  )
    throws(PipelineError)
  {
    let present = draft.labels(of: subject)
    var labels = present.replaced(by: changes.map { $0.at(.unspecified) })
    if !isVerbatim {
      let wider = Overruling(draft: draft).labels(above: subject, in: series)
      let isSame = present.values(of: Label.diagnosis) == changes.values(of: Label.diagnosis)
      let rivals = isSame ? [] : [wider, present] + narrower.map(draft.labels)
      labels = present.valid(under: wider).changed(by: changes.correcting(rivals))
        .valid(under: wider)
    }
    try write(labels, of: subject, in: series, describedBy: file)
  }

  /// Gives a subject exactly these labels. Throws if they exceed a limit.
  package func write(
    _ labels: [Label], of subject: Subject, in series: SeriesID, describedBy file: FileMetadata
  )
    throws(PipelineError)
  {
    var row = draft[.labels(subject)]
    row.content.labels = try labels.fittingRow()
    var named = file
    named.labels = joined(in: series).overridden(by: row.content.labels)
    let leaving = row.content.labels.codes.map(\.value)
    let texts = row.content.labels.values(of: Label.diagnosis)
    row.content.namesPatient = (leaving + texts).contains { !$0.isEmpty && named.namesPatient($0) }
    if subject.level == .file { row.facts.parent = series.bytes }
    draft[row.name] = row
  }

  /// Returns the labels that a series will have, with those of its study and its patient.
  private func joined(in series: SeriesID) -> [Label] {
    (draft.lineage(of: series)?.subjects ?? []).reduce([]) {
      $0.overridden(by: draft.labels(of: $1))
    }
  }

  private func place(of object: FoundObject, after changes: [Label])
    -> (lineage: Lineage, metadata: FileMetadata)
  {
    var metadata = object.common
    metadata.labels = joined(in: object.lineage.series).overridden(by: changes)
    return (draft.naming.lineage(of: metadata, in: object.lineage.series), metadata)
  }

  /// Moves a series or a study to where the labels `patient` and `study` say. If the files name
  /// their patient, the label is a further id, under which the patient can object.
  func follow(_ changes: [Label], of subject: Subject, in object: FoundObject) throws {
    guard changes.contains(where: { Self.placingKeys.contains($0.key) }),
      let old = draft.lineage(of: object.lineage.series)
    else { return }
    let (new, metadata) = place(of: object, after: changes)
    let study = [.series, .file].contains(subject.level) ? new.study : old.study
    let former = draft[.study(old.study)]
    let tokens = metadata.patientIDs.map { draft.naming.consentToken($0) }
    // The commit adds the former study's consents. Only this change must fail if they do not fit.
    _ = try draft.consents(of: study, adding: draft.consents(leaving: old.study) + tokens)
    try draft.add(consents: tokens, to: study)
    defer { draft.addOwnConsent(to: study) }
    if study != old.study {
      draft[.series(old.series)].facts.parent = study.bytes
      if draft[.study(study)].facts.parent.isEmpty {
        // These labels place the series again if the command changes it twice.
        let placing = draft.labels(of: .study(old.study)).filter {
          Self.placingKeys.contains($0.key)
        }
        try Labelling(draft: draft, isVerbatim: true)
          .set(placing, of: .study(study), in: old.series, describedBy: metadata)
      }
    }
    let label = object.view?.storedLabels().last { $0.key == Label.patient }?.value ?? ""
    let wasNamedByLabel =
      object.common.patientIDs.isEmpty
      && (object.common.dicom == nil || Patient.id(from: label) == former.content.patient)
    guard draft[.study(study)].content.patient.isEmpty || wasNamedByLabel else { return }
    // A label that is only repeated, or that the files overrule, leaves the patient as it is.
    let known = [Patient.id(from: label), former.content.patient]
    let isNew = object.common.patientIDs.isEmpty && !known.contains(metadata.patient.id)
    let isCleared = changes[Label.patient] != nil && metadata.patient.id.isEmpty && known[0] != ""
    if !isNew, !isCleared, draft.patients.labelled[old.study] == nil {
      guard draft[.study(study)].facts.parent.isEmpty else { return }
      if !former.content.patient.isEmpty {
        draft[.study(study)].facts.parent = former.facts.parent
        draft[.study(study)].content.patient = former.content.patient
        return
      }
    }
    draft.patients.labelled[study] = PatientAlias(id: metadata.patient.id, of: metadata.dicom)
    draft[.study(study)].facts.parent = draft.naming.patientID(metadata.patient, in: study).bytes
    draft[.study(study)].content.patient = metadata.patient.id
  }

  /// Returns a remark if readers will not see the values that the person has asked for.
  private func remark(on changes: [Label], of subject: Subject, in object: FoundObject) -> String? {
    if isVerbatim { return nil }
    let levels =
      (draft.lineage(of: object.lineage.series)?.subjects ?? [])
      + (subject.level == .file ? [subject] : [])
    let files =
      subject.level == .file
      ? [] : draft.visibleFiles(of: object).compactMap { Subject($0.file.fileID) }
    let isWithdrawal = changes.isWithdrawal
    var keys = Set(changes.map(\.key))
      .subtracting(Label.singleValued.union([Label.words, Label.report]))
    if isWithdrawal { keys.insert(Label.diagnosis) }
    for key in keys.sorted() {
      let differing = files.first {
        let values = draft.labels(of: $0).values(of: key)
        return !values.isEmpty && values != changes.values(of: key)
      }
      guard let holder = differing ?? levels.last(where: { draft.labels(of: $0)[key] != nil })
      else { continue }
      let shown = draft.labels(of: holder).values(of: key).filter { !$0.isEmpty }
      let wanted = changes.values(of: key).filter { !$0.isEmpty }
      // An addendum adds its codes to those of its report.
      let isMet =
        key == Label.diagnosis && isWithdrawal
        ? shown.isEmpty || !wanted.isEmpty && !wanted.contains(where: shown.contains)
        : shown == wanted || !wanted.isEmpty && wanted.allSatisfy(shown.contains)
      if isMet { continue }
      if holder == subject
        || holder.level == .series && subject.level == .file && object.common.isSeriesOfItsOwn
      {
        return "it keeps its \(key), which has later or stronger evidence"
      }
      let id = holder.bytes.hex.prefix(IDPrefix.shownDigits)
      return "the \(holder.level.name) \(id) has its own \(key), which stays"
    }
    let stored = levels.flatMap(draft.labels).values(of: Label.report)
    let isIgnored = changes.values(of: Label.report).contains {
      !$0.isEmpty && !stored.contains($0)
    }
    return isIgnored ? "it keeps a later version of this report" : nil
  }
}

extension Label {
  /// The label without its level, frame and box.
  fileprivate var unplaced: Label {
    Label(key: key, value: value, edition: edition, textKey: textKey, textBytes: textBytes)
  }
}

extension FileMetadata {
  package var isSeriesOfItsOwn: Bool { dicom?.seriesUid.isEmpty != false }
}
