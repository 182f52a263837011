import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

extension PatientRecord: TypedValue {
  public static let rowType = RowType(1, of: Self.self, effect: .attached, history: .undoable)

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    if [.derive, .rewrap].contains(action) { return nil }
    guard let after else { return "the record of the patient was taken back" }
    if !after.mergedInto.isEmpty { return "merged into \(short([after.mergedInto]))" }
    // An undo of an upload leaves the patient whom the upload has only begun.
    let isBegun = after.formerIDs.isEmpty && after.confirmed.count <= 1
    if before == nil, isBegun, ![.identify, .undo].contains(action) { return nil }
    let before = before ?? Self()
    let changed = changedValues(from: before, to: after)
    // Other values under the same Patient ID are no news about ids.
    let stayingID = changed.isEmpty ? nil : before.aliases.first?.id
    func ids(_ aliases: [PatientAlias]) -> String {
      var seen: Set<String> = []
      return aliases.filter { $0.id != stayingID || $0.id != after.aliases.first?.id }
        .filter { seen.insert($0.id).inserted }
        .map { $0.id.isEmpty ? "(no id)" : $0.id }.joined(separator: ", ")
    }
    let lists = [
      ("got the studies of", short(after.formerIDs.without(before.formerIDs))),
      ("no longer includes", short(before.formerIDs.without(after.formerIDs))),
      ("got the alias", ids(after.aliases(missingIn: before))),
      ("lost the alias", ids(before.aliases(missingIn: after))),
      ("is not", short(after.strangers.without(before.strangers))),
      ("may again be", short(before.strangers.without(after.strangers))),
    ]
    var parts = changed + lists.filter { !$1.isEmpty }.map { "\($0) \($1)" }
    if before.hasSeveralPeople != after.hasSeveralPeople, [.identify, .undo].contains(action) {
      parts.append(after.hasSeveralPeople ? "may be several people" : "is one person")
    }
    parts += announcedChanges(from: before, to: after)
    return parts.isEmpty ? nil : parts.joined(separator: "; ")
  }

  /// Says which present values have changed. It quotes none: the history names no person.
  private static func changedValues(from before: Self, to after: Self) -> [String] {
    guard let old = before.confirmed.first, let new = after.confirmed.first,
      new.isAnnounced || before.formerIDs == after.formerIDs,
      old.isAnnounced || new.isAnnounced || !PatientMatch.fits(old, new)
    else { return [] }
    let fields: [(String, KeyPath<PatientAlias, String>)] = [
      ("name", \.name), ("birth date", \.birthDate), ("sex", \.sex),
    ]
    return fields.filter { old[keyPath: $0.1] != new[keyPath: $0.1] }.map { "the \($0.0) changed" }
  }

  private static func announcedChanges(from before: Self, to after: Self) -> [String] {
    var parts: [String] = []
    if let old = before.aliases.first, let new = after.aliases.first, !old.hasValues(of: new),
      old.isAnnounced || new.isAnnounced
    {
      parts.append(
        new.isAnnounced ? "has the values that were announced" : "lost the announced values")
    }
    func doubted(_ record: Self) -> [[UInt8]] {
      record.doubts.filter { $0.announced != nil }.map { $0.encoded() }
        + (record.doubtedChange.map { [$0.mark] } ?? [])
    }
    if !doubted(after).without(doubted(before)).isEmpty {
      parts.append("an announced change is in doubt")
    } else if doubted(after) != doubted(before) {
      parts.append("the doubt about an announced change has ended")
    }
    return parts
  }

  private static func short(_ ids: [[UInt8]]) -> String {
    ids.map { $0.hex.prefix(IDPrefix.shownDigits) }.joined(separator: ", ")
  }
}

