import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Moves statements between the labels of a study and the rows that keep them apart
/// (docs/formats/labels.md#when-a-study-goes-to-another-person).
struct StatementLedger {
  /// A study, a series or a file that can have labels.
  struct Holder {
    let subject: Subject
    var series: SeriesID?
    var instance: [UInt8] = []

    var row: RowName { .labels(subject) }
  }

  /// The person whom statements name.
  struct Person {
    let id: PatientID
    var aliases: [PatientAlias] = []
  }

  let draft: Draft
  /// The files that take the places of copies in this draft, by their instances. The draft cannot
  /// look up the files of an upload.
  var successors: [[UInt8]: Holder] = [:]

  private var register: PatientRegister { PatientRegister(draft) }

  /// The limits that keep a row with the largest labels within its size.
  private static let maximumAccessions = 8
  private static let accessionBytes = 128

  init(draft: Draft) { self.draft = draft }

  // MARK: Keeping

  /// Returns the series of these objects, and their loaded files.
  func holders(in objects: [FoundObject]) -> [Holder] {
    var seen: Set<Subject> = []
    return objects.flatMap { object -> [Holder] in
      let series = object.lineage.series
      return [Holder(subject: .series(series), series: series)]
        + draft.found.files(of: object).compactMap { Holder($0) }
    }.filter { seen.insert($0.subject).inserted }
  }

  /// Takes statements from their holder, and lets them wait at a study.
  ///
  /// - Parameter objects: the objects under whose accession numbers results may have arrived.
  func keep(
    _ labels: [Label], of holder: Holder, for person: Person, at study: StudyID,
    describedBy objects: [FoundObject]
  ) {
    if labels.isEmpty { return }
    var value = KeptStatements(state: .waiting, labels: labels)
    value.holder = holder
    value.patientID = person.id.bytes
    value.aliases = person.aliases
    value.namesPatient = draft[holder.row].content.namesPatient
    let numbers = Set(objects.compactMap { $0.common.dicom?.accession })
      .filter { (1...Self.accessionBytes).contains($0.utf8.count) }
    value.accessions = Array(numbers.sorted().prefix(Self.maximumAccessions))
    draft.write(KeptRow(value, at: .study(study)))
    strip(labels, from: holder)
  }

  func strip(_ labels: [Label], from holder: Holder) {
    let present = draft.labels(of: holder.subject)
    let rest = present.without(statementsOf: labels)
    if rest != present { draft[holder.row].content.labels = rest }
  }

  /// Returns a patient who loses a study.
  ///
  /// - Parameter objects: the study's objects. They speak for a patient without a record.
  func person(_ id: PatientID, of objects: [FoundObject]) -> Person {
    // A patient who is split keeps only the own aliases, and one without a study keeps none.
    let records: [PatientRecord?] = [register[id], draft.before(.patient(id)).value()]
    let known = records.compactMap { $0?.confirmed }.first { !$0.isEmpty }
    let stated = objects.sorted { $0.record.storedAtMilliseconds < $1.record.storedAtMilliseconds }
      .prefix(1).map { PatientAlias(id: $0.common.patient.id, of: $0.common.dicom) }
    return Person(id: id, aliases: known ?? stated)
  }

  /// Returns a person who has no patient of its own, such as the twin whose record a correction has
  /// renamed.
  func person(named aliases: [PatientAlias]) -> Person {
    let values = aliases.prefix(1).flatMap { [$0.id, $0.birthDate, $0.name] }
    let id = draft.naming.furtherPatientID(["kept"] + values, attempt: 0)
    return Person(id: id, aliases: aliases)
  }

  /// Returns the only stored patient who fits one of the aliases, or else a person without one.
  func person(stating aliases: [PatientAlias]) async throws -> Person {
    let tokens = aliases.map { draft.naming.tokens(of: $0).id }.filter { !$0.isEmpty }
    try await draft.load([], .samples, typed: tokens)
    let fitting = Set(tokens.flatMap(register.holders)).filter { id in
      aliases.contains { register[id]?.alias(fitting: $0) != nil }
    }
    guard fitting.count == 1, let id = fitting.first else { return person(named: aliases) }
    return Person(id: id, aliases: aliases)
  }

  // MARK: People

  /// Whether two patients will be one after the commit.
  func areOne(_ one: PatientID, _ other: PatientID) async throws -> Bool {
    if one == other { return true }
    try await register.load([one, other])
    let survivor = register.survivor(of: other)
    return register.survivor(of: one) == survivor
      || register[survivor]?.formerIDs.contains(one.bytes) == true
  }

  /// Whether a loaded study will be of the person whom the statements name.
  func isOwn(_ value: KeptStatements, of study: StudyID) async throws -> Bool {
    guard let former = PatientID(value.patientID),
      let present = PatientID(draft[.study(study)].facts.parent)
    else { return false }
    if try await areOne(former, present) { return true }
    // A person who has lost the last study returns as a new patient.
    guard !register.hasStudies(former), !register.areStrangers(former, present),
      let record = register[present], !record.hasSeveralPeople
    else { return false }
    return value.aliases.contains { alias in
      !PatientTraits(alias).id.isEmpty && record.alias(fitting: alias) != nil
    }
  }

