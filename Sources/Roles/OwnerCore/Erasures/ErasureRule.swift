import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Keeps the studies of erased patients out, also those that were never stored
/// (docs/design/archive.md, section 7).
///
/// Refusals name no person, because the audit keeps them.
package struct ErasureRule {
  /// What shows whether a study is later than an erasure.
  package enum Dating {
    /// The Study Date, or nil if the files state none.
    case stated(CalendarDay?)
    /// The start of the upload. It dates a file without DICOM attributes, which can state no date.
    case uploaded(Timestamp)
  }

  /// Derives the ids of the study and the series, in this cluster or in a former one.
  package typealias Place = (SiteNaming) -> (study: StudyID, series: SeriesID?)

  private let draft: Draft
  private let place: Place
  private let study: StudyID
  private let series: SeriesID?
  private let dating: Dating
  private let patient: PatientAlias
  private let tokens: AliasTokens

  /// Prepares the question. The next lookup of the draft takes it along, and must name the study
  /// and ``KeptOut/keysRow``.
  package init(_ dating: Dating, patient: PatientAlias, in draft: Draft, place: @escaping Place) {
    self.draft = draft
    self.place = place
    self.dating = dating
    self.patient = patient
    let own = place(draft.naming)
    study = own.study
    series = own.series
    tokens = draft.naming.tokens(of: patient)
    draft.erased.ask(for: [study.bytes, series?.bytes ?? [], tokens.id])
  }

  init(for file: PreparedFile, began: Timestamp, in draft: Draft) {
    let metadata = file.labelledMetadata
    self.init(
      metadata.dicom.map { .stated(CalendarDay($0.studyDate)) } ?? .uploaded(began),
      patient: PatientAlias(
        id: metadata.patient.id, issuer: file.statedIDs.issuer, of: metadata.dicom), in: draft
    ) { naming in
      let named = naming.lineage(of: metadata)
      return (named.study, named.series)
    }
  }

  /// Returns why the study's files are dropped or refused, or nil if they may be stored.
  package func refusal() async throws -> RPCError? {
    if let own = try await refusal(by: nil) { return own }
    try await draft.loadImported(importedNames)
    for former in draft.formerNamings {
      if let imported = try await refusal(by: former) { return imported }
    }
    return nil
  }

  private func importedNames(by former: SiteNaming) -> [[UInt8]] {
    [place(former).study.bytes, place(former).series?.bytes ?? []] + former.tokens(of: patient).all
      + former.tokens(ofPeopleLike: patient) + former.tokens(ofSamePersonAs: patient)
  }

  /// Applies the erasures of a former cluster, or for nil those of this one.
  private func refusal(by former: SiteNaming?) async throws -> RPCError? {
    let admission =
      former == nil
      ? draft.erased[study.bytes].admission : draft.importedAdmission { place($0).study }
    func erasure(of names: [[UInt8]]) -> ErasedName? {
      names.map { former == nil ? draft.erased[$0] : draft.importedErasure(of: $0) }
        .filter { $0.erasure > admission }.max { $0.erasure < $1.erasure }
    }
    func title(_ found: ErasedName) -> String {
      "erasure \(found.erasure)" + (former == nil ? "" : " of a former cluster")
    }
    let ids = former.map(place) ?? (study: study, series: series)
    if let found = erasure(of: [ids.study.bytes, ids.series?.bytes ?? []]) {
      let what = found.name == ids.study.bytes ? "the study" : "this series of the study"
      return RPCError(.instanceErased, "\(title(found)) has erased \(what) \(study)")
    }
    guard draft.found.objects(named: study.bytes).isEmpty else { return nil }
    draft.erased.depend(on: tokens.id)
    let named = former?.tokens(of: patient) ?? tokens
    guard let latest = erasure(of: [named.id]), !isLater(than: latest) else { return nil }

    let similar = (former ?? draft.naming).tokens(ofPeopleLike: patient)
    let same = (former ?? draft.naming).tokens(ofSamePersonAs: patient) + [named.exact]
    if former == nil { draft.erased.ask(for: similar + same) }
    try await draft.load([], .samples, typed: [tokens.exact])
    // A stored patient who has just these values, and was not erased, is somebody else.
    let isStored = !draft.rows(withToken: tokens.exact).isEmpty
    if isStored, erasure(of: same) == nil, try await wasStored(before: latest) { return nil }
    // Tokens lack the middle name, so those of a stored twin equal those of the erased one.
    var mayBeTwin = isStored && PatientTraits(patient).name.exceedsKey
    if mayBeTwin { mayBeTwin = try await wasStored(before: latest) }
    let exact = mayBeTwin ? nil : erasure(of: isStored ? [named.exact] : same)
    if let exact, case .stated(let day?) = dating, day.number < exact.westernDay {
      return RPCError(
        .instanceErased, "\(title(exact)) has erased the patient of the earlier study \(study)")
    }
    guard let found = exact ?? erasure(of: similar), !isLater(than: found) else { return nil }
    guard case .stated(let day) = dating else {
      return RPCError(
        .erasureInDoubt,
        "this upload had begun before \(title(found)) erased a patient with its Patient ID; send"
          + " the file again only if it is new, or of somebody else")
    }
    let doubt =
      exact == nil
      ? "has the Patient ID of an erased patient, and similar values"
      : day == nil
        ? "is of an erased patient, and has no date" : "is from the day of its patient's erasure"
    let number = former == nil ? " \(found.erasure)" : ""
    return RPCError(
      .erasureInDoubt,
      "the study \(doubt); officers admit it with 'sfmedir admin erasure\(number) --lift"
        + " --study \(study)', or keep it out with 'sfmedir rm --erase' and that id")
  }

  /// Whether a patient with just these values was stored before the order. One who came later may
  /// be the erased person under a new name.
  private func wasStored(before erasure: ErasedName) async throws -> Bool {
    let patients = draft.rows(withToken: tokens.exact).compactMap { Subject($0.facts.parent) }
    try await draft.load(patients.map(\.bytes), .samples)
    return patients.flatMap(draft.found.objects(of:)).contains {
      $0.record.storedAtMilliseconds <= erasure.erasedAtMilliseconds
    }
  }

  private func isLater(than erasure: ErasedName) -> Bool {
    switch dating {
    case .stated(let day): day.map { $0.number > erasure.day } ?? false
    case .uploaded(let began): began.milliseconds > erasure.erasedAtMilliseconds
    }
  }

  /// Answers which studies of a PACS an erasure keeps out.
  package static func barred(among studies: [ListedStudy], in draft: Draft) async throws
    -> [StoreReply]
  {
    guard studies.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call may name \(RowLimits.targets) studies")
    }
    let rules = studies.map { listed in
      ErasureRule(
        .stated(CalendarDay(listed.date)), patient: listed.patient ?? PatientAlias(), in: draft
      ) { ($0.studyID(uid: listed.studyUid), nil) }
    }
    try await draft.load(rules.map(\.study.bytes), .samples, typed: [KeptOut.keysRow.id])
    try await draft.loadImported { former in rules.flatMap { $0.importedNames(by: former) } }
    var replies: [StoreReply] = []
    for (index, rule) in zip(UInt32(0)..., rules) {
      guard let refusal = try await rule.refusal() else { continue }
      replies.append(FileSlot(index: index, header: StoreHeader()).reply(refusal))
    }
    return replies
  }
}