extension PatientRecord {
  /// The limits that keep a row within `RowLimits.attachedBytes` and `RowLimits.tokens`.
  public enum Limits {
    public static let aliases = 16
    public static let unconfirmedAliases = 8
    public static let doubts = 32
    public static let splits = 4
    public static let studiesInSplit = 16
    public static let strangers = 64
    public static let formerIDs = 64
    /// The size of all aliases. Valid DICOM values never reach it.
    static let aliasBytes = 8 << 10
  }

  /// The aliases that files state as their own.
  public var confirmed: [PatientAlias] { aliases.filter { !$0.isUnconfirmed } }
  public var unconfirmed: [PatientAlias] { aliases.filter(\.isUnconfirmed) }
  var traits: [PatientTraits] { confirmed.map { PatientTraits($0) } }

  /// The confirmed Patient IDs that are no placeholders, the present one first.
  public var patientIDs: [String] {
    var seen: Set<String> = [""]
    return confirmed.map { PatientTraits.id(from: $0.id) }.filter { seen.insert($0).inserted }
  }

  /// The patients whom a proposed merge names.
  public var doubtedPatients: [PatientID] { doubts.compactMap { PatientID($0.otherPatient) } }

  /// Returns the confirmed alias with this Patient ID that nothing contradicts.
  public func alias(fitting stated: PatientAlias) -> PatientAlias? {
    confirmed.first { PatientMatch.fits($0, stated) }
  }

  /// Returns the confirmed aliases that fit none of the other record.
  public func aliases(missingIn other: Self) -> [PatientAlias] {
    confirmed.filter { other.alias(fitting: $0) == nil }
  }

  /// Adds an alias, or completes the one that it fits. Returns false if the record is full.
  ///
  /// An announced alias is kept exactly, and an earlier alias does not displace it from the front.
  ///
  /// - Parameter isPresent: whether it comes before the others.
  @discardableResult
  public mutating func add(_ alias: PatientAlias, isPresent: Bool = false) -> Bool {
    if alias == PatientAlias() { return true }
    var own = confirmed
    var others = unconfirmed
    func standsFor(_ known: PatientAlias) -> Bool {
      alias.isAnnounced ? known.hasValues(of: alias) : PatientMatch.fits(known, alias)
    }
    if alias.isUnconfirmed {
      others.append(alias)
    } else if let at = own.firstIndex(where: standsFor) {
      if alias.isAnnounced { own[at].isAnnounced = true }
      if !own[at].isAnnounced { own[at].complete(with: alias) }
      if isPresent, alias.isAnnounced || !own[0].isAnnounced {
        own.insert(own.remove(at: at), at: 0)
      }
    } else {
      guard own.count < Limits.aliases else { return false }
      own.insert(alias, at: isPresent ? 0 : own.count)
    }
    let named = own.filter { !PatientTraits.id(from: $0.id).isEmpty }
    var kept = named + own.filter { !named.contains($0) }
    for other in others where kept.count < own.count + Limits.unconfirmedAliases {
      let traits = PatientTraits(other)
      if traits.id.isEmpty || kept.contains(where: { PatientTraits($0).hasID(of: traits) }) {
        continue
      }
      kept.append(other)
    }
    guard kept.reduce(0, { $0 + $1.encodedByteCount }) <= Limits.aliasBytes else {
      return alias.isUnconfirmed
    }
    aliases = kept
    return true
  }

  /// Proposes a merge, unless one with this patient is proposed already.
  ///
  /// - Parameter announced: the values of an announced merge, which replaces another proposal.
  public mutating func doubt(
    _ other: PatientID, because reason: DoubtReason, announced: PatientAlias? = nil
  ) {
    if announced != nil { doubts.removeAll { $0.otherPatient == other.bytes } }
    guard !doubtedPatients.contains(other) else { return }
    if doubtedPatients.count >= Limits.doubts,
      let oldest = doubts.firstIndex(where: { !$0.otherPatient.isEmpty })
    {
      doubts.remove(at: oldest)
    }
    doubts.append(PatientDoubt(reason: reason, otherPatient: other.bytes, announced: announced))
  }

