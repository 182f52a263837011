import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// The rules for what the hospital's system says about patients
/// (docs/use/patients.md#announcements).
extension PatientAnnouncement {
  private static let maximumNumbers = 16
  private static let valueBytes = 256
  fileprivate static let markBytes = 8
  /// How far a sender's time may be ahead. It covers a local time without a zone.
  private static let clockLead = Duration.days(2)

  /// Returns the announcement without placeholders and unusable values. Throws if it is malformed.
  package func checked(at now: Timestamp) throws(RPCError) -> Self {
    let all = numbers + formerNumbers
    guard [.update, .renumber, .merge].contains(kind), !numbers.isEmpty, digest.count <= 32,
      max(numbers.count, formerNumbers.count) <= Self.maximumNumbers,
      all.allSatisfy({ max($0.id.utf8.count, $0.issuer.utf8.count) <= Self.valueBytes })
    else {
      throw RPCError(
        .invalidArgument,
        "a change of a patient needs a kind, and 1 to \(Self.maximumNumbers) Patient IDs of at most"
          + " \(Self.valueBytes) bytes")
    }
    var usable = self
    if formerNumbers.isEmpty { usable.kind = .update }
    usable.numbers = Self.real(numbers)
    usable.formerNumbers = kind == .update ? [] : Self.real(formerNumbers)
    guard usable.kind == .update || !usable.numbers.isEmpty && !usable.formerNumbers.isEmpty else {
      throw RPCError(
        .placeholderId,
        "one Patient ID of this change is a placeholder, which many patients may have; merge the"
          + " right patients with 'sfmedir patient merge'")
    }
    usable.name = name.shortened(toBytes: Self.valueBytes)
    usable.formerName = formerName.shortened(toBytes: Self.valueBytes)
    let isDay = birthDate.utf8.count == 8 && CalendarDay(birthDate) != nil
    usable.birthDate = isDay ? Patient.birthDate(from: birthDate) : ""
    usable.sex = ["F", "M", "O"].first { $0 == sex.uppercased() } ?? ""
    if digest.isEmpty { usable.digest = sha256(encoded()) }
    // A time in the future would make all later announcements outdated.
    if Timestamp(milliseconds: happenedAtMilliseconds) > now + Self.clockLead {
      usable.happenedAtMilliseconds = 0
    }
    return usable
  }

  private static func real(_ numbers: [PatientNumber]) -> [PatientNumber] {
    numbers.map { PatientNumber(id: PatientTraits.id(from: $0.id), issuer: $0.issuer) }
      .filter { !$0.id.isEmpty }
  }

  /// The digest by which a repeated announcement is recognised, also in another cluster.
  package var mark: [UInt8] { Array(sha256(digest).prefix(Self.markBytes)) }

  /// All Patient IDs that the announcement names.
  package var patientIDs: [String] { (numbers + formerNumbers).map(\.id) }

  /// Returns the stated values under one of the ids.
  package func stated(under number: PatientNumber) -> PatientAlias {
    PatientAlias(issuer: number.issuer, id: number.id, birthDate: birthDate, name: name, sex: sex)
  }

  /// Returns the alias with the announced values. A placeholder replaces no name.
  package func applied(to alias: PatientAlias) -> PatientAlias {
    var new = alias
    let own = PatientTraits(alias).name
    let stated = PatientTraits(name: name, birthDate: "", sex: "").name
    let isPlaceholder = stated.isEmpty || stated.isUnidentified && !own.isEmpty
    if !isPlaceholder, !Self.scripts(of: name).isSubset(of: Self.scripts(of: alias.name)) {
      new.name = name
    }
    if !birthDate.isEmpty { new.birthDate = birthDate }
    if !sex.isEmpty { new.sex = sex }
    if deletesName { new.name = "" }
    if deletesBirthDate { new.birthDate = "" }
    if deletesSex { new.sex = "" }
    return new
  }

  /// The scripts of a name in capitals, because many devices write nothing else.
  private static func scripts(of name: String) -> Set<String> {
    let all = name.uppercased().split(separator: "=").map { script -> String in
      var trimmed = script
      while trimmed.last == "^" || trimmed.last == " " { trimmed.removeLast() }
      return String(trimmed)
    }
    return Set(all).subtracting([""])
  }

