import Base
import Cases
import Messages
import SiteMessages

/// The rules that say which studies are of one person (docs/use/patients.md#matching).
public enum PatientMatch {
  /// Whether two aliases have the same Patient ID or none, and nothing contradicts.
  public static func fits(_ one: PatientAlias, _ other: PatientAlias) -> Bool {
    fits(PatientTraits(one), PatientTraits(other))
  }

  private static func fits(_ one: PatientTraits, _ other: PatientTraits) -> Bool {
    one.fits(other)
  }

  /// Returns the patient whom an arriving study joins, or nil if it begins a new one.
  ///
  /// - Parameter isCrowded: whether further patients besides the candidates have the id.
  public static func patient(
    for stated: PatientAlias, among candidates: [PatientID: PatientRecord], isCrowded: Bool = false
  ) -> PatientID? {
    let traits = PatientTraits(stated)
    let holders = candidates.filter { $0.value.traits.contains(where: traits.hasID) }
    let fitting = holders.compactMapValues { alias(of: $0, joinedBy: traits) }
    if holders.count == 1, !isCrowded { return fitting.keys.first }
    let values = [\PatientTraits.issuerKey, \.birthDate]
    let equal = fitting.filter { _, known in
      values.allSatisfy { known[keyPath: $0] == traits[keyPath: $0] }
        && known.name.words == traits.name.words
    }.keys.sorted()
    guard equal.isEmpty else {
      // If staff have told equal patients apart, the study joins one who waits for a decision.
      return equal.first { id in
        equal.allSatisfy { $0 == id || candidates[id]?.doubtedPatients.contains($0) == true }
      }
    }
    let alike = fitting.filter { traits.hasName(of: $1) || traits.hasBirthDate(of: $1) }
    return alike.count == 1 ? alike.keys.first : nil
  }

  /// Whether a study with the present alias of one patient would join the other.
  public static func wouldJoin(_ one: PatientRecord, _ other: PatientRecord) -> Bool {
    func joins(_ arriving: PatientRecord, _ stored: PatientRecord) -> Bool {
      arriving.traits.first.flatMap { alias(of: stored, joinedBy: $0) } != nil
    }
    return joins(one, other) || joins(other, one)
  }

  private static func alias(of record: PatientRecord, joinedBy stated: PatientTraits)
    -> PatientTraits?
  {
    let all = record.traits
    guard !record.hasSeveralPeople, !stated.id.isEmpty else { return nil }
    guard let known = all.first(where: { fits($0, stated) }) else {
      return record.hasRival ? nil : record.announcedAlias(admitting: stated)
    }
    let identified = all.filter { !$0.isUnidentified && !($0.nameKey + $0.birthDate).isEmpty }
    if identified.isEmpty || identified.contains(known) { return known }
    // The id of a patient who has been identified may now be that of the next emergency, unless
    // the hospital has said whose it is.
    if known.isUnidentified { return record.announcedAlias(admitting: stated) }
    return identified.contains { $0.personalDifferences(from: stated).isEmpty } ? known : nil
  }

  /// Returns why two patients may be one person, or nil if nothing suggests it.
  public static func doubt(between one: PatientRecord, and other: PatientRecord) -> DoubtReason? {
    func any(
      _ left: [PatientTraits], _ right: [PatientTraits],
      _ holds: (PatientTraits, PatientTraits) -> Bool
    ) -> Bool {
      left.contains { own in right.contains { holds(own, $0) } }
    }
    let own = one.traits
    let others = other.traits
    if any(own, others, { $0.hasID(of: $1) }) { return .sameID }
    if any(one.unconfirmed.map { PatientTraits($0) }, others, { $0.hasID(of: $1) })
      || any(other.unconfirmed.map { PatientTraits($0) }, own, { $0.hasID(of: $1) })
    {
      return .otherPatientIDs
    }
    return any(own, others) { $0.isConfirmed(by: $1) && !$0.isUnidentified } ? .sameName : nil
  }

  /// Whether an alias names the patient of this record so fully that it cannot be another's too.
  public static func isTaken(_ alias: PatientAlias, by record: PatientRecord) -> Bool {
    let own = PatientTraits(alias)
    if alias.isUnconfirmed { return record.aliases.contains { PatientTraits($0).hasID(of: own) } }
    return !own.id.isEmpty
      && record.traits.contains {
        $0.fits(own)
          && ($0.hasName(of: own) || $0.nameKey == own.nameKey && $0.birthDate == own.birthDate)
      }
  }

  /// Whether a correction may keep the person: it changes at most one of id, birth date, name and
  /// sex, and two of the first three are known and stay.
  public static func keepsPerson(from old: PatientAlias, to new: PatientAlias) -> Bool {
    let before = PatientTraits(old)
    let after = PatientTraits(new)
    let hasID = before.hasID(of: after)
    // Twins and emergency patients share their names.
    let isTelling = !before.isUnidentified && (hasID || !before.isOfNewborn)
    let kept = [hasID, before.hasBirthDate(of: after), isTelling && before.hasName(of: after)]
    return kept.count { $0 } >= 2
      && before.personalDifferences(from: after).count + (hasID ? 0 : 1) <= 1
  }