  /// Replaces the proposed splits by the first ones of these.
  public mutating func propose(splits: [PatientDoubt]) {
    doubts.removeAll { $0.otherPatient.isEmpty }
    for var split in splits.prefix(Limits.splits) {
      split.studyIDs = Array(split.studyIDs.prefix(Limits.studiesInSplit))
      doubts.append(split)
    }
  }

  /// Notes that staff have declared the other patient to be another person.
  public mutating func separate(from other: PatientID) {
    doubts.removeAll { $0.otherPatient == other.bytes }
    if strangers.contains(other.bytes) { return }
    strangers = (strangers + [other.bytes]).suffix(Limits.strangers)
  }

  /// Returns the record without the change from `before` to `after`, but with all later changes.
  public func reverting(_ after: Self, to before: Self) -> Self {
    func reverted<Item: Equatable>(_ list: KeyPath<Self, [Item]>) -> [Item] {
      let kept = self[keyPath: list].without(after[keyPath: list].without(before[keyPath: list]))
      return kept + before[keyPath: list].without(after[keyPath: list]).without(kept)
    }
    var record = Self(
      doubts: reverted(\.doubts), strangers: reverted(\.strangers), mergedInto: before.mergedInto,
      formerIDs: reverted(\.formerIDs),
      doubtedChange: doubtedChange == after.doubtedChange ? before.doubtedChange : doubtedChange,
      rejectedChanges: reverted(\.rejectedChanges))
    if before.aliases == after.aliases {
      record.aliases = aliases
      return record
    }
    func forms(of alias: PatientAlias, in record: Self) -> [PatientAlias] {
      if alias.isAnnounced { return record.aliases.filter { $0 == alias } }
      return record.aliases.filter {
        $0.isUnconfirmed == alias.isUnconfirmed && PatientMatch.fits($0, alias)
      }
    }
    let former = before.aliases.flatMap { alias -> [PatientAlias] in
      let present = forms(of: alias, in: self)
      if after.aliases.contains(alias) { return present }
      let isRemovedLater = present.isEmpty && !forms(of: alias, in: after).isEmpty
      return isRemovedLater ? [] : [alias]
    }
    for alias in former + aliases(missingIn: after) + unconfirmed.without(after.aliases) {
      record.add(alias)
    }
    for alias in confirmed.without(after.aliases) where alias.isAnnounced {
      record.add(alias, isPresent: alias == aliases.first)
    }
    return record
  }
}

extension PatientAlias {
  /// Creates the alias that a file's summary and its label `patient` state.
  public init(id: String, issuer: String = "", of dicom: DicomAttributes?) {
    self.init(
      issuer: issuer, id: id,
      birthDate: Patient.birthDate(from: dicom?.birthDate ?? "").shortened(toBytes: 16),
      name: dicom?.patientName.shortened(toBytes: 256) ?? "",
      sex: dicom?.sex.shortened(toBytes: 16) ?? "")
  }

  /// Whether both are equal in all but their origin.
  package func hasValues(of other: PatientAlias) -> Bool {
    var own = self
    own.isAnnounced = other.isAnnounced
    return own == other
  }

  /// Takes the values that the other alias states and this one lacks, and the fuller name.
  mutating func complete(with other: PatientAlias) {
    let own = PatientTraits(self)
    let traits = PatientTraits(other)
    if own.issuerKey.isEmpty, !traits.issuerKey.isEmpty { issuer = other.issuer }
    if own.birthDate.isEmpty { birthDate = traits.birthDate }
    if own.sex.isEmpty, !traits.sex.isEmpty { sex = other.sex }
    if traits.name.isFuller(than: own.name) { name = other.name }
  }
}

extension Array where Element: Equatable {
  fileprivate func without(_ others: [Element]) -> [Element] { filter { !others.contains($0) } }
}
