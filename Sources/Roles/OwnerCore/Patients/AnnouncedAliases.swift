import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

extension PatientRegister {
  /// Gives a patient aliases that the hospital's system has announced, and extends objections to
  /// them. The others stay, and no study changes. Returns whether the record has changed.
  ///
  /// - Parameters:
  ///   - present: the new present alias, or nil if that stays.
  ///   - former: further aliases that the person has had.
  @discardableResult
  package func announce(_ present: PatientAlias?, former: [PatientAlias] = [], of id: PatientID)
    async throws -> Bool
  {
    guard var record = self[id] else { return false }
    let new = present.map { [$0] } ?? []
    if record.confirmed.count + new.count + former.count > PatientRecord.Limits.aliases {
      try await loadObjects(of: [id])
    }
    if present != nil, let replaced = record.patientIDs.first { record.markAnnounced(replaced) }
    for (at, var alias) in (new + former).enumerated() {
      alias.isAnnounced = true
      alias.isUnconfirmed = false
      guard record.add(alias, isPresent: at < new.count, sparing: { statedAliases(of: [id]) })
      else {
        throw RPCError(
          .severalPatients,
          "the patient \(id.shortID) has \(PatientRecord.Limits.aliases) aliases already")
      }
    }
    if record == self[id] { return false }
    write(record, of: id, isAdopted: isAdopted(id))
    try await relate(id)
    return true
  }

  /// Returns how the loaded studies of these patients name them.
  func statedAliases(of ids: [PatientID]) -> [PatientAlias] {
    statements(in: ids.flatMap { draft.found.objects(of: .patient($0)) }).map(\.alias)
  }

  /// Proposes a merge that the hospital's system has announced, also if staff have declared the two
  /// different, and extends objections over both.
  package func proposeMerge(
    of one: PatientID, and other: PatientID, because reason: DoubtReason, announcing: PatientAlias
  ) async throws {
    edit(one) { $0.doubt(other, because: reason, announced: announcing) }
    edit(other) { $0.doubt(one, because: reason, announced: announcing) }
    try await PatientObjections(self).extend(around: one)
    try await PatientObjections(self).extend(around: other)
  }

  /// Returns the values of the announced merge of two patients that is in doubt, if there is one.
  package func announcedValues(merging one: PatientID, _ other: PatientID) -> PatientAlias? {
    let values = [(one, other), (other, one)].compactMap { own, theirs in
      self[own]?.doubts.first { $0.otherPatient == theirs.bytes }?.announced
    }
    guard let announced = values.first,
      let survivor = [one, other].compactMap({ self[$0] })
        .first(where: { $0.patientIDs.contains(announced.id) })
    else { return nil }
    // The survivor may have got another id since.
    return survivor.patientIDs.first == announced.id ? announced : survivor.confirmed.first
  }

  /// Lets the doubted merges into a Patient ID follow a later announcement about it.
  package func amendProposedMerges(
    of id: PatientID, into number: String, by announcement: PatientAnnouncement
  ) async throws {
    for doubt in self[id]?.doubts ?? [] {
      guard let old = doubt.announced, old.id == number, let other = PatientID(doubt.otherPatient),
        case let new = announcement.applied(to: old), new != old
      else { continue }
      try await load([other])
      edit(id) { $0.doubt(other, because: doubt.reason, announced: new) }
      guard self[other]?.doubtedPatients.contains(id) == true else { continue }
      edit(other) { $0.doubt(id, because: doubt.reason, announced: new) }
    }
  }

  /// Lets an announced change of one patient wait for staff, and extends objections to its ids.
  package func propose(_ change: DoubtedChange, for id: PatientID) async throws {
    edit(id) { $0.doubtedChange = change }
    try await PatientObjections(self).extend(around: id)
  }
}

/// The rows by which repeated and outdated announcements are recognised
/// (docs/formats/rows.md#announcements).
extension PatientRegister {
  package func loadAnnouncementLogs(of ids: [PatientID]) async throws {
    let unread = ids.map { RowName.announcements($0).id }.filter { !draft.typedNames.contains($0) }
    if !unread.isEmpty { try await draft.load([], .samples, typed: unread) }
  }