  /// Whether a correction of one study speaks for all studies of its patient. If it does not, the
  /// study may have been filed under a twin.
  ///
  /// - Parameters:
  ///   - old: the alias in `record` that the former files state.
  ///   - target: the record of another patient who has the new identity already.
  ///   - isSole: whether the patient has no other study.
  public static func provesPerson(
    from old: PatientAlias, to new: PatientAlias, of record: PatientRecord,
    joining target: PatientRecord?, isSole: Bool
  ) -> Bool {
    guard keepsPerson(from: old, to: new) else { return false }
    let before = PatientTraits(old)
    let after = PatientTraits(new)
    let own = record.traits.map(\.name)
    let arriving = [after.name] + (target?.traits.map(\.name) ?? [])
    if areOfSiblings(own, arriving) { return false }
    // Under one Patient ID, a new family name is a marriage, and a new spelling is a correction.
    if before.hasID(of: after), target == nil || isSole { return true }
    let names = [old, new] + (target?.alias(fitting: new).map { [$0] } ?? [])
    let stated = names.map { PatientTraits($0).name }.filter { !$0.isEmpty }
    return stated.allSatisfy { $0.isSpelled(like: stated[0]) }
  }

  /// Whether no more than an ordinary correction lies between some aliases of the two lists.
  public static func areOnePerson(_ one: [PatientAlias], _ other: [PatientAlias]) -> Bool {
    one.contains { old in
      other.contains { new in
        fits(old, new)
          || provesPerson(
            from: old, to: new, of: PatientRecord(aliases: [old]), joining: nil, isSole: true)
      }
    }
  }

  /// Whether the two lists of names have no given name in common. A placeholder that twins have
  /// shared must not connect them, so it counts only in a list without a real name.
  private static func areOfSiblings(_ one: [StatedName], _ other: [StatedName]) -> Bool {
    let telling = [one, other].map { names -> [StatedName] in
      let stated = names.filter { !$0.isEmpty && !$0.isUnidentified }
      let real = stated.filter { !$0.isOfNewborn }
      return real.isEmpty ? stated : real
    }
    return !telling.contains([])
      && telling[0].allSatisfy { name in telling[1].allSatisfy(name.hasOtherGivenName) }
  }

  /// Whether a correction that does not prove the person at least speaks for it.
  public static func mayKeepPerson(from old: PatientAlias, to new: PatientAlias) -> Bool {
    let before = PatientTraits(old)
    let after = PatientTraits(new)
    if before.isUnidentified || before.id.isEmpty { return true }
    return before.personalDifferences(from: after).isEmpty
      && (before.hasName(of: after) || before.hasBirthDate(of: after))
  }

  /// Whether a correction changes nothing but the name.
  public static func renames(_ old: PatientAlias, to new: PatientAlias) -> Bool {
    let before = PatientTraits(old)
    let after = PatientTraits(new)
    return before.hasID(of: after) && before.personalDifferences(from: after) == ["names"]
  }

  /// Whether two aliases have given names that differ by more than one slip of the keyboard.
  public static func namesSibling(_ one: PatientAlias, _ other: PatientAlias) -> Bool {
    let first = PatientTraits(one).name
    let second = PatientTraits(other).name
    guard first.words.count > 1, second.words.count > 1, first.hasOtherGivenName(than: second)
    else { return false }
    let own = Array(first.words.subtracting(second.words))
    let theirs = Array(second.words.subtracting(first.words))
    return own.count != 1 || theirs.count != 1 || !isSlip(own[0], theirs[0])
  }

  /// Whether two words differ in one letter, or in the order of two adjacent ones.
  private static func isSlip(_ one: String, _ other: String) -> Bool {
    let start = zip(one, other).prefix { $0.0 == $0.1 }.count
    var left = Array(one.dropFirst(start))
    var right = Array(other.dropFirst(start))
    while let last = left.last, last == right.last {
      left.removeLast()
      right.removeLast()
    }
    return max(left.count, right.count) <= 1 || left.count == 2 && left == Array(right.reversed())
  }

  /// Whether a correction only mends one value of a person who keeps the Patient ID.
  public static func mends(_ old: PatientAlias, to new: PatientAlias) -> Bool {
    PatientTraits(old).hasID(of: PatientTraits(new)) && keepsPerson(from: old, to: new)
      && !namesSibling(old, new)
  }

  /// Whether `old` is an unidentified patient who may be `new`.
  ///
  /// A patient who was split off is not. The files and the order of such a study still name the
  /// former patient, so a statement at it may be about either person.
  public static func identifies(_ old: PatientRecord, as new: PatientRecord) -> Bool {
    if old.isNameless { return false }
    let known = new.traits
    return old.traits.allSatisfy { own in
      if own.isUnidentified { return known.contains { !$0.isUnidentified } }
      return own.id.isEmpty
        && (known.isEmpty || known.contains { own.personalDifferences(from: $0).isEmpty })
    }
  }

  /// Divides the studies that an id of format 1 has put together into people.
  ///
  /// - Returns: The places in `stated` of each person's studies. The person with the most studies
  ///   comes first.
  public static func people(among stated: [PatientAlias]) -> [[Int]] {
    let traits = stated.map { PatientTraits($0) }
    func rank(_ at: Int) -> (Int, Int) {
      (traits[at].knownCount + (traits[at].issuerKey.isEmpty ? 0 : 1), -at)
    }
    var people: [(alias: PatientAlias, traits: PatientTraits, studies: [Int])] = []
    // A study that says little must not connect two that contradict each other.
    for at in stated.indices.sorted(by: { rank($0) > rank($1) }) {
      let own = traits[at]
      let place = people.firstIndex {
        fits($0.traits, own)
          && (!own.id.isEmpty || own.isConfirmed(by: $0.traits) && !own.isUnidentified)
      }
      guard let place else {
        people.append((stated[at], own, [at]))
        continue
      }
      people[place].studies.append(at)
      if own == people[place].traits { continue }
      people[place].alias.complete(with: stated[at])
      people[place].traits = PatientTraits(people[place].alias)
    }
    return people.map { $0.studies.sorted() }.sorted { ($1.count, $0[0]) < ($0.count, $1[0]) }
  }
}
