import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Drafts what follows from one announcement (docs/use/patients.md#announcements).
///
/// If it throws, the draft may have a part of the change, and must not be committed.
struct AnnouncementPlan {
  private let announcement: PatientAnnouncement
  private let register: PatientRegister
  /// The time at which the hospital has stated the values, or 0.
  private let valuesAt: UInt64
  /// Whether the announcement has waited. Files under the surviving id may then be newer.
  private let hasWaited: Bool
  /// How much earlier than its event a time may seem: one without a zone counts as UTC.
  private static let zoneLag = Duration.hours(12)
  private var draft: Draft { register.draft }
  private var room: WaitingRoom { WaitingRoom(draft) }

  init(_ announcement: PatientAnnouncement, _ register: PatientRegister) {
    self.announcement = announcement
    self.register = register
    valuesAt = announcement.happenedAtMilliseconds
    hasWaited = false
  }

  init(waiting: WaitingAnnouncement, _ register: PatientRegister) {
    announcement = waiting.announcement ?? PatientAnnouncement()
    self.register = register
    valuesAt = waiting.valuesAtMilliseconds
    hasWaited = true
  }

  func apply(former: AnnouncedPatient?, survivor: AnnouncedPatient?) async throws
    -> AnnouncementOutcome
  {
    var ids = [survivor, former].compactMap { $0?.id }
    if ids.first == ids.last { ids = Array(ids.prefix(1)) }
    try await register.loadAnnouncementLogs(of: ids)
    let isRepeated =
      register.isDismissed(announcement)
      || ids.contains { register.announcementLog(of: $0).has(announcement) }
    if isRepeated || former == nil && survivor.map(isEnded) == true {
      return AnnouncementOutcome(result: .unchanged, patientIDs: ids.map(\.bytes))
    }
    var outcome = try await change(former: former, survivor: survivor)
    outcome.patientIDs = ids.map(\.bytes)
    for id in ids {
      register.editAnnouncementLog(of: id) { log in
        log.note(announcement)
        log.valuesAtMilliseconds = max(log.valuesAtMilliseconds, valuesAt)
      }
    }
    if outcome.result != .doubted, !hasWaited, let main = announcement.numbers.first {
      let known = announcement.kind == .update ? announcement.numbers : announcement.formerNumbers
      try await room.follow(
        from: known.map { PatientAlias($0) }, to: announcement.stated(under: main)
      ) { announcement.doubt(about: $0) == nil }
    }
    return outcome
  }

  /// Whether an update is about a record that the hospital has merged away or renumbered, or only
  /// repeats the values of a former id. It must not rename the survivor.
  private func isEnded(_ patient: AnnouncedPatient) -> Bool {
    announcement.kind == .update && !patient.isPresent
      && patient.named.contains { alias in
        alias.isAnnounced || PatientTraits(alias).isUnidentified
          || PatientMatch.fits(alias, announcement.applied(to: alias))
      }
  }

  private func change(former: AnnouncedPatient?, survivor: AnnouncedPatient?) async throws
    -> AnnouncementOutcome
  {
    switch (former, survivor) {
    case (nil, nil):
      return announcement.kind == .update ? try await amendWaiting() : try await wait()
    case (nil, let survivor?):
      guard let number = announcement.formerNumbers.first else { return try await update(survivor) }
      guard try await isErased(PatientAlias(number)) else {
        return try await update(survivor, formerly: number)
      }
      // As an alias of a stored patient, the id would let the erased studies in again.
      try await extendObjections()
      return try await update(survivor)
    case (let former?, nil):
      return try await renumber(former)
    case (let former?, let survivor?):
      if former.id != survivor.id { return try await merge(former, into: survivor) }
      let isNew = !survivor.isPresent || !survivor.hasIssuer && former.hasIssuer
      if former.isPresent, isNew { return try await renumber(former) }
      guard survivor.isPresent else { return AnnouncementOutcome(result: .unchanged) }
      return try await update(survivor)
    }
  }

  // MARK: Stored patients

  private func isOutdated(for patient: AnnouncedPatient) -> Bool {
    valuesAt > 0 && valuesAt < register.announcementLog(of: patient.id).valuesAtMilliseconds
  }

  /// Returns the values that the patient with the surviving id gets.
  private func values(of survivor: AnnouncedPatient) async throws -> PatientAlias {
    hasWaited ? survivor.present : try await announcedValues(of: survivor)
  }

  /// Returns the announced values, except those that a later announcement has stated, or that the
  /// PACS has clearly corrected later. The other values of a delayed message may still be news.
  private func announcedValues(of patient: AnnouncedPatient) async throws -> PatientAlias {
    let present = patient.present
    if isOutdated(for: patient) { return present }
    var new = announcement.applied(to: present)
    let latest = valuesAt + Self.zoneLag.wholeMilliseconds
    guard valuesAt > 0, new != present,
      draft.before(.patient(patient.id)).writtenAt.milliseconds > latest
    else { return new }
    try await register.loadObjects(of: [patient.id])
    let objects = register.objects(of: patient.id)
    let fields: [WritableKeyPath<PatientAlias, String>] = [\.name, \.birthDate, \.sex]
    for field in fields {
      func agrees(_ object: FoundObject) -> Bool {
        PatientAlias(id: "", of: object.common.dicom)[keyPath: field] == present[keyPath: field]
      }
      guard let since = objects.filter(agrees).map(\.record.storedAtMilliseconds).min(),
        since > latest, objects.contains(where: { $0.view?.hidden.isEmpty == false && !agrees($0) })
      else { continue }
      new[keyPath: field] = present[keyPath: field]
    }
    return new
  }

  /// Gives the patient the announced values, and a former id that has no pictures yet.
  private func update(_ patient: AnnouncedPatient, formerly number: PatientNumber? = nil)
    async throws -> AnnouncementOutcome
  {
    if number == nil, isOutdated(for: patient) {
      return AnnouncementOutcome(result: .unchanged, remark: "a later change has been announced")
    }
    let new = try await values(of: patient)
    let former = number.map { patient.alias(new, under: $0) }
    if let reason = announcement.doubt(about: patient.present) {
      let announced = announcement.applied(to: patient.present)
      return try await doubt(reason, announced, former: former, of: patient)
    }
    var isChanged = false
    if let doubted = register[patient.id]?.doubtedChange, doubted.former == nil,
      doubted.present?.id == new.id, !announcement.name.isEmpty, !announcement.birthDate.isEmpty
    {
      // The hospital has taken the doubted values back.
      isChanged = register.edit(patient.id) { $0.doubtedChange = nil }
    }
    if announcement.kind == .update {
      try await register.amendProposedMerges(of: patient.id, into: new.id, by: announcement)
    }
    if try await give(new, former: former, to: patient) { isChanged = true }
    return AnnouncementOutcome(result: isChanged ? .applied : .unchanged)
  }

  /// Gives the patient with the former id the surviving one, which no other patient has.
  private func renumber(_ patient: AnnouncedPatient) async throws -> AnnouncementOutcome {
    let time = announcement.happenedAtMilliseconds
    if time > 0, time < register.announcementLog(of: patient.id).numberAtMilliseconds {
      return AnnouncementOutcome(result: .unchanged, remark: "a later id has been announced")
    }
    let numbers = announcement.numbers
    let isMain = patient.number == announcement.formerNumbers[0]
    let number = numbers.first { !isMain && $0.issuer == patient.number.issuer } ?? numbers[0]
    let isOutdated = isOutdated(for: patient)
    let values = try await announcedValues(of: patient)
    let new = patient.alias(values, under: number)
    let isKnown = register[patient.id]?.patientIDs.contains(new.id) == true
    if !isKnown, try await isErased(new) {
      throw RPCError(
        .erasureInDoubt,
        "the patient \(patient.id.shortID) would get the Patient ID of an erased patient; if they"
          + " are one person, erase this patient too")
    }
    var reason = patient.isPresent ? announcement.doubt(about: patient.present) : .announcedReversal
    if reason == nil, try await mayBeNextEmergency(patient) { reason = .announcedConflict }
    if let reason, !isOutdated || reason != .announcedValues {
      return try await doubt(reason, new, former: nil, of: patient)
    }
    let isChanged = try await give(new, former: nil, to: patient)
    register.editAnnouncementLog(of: patient.id) {
      $0.numberAtMilliseconds = max($0.numberAtMilliseconds, time)
    }
    return AnnouncementOutcome(result: isChanged ? .applied : .unchanged)
  }

  private func merge(_ former: AnnouncedPatient, into survivor: AnnouncedPatient) async throws
    -> AnnouncementOutcome
  {
    var reason = obstacle(toMerging: former, into: survivor)
    if reason == nil, try await mayBeNextEmergency(former) { reason = .announcedConflict }
    if let reason {
      var announced = announcement.applied(to: survivor.present)
      announced.isAnnounced = false
      try await register.proposeMerge(
        of: former.id, and: survivor.id, because: reason, announcing: announced)
      return Self.doubted
    }
    try await register.loadObjects(of: [former.id, survivor.id])
    let new = try await values(of: survivor)
    try await PatientMerge(register: register, studiesAtOnce: PatientRegister.studiesAtOnce)
      .merge(former.id, into: survivor.id)
    draft.patients.rewritten.insert(former.id)
    _ = try await give(new, former: nil, to: survivor)
    return AnnouncementOutcome(result: .applied)
  }

  private func obstacle(toMerging former: AnnouncedPatient, into survivor: AnnouncedPatient)
    -> DoubtReason?
  {
    if announcement.kind == .renumber { return .announcedNumber }
    if !former.isPresent || register.areStrangers(former.id, survivor.id) {
      return .announcedReversal
    }
    if PatientTraits(former.present).conflicts(with: PatientTraits(survivor.present)) {
      return .announcedConflict
    }
    return announcement.doubt(about: former.present) ?? announcement.doubt(about: survivor.present)
  }

  /// Whether the announcement has waited for a patient whose studies are all of later days, and
  /// who shares only the former id with it. That id may have been given out again.
  private func mayBeNextEmergency(_ former: AnnouncedPatient) async throws -> Bool {
    let time = announcement.happenedAtMilliseconds
    let stated = PatientTraits(announcement.stated(under: former.number))
    guard hasWaited, time > 0, !stated.identifies(PatientTraits(former.present)) else {
      return false
    }
    try await register.loadObjects(of: [former.id])
    let days = register.objects(of: former.id).compactMap {
      CalendarDay($0.common.dicom?.studyDate)
    }
    return !days.isEmpty && days.allSatisfy { $0.isAfter(announcementAt: time) }
  }

  /// Returns whether the patient's record has changed.
  private func give(_ new: PatientAlias, former: PatientAlias?, to patient: AnnouncedPatient)
    async throws -> Bool
  {
    let old = patient.present
    let isNew = !new.hasValues(of: old)
    guard isNew || former != nil else { return false }
    let fields: [KeyPath<PatientAlias, String>] = [\.name, \.birthDate, \.sex]
    let deletes = fields.contains { new[keyPath: $0].isEmpty && !old[keyPath: $0].isEmpty }
    // Initials and further words fit a name too, but they change its family name or its given name.
    let names = [old, new].map { PatientTraits($0).nameKey }
    let isRenamed = !names[0].isEmpty && names[0] != names[1]
    let isChanged = try await register.announce(
      isNew ? new : nil, former: former.map { [$0] } ?? [], of: patient.id)
    if isChanged, deletes || isRenamed || former != nil || !PatientMatch.fits(old, new) {
      draft.patients.rewritten.insert(patient.id)
    }
    return isChanged
  }

  // MARK: Doubts

  private static let doubted = AnnouncementOutcome(
    result: .doubted, remark: "staff must decide; see 'sfmedir patient show'")

  private func doubt(
    _ reason: DoubtReason, _ values: PatientAlias, former: PatientAlias?,
    of patient: AnnouncedPatient
  ) async throws -> AnnouncementOutcome {
    var present = values
    present.isAnnounced = false
    let change = DoubtedChange(reason: reason, present: present, former: former)
    let record = register[patient.id] ?? PatientRecord()
    if record.rejectedChanges.contains(change.mark) {
      return AnnouncementOutcome(result: .unchanged, remark: "staff have rejected these values")
    }
    // Later values replace doubted ones, but a doubted id must not get lost.
    if let open = record.doubtedChange,
      open.present?.id != present.id || open.former?.id != former?.id
    {
      throw RPCError(
        .severalPatients,
        "an earlier change of the patient \(patient.id.shortID) is in doubt; decide that first")
    }
    try await register.propose(change, for: patient.id)
    return Self.doubted
  }

  // MARK: People without pictures

  private func wait() async throws -> AnnouncementOutcome {
    if hasWaited { return AnnouncementOutcome(result: .waiting) }
    try await extendObjections()
    let people = [
      PatientAlias(announcement.formerNumbers[0]),
      announcement.stated(under: announcement.numbers[0]),
    ]
    for person in people {
      guard try await isErased(person) else { continue }
      return AnnouncementOutcome(result: .ignored, remark: "the patient was erased")
    }
    let known = try await room.messages(naming: announcement.patientIDs)
    if !known.contains(where: { $0.merge?.announcement?.digest == announcement.digest }) {
      let waiting = WaitingAnnouncement(announcement: announcement, valuesAtMilliseconds: valuesAt)
      try await room.keep([WaitingEntry(waiting)])
    }
    return AnnouncementOutcome(result: .waiting)
  }

  /// Gives an update's values to the merges that wait for its patient, so that the pictures do not
  /// get an outdated name.
  private func amendWaiting() async throws -> AnnouncementOutcome {
    let own = announcement.numbers.map { PatientTraits(PatientAlias($0)) }
    for message in try await room.messages(naming: announcement.patientIDs) {
      guard var waiting = message.merge, var merge = waiting.announcement,
        let old = merge.numbers.first.map(merge.stated(under:)),
        own.contains(where: PatientTraits(old).hasID),
        valuesAt == 0 || valuesAt >= waiting.valuesAtMilliseconds,
        announcement.doubt(about: old) == nil, case let new = announcement.applied(to: old),
        new != old
      else { continue }
      merge.name = new.name
      merge.birthDate = new.birthDate
      merge.sex = new.sex
      waiting.announcement = merge
      waiting.valuesAtMilliseconds = max(valuesAt, waiting.valuesAtMilliseconds)
      register.amend(message, to: waiting)
    }
    return AnnouncementOutcome(result: .ignored)
  }

  private func extendObjections() async throws {
    try await PatientObjections(register)
      .extend(over: [announcement.formerNumbers[0].id, announcement.numbers[0].id])
  }

  /// Whether an erasure has taken a patient like this one, at any time.
  private func isErased(_ alias: PatientAlias) async throws -> Bool {
    // No stored study has an empty UID, so only the patient counts.
    let rule = ErasureRule(.stated(nil), patient: alias, in: draft) { ($0.studyID(uid: ""), nil) }
    try await draft.load([], .samples, typed: [KeptOut.keysRow.id])
    return try await rule.refusal() != nil
  }
}

extension RPCError {
  /// Whether the error is about one announcement, and would recur until its patients change.
  var refusesAnnouncement: Bool {
    let reasons: [Reason?] = [.severalPatients, .unusableLabels, .erasureInDoubt]
    return reasons.contains(reason)
  }
}
