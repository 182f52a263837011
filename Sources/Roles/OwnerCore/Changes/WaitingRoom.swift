import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Reads and writes the messages that wait for their pictures, in a draft
/// (docs/formats/rows.md#waiting-reports).
package struct WaitingRoom {
  private let draft: Draft

  private static let partBytes = 60 << 10
  /// The most changes of its patient that a result remembers. They must fit beside its first part.
  private static let maximumFollowed = 8

  package init(_ draft: Draft) { self.draft = draft }

  /// Returns the token of the messages that name a Patient ID. The id's own token would bring them
  /// to every survey of patients.
  ///
  /// - Parameter token: the token of that Patient ID.
  package static func token(ofPatient token: [UInt8]) -> [UInt8] {
    token.isEmpty ? [] : WaitingPart.rowType.name(for: token).id
  }

  /// Returns the token of the results that name a study by its UID.
  package static func token(ofStudy id: [UInt8]) -> [UInt8] { WaitingPart.rowType.name(for: id).id }

  // MARK: Reading

  /// Loads the messages with these tokens or row ids, with all their parts, and returns them.
  package func messages(under names: [[UInt8]]) async throws -> [WaitingMessage] {
    try await load(names)
    let rows = names.flatMap { draft.rows(withToken: $0) + [draft[RowName(.typed, $0)]] }
    return try await messages(in: rows)
  }

  /// Loads the messages that name one of these Patient IDs, and returns them, the earliest first.
  package func messages(naming ids: [String]) async throws -> [WaitingMessage] {
    try await messages(under: ids.map { token(of: PatientAlias(id: $0)) }.filter { !$0.isEmpty })
  }

  /// Loads the further parts of the messages in these rows, and returns the messages.
  package func messages(in rows: [PlainRow]) async throws -> [WaitingMessage] {
    let parts = rows.compactMap { $0.value(WaitingPart.self) }
    try await load(parts.filter { $0.count > 1 }.flatMap(\.rowNames).map(\.id))
    return joined(parts)
  }

  /// The stored messages that the draft has loaded and not ended, the earliest first.
  package var loaded: [WaitingMessage] {
    joined(
      draft.storedRows(of: WaitingPart.rowType).compactMap {
        draft[$0.name].value(WaitingPart.self)
      })
  }

  private func load(_ names: [[UInt8]]) async throws {
    let unread = names.filter { !draft.typedNames.contains($0) }
    if !unread.isEmpty { try await draft.load([], .samples, typed: unread) }
  }

  private func joined(_ parts: [WaitingPart]) -> [WaitingMessage] {
    var seen: Set<[UInt8]> = []
    let messages: [WaitingMessage] = parts.filter { seen.insert($0.key).inserted }.map { part in
      WaitingMessage(part) { draft[$0] }
    }
    return messages.sorted { one, other in
      if one.receivedAt != other.receivedAt { return one.receivedAt < other.receivedAt }
      if one.position != other.position { return one.position < other.position }
      return one.key.lexicographicallyPrecedes(other.key)
    }
  }

  // MARK: Writing

  /// Drafts the rows of each message, unless an equal one waits already.
  package func keep(_ entries: [WaitingEntry]) async throws {
    let now = Runtime.clock.wallTime().milliseconds
    let messages = zip(UInt32(0)..., entries).map { position, entry -> [WaitingPart] in
      var part = WaitingPart(receivedAtMilliseconds: now, position: position)
      let pieces = entry.content.parts(of: Self.partBytes)
      part.key = draft.naming.token(.waiting, sha256(entry.identity).hex)
      part.count = UInt32(pieces.count)
      part.isMerge = entry.isMerge
      return zip(UInt32(0)..., pieces).map { number, piece in
        part.change = piece
        part.number = number
        part.people = number == 0 ? entry.aliases : []
        return part
      }
    }
    try await load(messages.flatMap { $0.first?.rowNames ?? [] }.map(\.id))
    for (entry, parts) in zip(entries, messages) {
      guard let names = parts.first?.rowNames,
        names.contains(where: { draft[$0].typedValue == nil })
      else { continue }
      for (name, part) in zip(names, parts) {
        draft[name].set(part, parent: nil, tokens: part.number == 0 ? tokens(of: entry) : [])
      }
    }
  }

  package func end(_ message: WaitingMessage) {
    for name in message.rows where draft[name].typedValue != nil { draft[name].delete() }
  }

  /// Notes why a message needs a person, or that it does not. Only its tokens change, so the undo
  /// of its import still takes it back.
  package func mark(_ message: WaitingMessage, with trouble: WaitingMessage.Trouble?) {
    guard let part = draft[message.rows[0]].value(WaitingPart.self) else { return }
    let marks = trouble?.marks ?? [[]]
    let mark = marks[Int(message.key.first ?? 0) % marks.count]
    draft[message.rows[0]].set(part, parent: nil, tokens: tokens(of: message.entry) + [mark])
  }

  /// Lets the waiting results of a patient also fit the values that the hospital has announced.
  /// Returns whether a result has changed.
  ///
  /// - Parameters:
  ///   - former: the patient's ids so far, with their issuers.
  ///   - new: the announced values. An empty one stays as the result has it.
  ///   - isSamePerson: gets the latest values of a result, and says whether they may be those of
  ///     the announced person.
  @discardableResult
  package func follow(
    from former: [PatientAlias], to new: PatientAlias, if isSamePerson: (PatientAlias) -> Bool
  ) async throws -> Bool {
    let ids = former.map { PatientTraits($0) }
    var hasChanged = false
    for message in try await messages(naming: former.map(\.id)) where !message.isMerge {
      let known = message.people.last { ids.contains(where: PatientTraits($0).hasID) }
      guard let known, isSamePerson(known),
        var part = draft[message.rows[0]].value(WaitingPart.self)
      else { continue }
      let alias = Self.alias(new, completedBy: known)
      if message.people.contains(alias) { continue }
      part.people = (part.people + [alias]).suffix(Self.maximumFollowed)
      let tokens = draft[message.rows[0]].facts.tokens + [token(of: alias)]
      draft[message.rows[0]].set(part, parent: nil, tokens: tokens.suffix(RowLimits.tokens))
      hasChanged = true
    }
    return hasChanged
  }

  private static func alias(_ new: PatientAlias, completedBy known: PatientAlias) -> PatientAlias {
    func value(_ field: KeyPath<PatientAlias, String>, _ limit: Int) -> String {
      (new[keyPath: field].isEmpty ? known : new)[keyPath: field].shortened(toBytes: limit)
    }
    let issuer = new.id == known.id ? value(\.issuer, 64) : new.issuer.shortened(toBytes: 64)
    return PatientAlias(
      issuer: issuer, id: value(\.id, 64), birthDate: value(\.birthDate, 16),
      name: value(\.name, 256), sex: value(\.sex, 16))
  }

  private func token(of alias: PatientAlias) -> [UInt8] {
    let id = PatientTraits.id(from: alias.id)
    return id.isEmpty ? [] : Self.token(ofPatient: draft.naming.consentToken(id).bytes)
  }

  private func tokens(of entry: WaitingEntry) -> [[UInt8]] {
    let accession = draft.naming.token(.accession, entry.change.resultAccession)
    let names = entry.change.studyNames(draft.naming)
    return names.map { $0 == accession ? $0 : Self.token(ofStudy: $0) }
      + entry.people.map { token(of: $0) }
  }

  // MARK: Erasures

  /// Returns for each message whether it is about an erased patient, and not clearly later than the
  /// erasure.
  package func areErased(_ messages: [(entry: WaitingEntry, received: Timestamp)]) async throws
    -> [Bool]
  {
    try await erasures(of: messages).map { $0 != nil }
  }

  /// Returns for each message the reason with which an erasure keeps it out, if any:
  /// `InstanceErased`, or `ErasureInDoubt` if it may be of somebody else.
  package func erasures(of messages: [(entry: WaitingEntry, received: Timestamp)]) async throws
    -> [Reason?]
  {
    let dated = messages.map { entry, received -> [ErasureRule] in
      let arrival = Int(received.milliseconds / 86_400_000)
      let day = min(arrival, CalendarDay(entry.change.labels[Label.date])?.number ?? arrival)
      return rules(for: entry, onDay: day)
    }
    if dated.allSatisfy(\.isEmpty) { return dated.map { _ in nil } }
    let accessions = messages.map {
      draft.naming.token(.accession, $0.entry.change.resultAccession)
    }
    draft.erased.ask(for: accessions)
    try await draft.load([], .samples, typed: [KeptOut.keysRow.id])
    var verdicts: [Reason?] = []
    for index in messages.indices {
      var verdict = try await reason(by: dated[index])
      let isOfErasedStudy = draft.erased[accessions[index]].erasure > 0
      if verdict == .erasureInDoubt || verdict == nil && isOfErasedStudy {
        // On a day before all erasures, only the person decides.
        let personal = try await reason(by: rules(for: messages[index].entry, onDay: 0))
        if personal == .instanceErased || personal != nil && isOfErasedStudy {
          verdict = .instanceErased
        }
      }
      verdicts.append(verdict)
    }
    return verdicts
  }

  private func rules(for entry: WaitingEntry, onDay day: Int) -> [ErasureRule] {
    entry.people.map { alias in
      // No stored study has an empty UID, so only the patient counts.
      ErasureRule(.stated(CalendarDay(number: day)), patient: alias, in: draft) {
        ($0.studyID(uid: ""), nil)
      }
    }
  }

  private func reason(by rules: [ErasureRule]) async throws -> Reason? {
    var reason: Reason?
    for rule in rules where reason != .instanceErased {
      reason = try await rule.refusal()?.reason ?? reason
    }
    return reason
  }
}
