import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Keeps each version of a report that a legal hold covers. Masters hold only files.
struct HeldReportRule: CommitRule {
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    let changes = draft.changes
    let reports = HeldReports(draft: draft)
    try await reports.keepLeaving(in: changes)
    for row in changes where row.version == 0 {
      guard let hold = row.value(LegalHold.self) else { continue }
      let tokens = hold.patientIDs.map { draft.naming.consentToken($0).bytes }
      for name in Set(tokens + [hold.subject]) where !name.isEmpty {
        try await reports.keepPast(under: name)
        draft.heldReports.heldNames.insert(name)
      }
    }
  }

  /// Looks again. If a hold and a replacement have missed each other, the later one sees both now.
  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    let unheld = exchange(&draft.heldReports.unheld, with: [])
    let names = exchange(&draft.heldReports.heldNames, with: [])
    if unheld.isEmpty, names.isEmpty { return }
    let late = committer.unattended
    try await late.attempting { (next: Draft) -> Void in
      let holds = try await next.holds(under: unheld.map(\.anchor.bytes))
      let held = unheld.filter { holds[$0.anchor.bytes] != nil }
      if held.isEmpty, names.isEmpty { return }
      // The gate needs the files to decide about a row of labels that gets a reference.
      try await next.load(names.union(held.map(\.anchor.bytes)), .samples)
      let reports = HeldReports(draft: next)
      try await reports.keep(held)
      for name in names { try await reports.keepPast(under: name) }
      if !next.changes.isEmpty { try await late.commit(next) }
    }
  }
}

/// Drafts the rows with the former versions of reports.
struct HeldReports {
  let draft: Draft

  /// Keeps the reports that these rows lose, if a hold covers them.
  func keepLeaving(in changes: [PlainRow]) async throws {
    var leaving: [KeptRow] = []
    var staying: [Subject: [Label]] = [:]
    for row in changes where row.name.kind == .labels || KeptStatements.isType(of: row) {
      let before = draft.before(row.name)
      // An erasure leaves no history.
      guard !row.facts.hasNoHistory, let anchor = anchor(of: row.facts.deleted ? before : row)
      else { continue }
      staying[anchor, default: []] += row.reports
      for var kept in Self.reports(of: before, missingIn: row, at: anchor) {
        if kept.value.patientID.isEmpty { kept.value.patientID = patient(of: anchor) }
        kept.value.person = (draft.context.caller ?? draft.owner.identity).node
        kept.value.timeMilliseconds = Runtime.clock.wallMilliseconds()
        leaving.append(kept)
      }
    }
    leaving.removeAll { kept in staying[kept.anchor]?.contains(kept.value.labels[0]) == true }
    if leaving.isEmpty { return }
    let holds = try await draft.holds(under: leaving.map(\.anchor.bytes))
    draft.heldReports.unheld = leaving.filter { holds[$0.anchor.bytes] == nil }
    // A kept row may need a text that only the lost label has referred to.
    let long = leaving.filter { $0.value.labels[0].isLongReport }.map(\.anchor)
    try await keep(leaving.filter { holds[$0.anchor.bytes] != nil }, alsoReferring: long)
  }

  /// Keeps the versions that are still in the history when a hold is placed.
  func keepPast(under name: [UInt8]) async throws {
    let past = try await LabelPast(under: name, at: draft)
    var former: [KeptRow] = []
    var present: [Subject: [Label]] = [:]
    for versions in past.names.map(past.versions(of:)) {
      guard let last = versions.last, last.name.kind == .labels || KeptStatements.isType(of: last),
        let anchor = last.name.kind == .typed
          ? Subject(last.facts.parent)
          : last.anchor(study: { past.versions(of: .series($0)).last?.facts.parent })
      else { continue }
      present[anchor, default: []] += last.reports
      for (old, new) in zip(versions, versions.dropFirst()) {
        for var kept in Self.reports(of: old, missingIn: new, at: anchor, includingHeld: true) {
          if kept.value.patientID.isEmpty {
            let study = kept.study.flatMap { past.row(of: $0, at: old) }
            kept.value.patientID = study?.facts.parent ?? anchor.bytes
          }
          if kept.value.timeMilliseconds == 0 {
            kept.value.command = new.command?.bytes ?? []
            kept.value.person = new.content.person
            kept.value.timeMilliseconds = new.content.writtenAtMilliseconds
          }
          former.append(kept)
        }
      }
    }
    try await keep(former.filter { present[$0.anchor]?.contains($0.value.labels[0]) != true })
  }

  /// Keeps the past of a patient's studies whose holds were placed under format 2.
  func examine(_ patient: Subject) async throws {
    let objects = draft.found.objects(of: patient)
    let subjects = objects.flatMap { object in
      object.lineage.subjects + object.record.files.compactMap { Subject($0.fileID) }
    }
    guard subjects.contains(where: { draft.before(.labels($0)).version > 1 }) else { return }
    for study in try await draft.holds(under: objects.map(\.lineage.study.bytes)).keys {
      try await keepPast(under: study)
    }
  }

  /// Returns a held row for each report that one version of a row has, and the next one lacks.
  ///
  /// - Parameter includingHeld: whether the reports of a released hold count.
  private static func reports(
    of old: PlainRow, missingIn new: PlainRow, at anchor: Subject, includingHeld: Bool = false
  ) -> [KeptRow] {
    var value = old.value(KeptStatements.self) ?? KeptStatements()
    if value.state == .held, !includingHeld { return [] }
    if old.name.kind == .labels { value.holder = old.holder }
    value.state = .held
    value.accessions = []
    let staying = new.reports
    return old.reports.filter { !staying.contains($0) }.map { report in
      var one = value
      one.labels = [report]
      return KeptRow(one, at: anchor)
    }
  }

  /// Drafts those of the rows whose reports are not held yet.
  func keep(_ rows: [KeptRow], alsoReferring further: [Subject] = []) async throws {
    let anchors = Set(rows.map(\.anchor) + further)
    if anchors.isEmpty { return }
    let stored = try await draft.keptRows(under: anchors.map(\.bytes))
    var all = Dictionary(grouping: stored, by: \.anchor).mapValues { $0.map(\.value) }
    for kept in rows {
      let isKnown = all[kept.anchor, default: []].contains {
        $0.state == .held && $0.labels == kept.value.labels
      }
      if isKnown { continue }
      draft.write(kept)
      all[kept.anchor, default: []].append(kept.value)
    }
    for anchor in anchors {
      let labels = all[anchor, default: []].flatMap(\.labels)
      try await StatementLedger(draft: draft).refer(to: labels, from: anchor)
    }
  }

  private func anchor(of row: PlainRow) -> Subject? {
    if row.name.kind == .typed { return Subject(row.facts.parent) }
    return row.anchor { draft[.series($0)].facts.parent }
  }

  private func patient(of anchor: Subject) -> [UInt8] {
    if anchor.level == .patient { return anchor.bytes }
    return draft.before(RowName(.study, anchor.bytes)).facts.parent
  }
}

extension KeptStatements {
  /// Whether the row is of this type, even if it is deleted.
  static func isType(of row: PlainRow) -> Bool { row.facts.type == rowType.number }
}

extension PlainRow {
  /// The reports in a row of labels, or in one that keeps statements.
  fileprivate var reports: [Label] {
    (value(KeptStatements.self)?.labels ?? content.labels).writtenReports
  }
}