  // MARK: Returning

  /// Returns the holder that has the place of a row's former one, or nil if that has expired or was
  /// erased.
  func presentHolder(of value: KeptStatements, in study: StudyID) async throws -> Holder? {
    guard var holder = value.holder else { return nil }
    if holder.subject.level == .study {
      holder = Holder(subject: .study(study))
    } else if let successor = successors[holder.instance] {
      holder = successor
    } else if holder.subject.level == .file {
      let name = holder.instance.isEmpty ? holder.subject.bytes : holder.instance
      try await draft.load([name], .objects)
      let copies = draft.found.copies(name).filter {
        draft.lineage(of: $0.object.lineage.series)?.study == study
      }
      guard let copy = copies.first(where: draft.isVisible) ?? copies.last,
        let found = Holder(copy)
      else { return nil }
      holder = found
    } else if let series = holder.series {
      try await draft.load(row: .series(series))
      if draft[.series(series)].facts.parent.isEmpty { return nil }
    }
    try await draft.load(row: holder.row)
    return holder
  }

  /// Makes kept statements labels of their study again. Throws `UnusableLabels`, and changes
  /// nothing, if the labels would exceed a limit.
  func restore(_ value: KeptStatements, to study: StudyID) async throws {
    guard let holder = try await presentHolder(of: value, in: study) else { return }
    var row = draft[holder.row]
    row.content.labels = try row.content.labels.restoring(value.labels).fittingRow()
    if value.namesPatient { row.content.namesPatient = true }
    if holder.subject.level == .file { row.facts.parent = holder.series?.bytes ?? [] }
    draft[row.name] = row
  }

  /// Lets a row keep nothing. It keeps its patient, whose erasure must reach its former versions.
  func end(_ kept: KeptRow) {
    var ended = kept
    ended.value = KeptStatements(state: .ended)
    ended.value.patientID = kept.value.patientID
    draft.write(ended)
  }

  // MARK: What follows from the rows

  /// Gives these studies back what is kept for their own patients. Then brings their doubts, and
  /// their references to long reports, in line with the rows that are left.
  func settle(_ anchors: Set<Subject>) async throws {
    let ids = anchors.map(\.bytes)
    for kept in try await draft.keptRows(under: ids) where kept.value.isApart {
      guard anchors.contains(kept.anchor), let study = kept.study else { continue }
      try await draft.load(row: .study(study))
      guard try await isOwn(kept.value, of: study) else { continue }
      do {
        try await restore(kept.value, to: study)
        end(kept)
      } catch PipelineError.unusableLabels {
        // The statements go on to wait, so that the correction or the merge does not fail.
      }
    }
    let all = Dictionary(grouping: try await draft.keptRows(under: ids), by: \.anchor)
    for anchor in anchors {
      let values = (all[anchor] ?? []).map(\.value)
      try await refer(to: values.flatMap(\.labels), from: anchor)
      guard case .study(let study) = anchor else { continue }
      let waiting = values.filter { $0.state == .waiting && $0.labels.statesAnything }
      let wanted = waiting.map { StudyDoubt(reason: .statements, otherPatient: $0.patientID) }
      try await draft.editDoubts(of: study) { doubts in
        doubts.open.removeAll { $0.reason == .statements && !wanted.contains($0) }
        for doubt in wanted { doubts.raise(doubt) }
      }
    }
  }

  /// Keeps the texts of long reports stored.
  func refer(to labels: [Label], from anchor: Subject) async throws {
    let name = RowName.labels(anchor)
    try await draft.load(row: name)
    let references = labels.references
    guard references != draft[name].keptReferences else { return }
    guard references.count <= RowLimits.tokens - Label.maximumCount else {
      throw RPCError(
        .unusableLabels,
        "the \(anchor.level.name) \(anchor.bytes.shortID) keeps too many former long reports")
    }
    draft[name].keptReferences = references
  }
}

extension StatementLedger.Holder {
  init?(_ copy: FileCopy) {
    guard let file = FileID(copy.file.fileID) else { return nil }
    self.init(
      subject: .file(file), series: copy.object.lineage.series, instance: copy.file.instanceToken)
  }
}

extension KeptStatements {
  /// The patient, study, series or file that has had the labels.
  var holder: StatementLedger.Holder? {
    get {
      Subject(holderID).map {
        StatementLedger.Holder(subject: $0, series: SeriesID(seriesID), instance: instanceToken)
      }
    }
    set {
      holderID = newValue?.subject.bytes ?? []
      seriesID = newValue?.series?.bytes ?? []
      instanceToken = newValue?.instance ?? []
    }
  }
}