/// The tombstones that a draft has asked for.
package struct DraftTombstones {
  private var wanted: [[UInt8]] = []
  private var known: [[UInt8]: ErasedName] = [:]
  private var depended: Set<[UInt8]> = []

  package subscript(name: [UInt8]) -> ErasedName { known[name] ?? ErasedName(name: name) }

  var hasQuestions: Bool { !wanted.isEmpty }

  package mutating func ask(for names: [[UInt8]]) {
    wanted += Set(names).filter { !$0.isEmpty && known[$0] == nil }
  }

  /// Returns the names for the next lookup.
  mutating func takeQuestions() -> [[UInt8]] {
    let names = Array(wanted.suffix(RowLimits.lookupNames))
    wanted.removeLast(names.count)
    return names
  }

  package mutating func add(_ answers: [ErasedName], for names: [[UInt8]]) {
    for name in names { known[name] = ErasedName(name: name) }
    for answer in answers { known[answer.name] = answer }
  }

  /// Makes the commit fail if an order concerns this name meanwhile.
  package mutating func depend(on name: [UInt8]) { if known[name] != nil { depended.insert(name) } }

  var conditions: [ErasedName] { depended.map { self[$0] } }
}

extension ErasedName {
  /// The day of the order in UTC, counted from 1 January 1970.
  package var day: Int { Int(erasedAtMilliseconds / 86_400_000) }
  /// The day of the order in the westernmost time zone. Study Dates are local.
  package var westernDay: Int { (Int(erasedAtMilliseconds) - 43_200_000) / 86_400_000 }
}
