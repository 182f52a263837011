import Base
import Cases
import ImagePipeline
import Messages
import RPC

/// Which changes of a draft belong to a hospital's routine. A ``DraftTally`` counts those, and the
/// stricter `ChangeEffects` count all others.
enum DraftKind {
  /// The work of a job, or the take-back of an import. It follows from counted changes.
  case job
  /// A decision or an announcement about patients, or a correction from a PACS.
  case patients
  /// HL7 results.
  case results
  case other

  init(of draft: Draft, rows: [PlainRow], action: RowAction) {
    func results(in row: PlainRow) -> [Label] {
      row.content.labels.filter { $0.edition != nil && !$0.isTextOfFile }
    }
    let isFromGateway = draft.context.isFromGateway
    if draft.context.caller == nil || draft.isTakeBack || action == .derive || action == .rewrap {
      self = .job
    } else if action == .identify || isFromGateway && !draft.passages.carried.isEmpty {
      self = .patients
    } else if action == .label,
      isFromGateway
        || rows.contains(where: { results(in: $0) != results(in: draft.before($0.name)) })
    {
      self = .results
    } else {
      self = .other
    }
  }
}

extension ChangeEffects {
  /// The time within which a scanner sends a whole series. A file that arrives later counts as a
  /// change of the stored series.
  package static let lateAfter = Duration.hours(1)

  /// Counts the series and files that lose something by the rows. The rows are compared with their
  /// stored versions, so the count does not depend on the method that has changed them.
  ///
  /// - Parameter record: the object that is stored with the rows.
  init(of rows: [PlainRow], in draft: Draft, _ kind: DraftKind, storing record: ObjectRecord?) {
    // A rejection note also keeps out instances that have not arrived yet.
    self.init(files: UInt64(record?.rejected.count ?? 0))
    if kind == .job { return }
    let corrected = kind == .patients ? draft.passages.arriving.count : 0
    let newFiles = UInt64(clamping: Int(record?.fileCount ?? 0) - corrected)
    var touchedSeries: Set<SeriesID?> = []
    // A typed row follows from files, or comes with a change of other rows that counts.
    for row in rows where row.name.kind != .typed {
      let before = draft.before(row.name)
      if row.name.kind == .object, before.version == 0 {
        if Self.isLate(row, in: draft) { files += newFiles }
      } else if row.name.kind == .object {
        let removed = Set(row.facts.removed).subtracting(before.facts.removed).count
        removedFiles += UInt64(removed)
        if corrected > 0 { continue }
        files += UInt64(Set(row.facts.removed).symmetricDifference(before.facts.removed).count)
        if removed > 0 { touchedSeries.insert(SeriesID(row.facts.parent)) }
      } else if !Self.losesSomething(row, before, draft, kind) {
        continue
      } else if row.name.kind == .labels, !row.facts.parent.isEmpty {
        touchedSeries.insert(SeriesID(row.facts.parent))
        files += 1
      } else {
        let counts = draft.found.counts(row.name.id)
        // The limit keeps a master's numbers from overflowing the sums.
        series += min(max(1, counts.series), 1 << 32)
        files += min(max(1, counts.files), 1 << 32)
      }
    }
    series += UInt64(touchedSeries.count)
  }

  /// Whether a new object joins a stored series late, or comes from another person.
  private static func isLate(_ object: PlainRow, in draft: Draft) -> Bool {
    let series = draft.before(RowName(.series, object.facts.parent))
    let end = series.writtenAt + lateAfter
    return series.version > 0
      && (series.content.person != object.content.person || end < object.writtenAt)
  }

  private static func losesSomething(
    _ row: PlainRow, _ before: PlainRow, _ draft: Draft, _ kind: DraftKind
  ) -> Bool {
    if kind == .patients { return before.facts.withheld && !row.facts.withheld }
    switch row.name.kind {
    case .consent: return row.facts.withheld != before.facts.withheld
    case .study:
      // A further Patient ID counts, because that patient's objection then applies to the study.
      return !before.content.patient.isEmpty && row.facts != before.facts
    case .series:
      let study = draft.before(RowName(.study, before.facts.parent))
      return before.version > 0 && row.facts.collection != before.facts.collection
        || !study.content.patient.isEmpty && row.facts.parent != before.facts.parent
    case .labels:
      // A label of a narrower level hides another one as well as overwriting it would.
      guard let subject = Subject(row.name.id) else { return true }
      let above = draft.found.objects(of: subject).first?.lineage.subjects.prefix { $0 != subject }
      let wider = (above ?? []).reduce([Label]()) {
        $0.overridden(by: draft.before(.labels($1)).content.labels)
      }
      let kept = wider.overridden(by: row.content.labels)
      // A program that runs again gives its own labels new values.
      let renewed = before.freeLabels(of: row.content.person).filter { own in
        row.content.labels.contains { $0.key == own.key && !$0.value.isEmpty }
      }
      return wider.overridden(by: before.content.labels).contains { label in
        !kept.contains(label) && !renewed.contains(label) && !(kind == .results && label.isOfResult)
      }
    default: return false
    }
  }
}

extension Label {
  /// Whether an HL7 result can set the label.
  var isOfResult: Bool { isReport || Label.statementKeys.contains(key) }

  /// Whether the label has no fixed meaning, as the prediction of a model.
  fileprivate var isFree: Bool { !isOfResult && !hasPlace && !Labelling.placingKeys.contains(key) }
}

extension PlainRow {
  /// Returns the labels without a fixed meaning that this person has set, if that person has also
  /// written the row.
  fileprivate func freeLabels(of person: String) -> [Label] {
    guard Identity.person(named: content.person) == Identity.person(named: person) else {
      return []
    }
    return content.labels.prefix(UInt64.bitWidth).enumerated().filter {
      $0.element.isFree && (content.inheritedLabels >> $0.offset) & 1 == 0
    }.map(\.element)
  }

  /// Notes which labels the writer of this version has only left in place. Otherwise a thief could
  /// make them its own by adding one more.
  mutating func markLabels(inheritedFrom before: PlainRow) {
    let own = before.freeLabels(of: content.person)
    var marks: UInt64 = 0
    for (at, label) in content.labels.enumerated()
    where label.isFree && before.content.labels.contains(label) && !own.contains(label) {
      marks |= UInt64(1) << at
    }
    content.inheritedLabels = marks
  }
}