  /// Returns why staff must decide before a patient with this alias follows the announcement.
  package func doubt(about alias: PatientAlias) -> DoubtReason? {
    let own = PatientTraits(alias)
    let stated = PatientTraits(name: name, birthDate: birthDate, sex: sex)
    if kind == .merge {
      let former = PatientTraits(name: formerName, birthDate: "", sex: "")
      let isConflict = own.conflicts(with: stated) || former.conflicts(with: stated)
      return isConflict ? .announcedConflict : nil
    }
    let differences = own.personalDifferences(from: stated)
    let isOtherPerson = differences.contains("names") && differences.contains("birth dates")
    return isOtherPerson && own.hasRealName ? .announcedValues : nil
  }
}

extension PatientTraits {
  /// Whether a name is stated, and is no placeholder for an emergency or a newborn.
  var hasRealName: Bool { !name.isEmpty && !isUnidentified && !isOfNewborn }

  /// Whether birth dates or sexes contradict, or two real given names. The family name may differ.
  package func conflicts(with other: Self) -> Bool {
    differs(in: \.birthDate, from: other) || differs(in: \.sex, from: other)
      || hasRealName && other.hasRealName && name.hasOtherGivenName(than: other.name)
  }

  /// Whether both state the same real name, or the same birth date.
  package func identifies(_ other: Self) -> Bool {
    hasBirthDate(of: other) || hasRealName && hasName(of: other)
  }

  /// Whether both state the same name, or the same birth date.
  package func resembles(_ other: Self) -> Bool { hasName(of: other) || hasBirthDate(of: other) }
}

extension PatientMatch {
  /// Returns those of several patients with one Patient ID whom an announcement may mean.
  package static func meant(
    by stated: PatientAlias, among candidates: [PatientID: PatientRecord]
  ) -> [PatientID] {
    let traits = PatientTraits(stated)
    let tests: [([PatientTraits]) -> Bool] = [
      { $0.first?.hasID(of: traits) == true },
      { !traits.issuerKey.isEmpty && $0.contains { $0.issuerKey == traits.issuerKey } },
    ]
    var left = candidates.mapValues(\.traits)
    for test in tests where left.values.contains(where: test) {
      left = left.filter { test($0.value) }
    }
    if left.count <= 1 { return Array(left.keys) }
    let alike = left.filter { _, all in
      all.first.map { $0.resembles(traits) && !$0.conflicts(with: traits) } == true
    }
    let named = alike.filter { _, all in all.contains { $0.hasName(of: traits) } }
    return ([named, alike].first { !$0.isEmpty } ?? left).keys.sorted()
  }
}

extension PatientRecord {
  private static let rejectedChangesKept = 8

  /// The ids that may be the patient's: the unconfirmed ones, and those of a doubted change.
  package var possibleIDs: [PatientAlias] {
    let own = patientIDs
    let doubted = [doubtedChange?.present, doubtedChange?.former].compactMap { $0 }
    return unconfirmed
      + doubted.filter { !own.contains($0.id) }.map {
        PatientAlias(issuer: $0.issuer, id: $0.id, isUnconfirmed: true)
      }
  }

  /// Returns an announced alias with the stated Patient ID, if nothing conflicts with the person.
  /// Files may mix former and present values, and an emergency's files have none of them.
  func announcedAlias(admitting stated: PatientTraits) -> PatientTraits? {
    let announced = confirmed.filter(\.isAnnounced).map { PatientTraits($0) }
    guard let known = announced.first(where: stated.hasID) else { return nil }
    let all = traits
    let real = all.filter(\.hasRealName)
    return (real.isEmpty ? all : real).contains { !$0.conflicts(with: stated) } ? known : nil
  }

  /// Whether files that fit no alias are of this person by what the hospital has announced.
  package func admits(_ stated: PatientAlias) -> Bool {
    !hasRival && announcedAlias(admitting: PatientTraits(stated)) != nil
  }

  /// Whether the stated Patient ID has ended by an announcement, and neither the name nor the birth
  /// date shows that the files are this person's. The next emergency may have got that id.
  package func hasOnlyEndedID(of stated: PatientAlias) -> Bool {
    let traits = PatientTraits(stated)
    let own = confirmed
    guard let present = own.first.map({ PatientTraits($0) }), present.id != traits.id,
      own.contains(where: { $0.isAnnounced && traits.hasID(of: PatientTraits($0)) })
    else { return false }
    return !self.traits.contains { $0.id == present.id && $0.identifies(traits) }
  }