  package func announcementLog(of id: PatientID) -> AnnouncementLog {
    draft[.announcements(id)].value() ?? AnnouncementLog()
  }

  package func editAnnouncementLog(of id: PatientID, _ change: (inout AnnouncementLog) -> Void) {
    var log = announcementLog(of: id)
    change(&log)
    var former = announcementLog(of: id)
    if log == former { return }
    if !draft.importID.isEmpty, log.importID != draft.importID {
      former.importID = []
      former.beforeImport = []
      log.importID = draft.importID
      log.beforeImport = former.encoded()
    }
    write(log, of: id)
    draft.depend(on: .patient(id))
  }

  /// Whether a person has taken the announcement back while it waited. The draft must have loaded
  /// its row.
  package func isDismissed(_ announcement: PatientAnnouncement) -> Bool {
    draft[.dismissal(of: announcement, naming)].typedValue != nil
  }

  /// Keeps a resend from bringing back waiting announcements that a person has ended.
  package func dismiss(_ announcements: [PatientAnnouncement]) async throws {
    let names = announcements.map { RowName.dismissal(of: $0, naming) }
    try await draft.load([], .samples, typed: names.map(\.id))
    for name in names { draft[name].set(AnnouncementLog(others: [name.id]), parent: nil) }
  }

  /// Restores the logs that an import has changed, so that its messages apply when they come again.
  package func forgetAnnouncements(ofImport importID: [UInt8]) async throws {
    let token = naming.token(.waiting, importID.hex)
    try await draft.load([], .samples, typed: [token])
    for row in draft.rows(withToken: token) {
      guard let log = row.value(AnnouncementLog.self), let id = PatientID(row.facts.parent) else {
        continue
      }
      write(try AnnouncementLog(decoding: log.beforeImport), of: id)
    }
  }

  private func write(_ log: AnnouncementLog, of id: PatientID) {
    // Masters take concurrent first versions of a row as one if their tokens are equal.
    let token = naming.token(.alias, "announcements \(id) \(log.encoded().hex)")
    let ofImport = naming.token(.waiting, log.importID.hex)
    draft[.announcements(id)].set(log, parent: .patient(id), tokens: [token, ofImport])
  }
}

extension RowName {
  package static func announcements(_ id: PatientID) -> RowName {
    AnnouncementLog.rowType.name(for: id.bytes)
  }

  /// The row of a dismissed announcement. It has no parent, and only a keyed digest.
  package static func dismissal(of announcement: PatientAnnouncement, _ naming: SiteNaming)
    -> RowName
  {
    AnnouncementLog.rowType.name(for: naming.token(.waiting, announcement.digest.hex))
  }
}

extension WaitingEntry {
  package init(_ waiting: WaitingAnnouncement) {
    let announcement = waiting.announcement ?? PatientAnnouncement()
    let former = announcement.formerNumbers.map { number in
      PatientAlias(issuer: number.issuer, id: number.id, name: announcement.formerName)
    }
    self.init(
      merge: waiting.encoded(), people: announcement.numbers.map(announcement.stated) + former)
  }
}

extension PatientRegister {
  /// Gives a waiting merge other values. An undo restores the former ones.
  package func amend(_ message: WaitingMessage, to merge: WaitingAnnouncement) {
    let row = draft[message.rows[0]]
    guard var part = row.value(WaitingPart.self) else { return }
    // A merge fits into one part.
    let entry = WaitingEntry(merge)
    part.change = entry.content
    part.people = entry.people
    draft[row.name].set(part, parent: nil, tokens: row.facts.tokens)
  }
}

extension WaitingMessage {
  /// The merge or the change of id that waits, or nil for a result.
  package var merge: WaitingAnnouncement? {
    isMerge ? try? WaitingAnnouncement(decoding: content) : nil
  }
}
