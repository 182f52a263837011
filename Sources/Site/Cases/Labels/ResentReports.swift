import Messages
import SiteMessages

/// How a result that comes again, or comes late, is told from a new one
/// (docs/formats/labels.md#reports).
extension Label {
  /// The label without what differs between two messages that state the same version.
  package var withoutEnvelope: Label {
    var label = self
    label.edition?.sender = ""
    label.edition?.sentAtMilliseconds = 0
    label.edition?.mark = []
    label.edition?.earlierMarks = []
    return label
  }

  func isSameVersion(as other: Label) -> Bool { withoutEnvelope == other.withoutEnvelope }

  /// Whether this version, or one that it has replaced, came with the same message as another one.
  func hasSeen(_ other: Label) -> Bool {
    guard let own = edition, let new = other.edition else { return false }
    return own.hasSeen(new)
  }

  func isLater(than other: Label) -> Bool { supersedes(other) && !other.supersedes(self) }

  /// Returns the version with the marks of those that it replaces. Their times may equal its own,
  /// so only the marks keep their resends from winning.
  func succeeding(_ replaced: [Label]) -> Label {
    let former = replaced.compactMap(\.edition).flatMap { $0.earlierMarks + [$0.mark] }
    let marks = ((edition?.earlierMarks ?? []) + former).filter { !$0.isEmpty }
    var label = self
    label.edition?.earlierMarks = marks.suffix(ReportEdition.maximumMarks)
    return label
  }

  fileprivate var distinctWords: Set<Substring> { Set(value.split { !$0.isLetter }) }
}

extension ReportEdition {
  static let markBytes = 8
  fileprivate static let maximumMarks = 8

  var hasZone: Bool { timeSeconds > 0 }

  var hasValidMarks: Bool {
    earlierMarks.count <= Self.maximumMarks
      && (earlierMarks + [mark]).allSatisfy { $0.count <= Self.markBytes }
  }

  fileprivate func hasSeen(_ other: ReportEdition) -> Bool {
    !other.mark.isEmpty && (ownID == other.ownID || other.adds(to: self) && status == .withdrawn)
      && (mark == other.mark || earlierMarks.contains(other.mark))
  }

  /// Whether another version of the same report is clearly older than this one.
  package func outdates(_ other: ReportEdition) -> Bool {
    if hasSeen(other) { return true }
    guard ownID == other.ownID else { return false }
    if other.status == .preliminary { return status != .preliminary || other.precedes(self) }
    return revokes(other) && other.precedes(self)
  }
}

extension [Label] {
  /// What a result does to the stored diagnosis, before their dates are compared.
  enum Standing {
    /// The diagnosis is that of a later version of the same report.
    case stays
    /// The diagnosis is that of an earlier version, or of a former reading of the same one.
    case yields
    case ranked
  }

  /// The versions of reports that a sender has identified.
  package var namedReports: [Label] { filter { $0.isNamedReport } }

  /// Whether these stored labels have had the message with these changes already.
  package func haveSeen(_ changes: [Label]) -> Bool {
    let versions = changes.namedReports
    return !versions.isEmpty && versions.allSatisfy { new in contains { $0.hasSeen(new) } }
  }

  /// Returns the stored report that a former format has made of the same version. Of several with
  /// one date, it is the one with the most words in common.
  func formerReading(of new: Label) -> Label? {
    guard let own = new.edition, !own.mark.isEmpty else { return nil }
    let candidates = namedReports.filter { label in
      guard let old = label.edition, old.mark.isEmpty else { return false }
      return old.id == own.id && old.date == own.date && old.status == own.status
    }
    guard candidates.count > 1 else { return candidates.first }
    let words = new.distinctWords
    let shared = candidates.map { $0.distinctWords.intersection(words).count }
    return zip(candidates, shared).max { $0.1 < $1.1 }?.0
  }

  func standing(against changes: [Label]) -> Standing {
    let stated = Statement(changes)
    let present = Statement(self)
    guard let new = changes.namedReports.first, let edition = new.edition,
      present.isDiagnosis || present.isWithdrawal, stated.source == present.source
    else { return .ranked }
    // The diagnosis has come with one of these reports.
    let origins = namedReports.filter { $0.edition?.date == present.date }
    if let former = origins.formerReading(of: new), present.isDiagnosis {
      // A former reading has written the meanings of its codes into its text.
      let meanings = values(of: Label.words)
      let hasMeanings = meanings.allSatisfy { former.value.utf8.contains($0.utf8) }
      if origins.count == 1 || !meanings.isEmpty && hasMeanings { return .yields }
    }
    if origins.contains(where: { $0.isLater(than: new) }) { return .stays }
    // Statements have local dates, which can go back when the zone changes.
    let corrects = origins.compactMap(\.edition).contains { $0.hasZone && edition.revokes($0) }
    let states = stated.isDiagnosis || stated.isWithdrawal
    return corrects && edition.hasZone && states && stated.isOutdated(by: present)
      ? .yields : .ranked
  }
}

extension LabelChange {
  /// Whether the change has only what an HL7 result can state about one study.
  package var isBareResult: Bool {
    guard let target, waits, target.widenedTo == .unspecified, otherNames.isEmpty, claims.isEmpty,
      laterAliases.isEmpty, !hasWaited, Statement(labels).rank != nil
    else { return false }
    switch target.name {
    case .accession, .uid: break
    default: return false
    }
    return labels.allSatisfy { label in
      guard !label.hasPlace, !label.isLongReport else { return false }
      if label.isReport { return label.isNamedReport }
      return Statement.keys.contains(label.key) && !label.value.isEmpty
    }
  }
}