  /// Notes that the hospital's system has said that this Patient ID is, or was, the patient's.
  package mutating func markAnnounced(_ id: String) {
    for at in aliases.indices where !aliases[at].isUnconfirmed {
      if PatientTraits.id(from: aliases[at].id) == id { aliases[at].isAnnounced = true }
    }
  }

  /// Adds an alias. If the record is full, the oldest announced name gives way, but never a Patient
  /// ID. Returns false if there is no such name.
  ///
  /// - Parameter stated: returns the aliases of the stored studies, which go last.
  package mutating func add(
    _ alias: PatientAlias, isPresent: Bool = false, sparing stated: () -> [PatientAlias]
  ) -> Bool {
    while !add(alias, isPresent: isPresent) {
      var own = confirmed
      let ids = own.map { PatientTraits.id(from: $0.id) }
      let spare = own.indices.dropFirst().filter { at in
        own[at].isAnnounced && ids.count(where: { $0 == ids[at] }) > 1
      }
      let studies = Set(stated().map { PatientTraits($0) })
      let unstated = spare.filter { !studies.contains(where: PatientTraits(own[$0]).fits) }
      guard let leaving = unstated.last ?? spare.last else { return false }
      own.remove(at: leaving)
      aliases = own + unconfirmed
    }
    return true
  }

  /// Drops the doubted change for good, so that the same values do not raise it again.
  package mutating func rejectChange() {
    guard let change = exchange(&doubtedChange, with: nil) else { return }
    noteRejected(change.mark)
  }

  package mutating func noteRejected(_ mark: [UInt8]) {
    if rejectedChanges.contains(mark) { return }
    rejectedChanges = (rejectedChanges + [mark]).suffix(Self.rejectedChangesKept)
  }
}

extension CalendarDay {
  /// Whether this Study Date is later than the day of an announcement in UTC.
  package func isAfter(announcementAt milliseconds: UInt64) -> Bool {
    number > Int(milliseconds / Duration.days(1).wholeMilliseconds)
  }
}

extension PatientAlias {
  /// Creates an alias that has only an id.
  package init(_ number: PatientNumber) { self.init(issuer: number.issuer, id: number.id) }
}

extension DoubtedChange {
  /// The digest by which a rejected change is recognised.
  package var mark: [UInt8] { Array(sha256(encoded()).prefix(8)) }
}

extension AnnouncementLog: TypedValue {
  public static let rowType = RowType(220, of: Self.self, history: .none)

  /// The most digests in each list.
  private static let digestsKept = 128

  package func has(_ announcement: PatientAnnouncement) -> Bool {
    (latest + others).contains(announcement.mark)
  }

  /// Notes an announcement. An outdated update is recognised by its time, and needs no note.
  package mutating func note(_ announcement: PatientAnnouncement) {
    let time = announcement.happenedAtMilliseconds
    let isDatedUpdate = announcement.kind == .update && time > 0
    add(
      AnnouncementLog(
        valuesAtMilliseconds: time, numberAtMilliseconds: announcement.kind == .merge ? time : 0,
        latest: isDatedUpdate ? [announcement.mark] : [],
        others: isDatedUpdate ? [] : [announcement.mark]))
  }

  /// Adds the times and digests of another log.
  package mutating func add(_ other: AnnouncementLog) {
    func joined(_ own: [[UInt8]], _ new: [[UInt8]]) -> [[UInt8]] {
      let added = new.suffix(Self.digestsKept).filter {
        $0.count == PatientAnnouncement.markBytes && !own.contains($0)
      }
      return (own + added).suffix(Self.digestsKept)
    }
    if other.valuesAtMilliseconds > valuesAtMilliseconds {
      valuesAtMilliseconds = other.valuesAtMilliseconds
      latest = []
    }
    if other.valuesAtMilliseconds == valuesAtMilliseconds { latest = joined(latest, other.latest) }
    others = joined(others, other.others)
    numberAtMilliseconds = max(numberAtMilliseconds, other.numberAtMilliseconds)
  }
}
