import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Takes back selected changes by committing their former values as new versions
/// (docs/design/archive.md, section 4).
///
/// It works on single values and files, the newest change first. A value that somebody else has
/// changed since stays, and is reported.
struct UndoPlan {
  private typealias Step = RowHistory.Step
  private typealias Obstacle = HistoryReport.Obstacle

  private let draft: Draft
  private let selection: ChangeSelection
  /// The row versions of the confirmed plan. A retry must not undo later ones.
  private var confirmed: [RowName: UInt32]?
  private var report = HistoryReport()
  /// The series that selected uploads have created. They have changed no stored data, so they stay.
  private var newSeries: Set<SeriesID> = []
  /// The selected uploads, by the rows of their objects.
  private var uploads: [RowName: Step] = [:]
  /// The removed files to restore, unless another copy has taken their place.
  private var returning: [(copy: FileCopy, step: Step)] = []
  /// The holds over the selected objects, by their ids.
  private var holds: [[UInt8]: [LegalHold]] = [:]
  /// The held files that the undo would remove. They go only if a former copy takes their place.
  private var held: [(copies: [FileCopy], change: HistoryReport.FileChange, step: Step)] = []

  static func register(on router: inout Router, at owner: Owner) {
    router.streaming(ImageOwnerMethods.planUndo) { call in
      let request = UndoRequest(selection: try await call.receiveMessage())
      try await owner.admitted(call.context) { try await answer(request, call, at: owner) }
    }
    router.streaming(ImageOwnerMethods.undo) { call in
      let request = try await call.receiveMessage()
      guard !request.plan.isEmpty else { throw RPCError(.invalidArgument, "an undo needs a plan") }
      try await owner.admitted(call.context) { try await answer(request, call, at: owner) }
    }
  }

  /// Sends the plan, and carries it out if the request has its digest.
  private static func answer<Request>(
    _ request: UndoRequest, _ call: ServerCall<Request, HistoryReply>, at owner: Owner
  ) async throws {
    guard let selection = request.selection, selection != ChangeSelection(),
      selection.target == nil, selection.latestCommands == 0
    else { throw RPCError(.invalidArgument, "an undo needs a command, a time or a person") }
    let (reply, report) = try await run(selection, digest: request.plan, at: owner, call.context)
    try await report.send(reply) { try await call.send($0) }
  }

  /// Takes back the changes of an abandoned import. Returns whether none of them is left.
  static func takeBack(_ open: OpenImport, at owner: Owner, _ context: CallContext) async throws
    -> Bool
  {
    let ticket = open.ticket ?? ImportTicket()
    let selection = ChangeSelection(
      commandDigits: ticket.command.hex, sinceMilliseconds: open.beganAtMilliseconds)
    let (reply, report) = try await run(selection, digest: nil, of: ticket, at: owner, context)
    return reply.undoDays > 0 && report.entries.allSatisfy { $0.obstacle.isEmpty }
  }

  /// Plans an undo, and carries it out if it has this digest, or if `digest` is nil.
  ///
  /// - Parameter ticket: the abandoned import whose changes are meant, if any.
  private static func run(
    _ selection: ChangeSelection, digest: [UInt8]?, of ticket: ImportTicket? = nil, at owner: Owner,
    _ context: CallContext
  ) async throws -> (HistoryReply, HistoryReport) {
    let committer = Committer(.undo, at: owner, context)
    var reply = HistoryReply()
    var series: Set<SeriesID> = []
    var confirmed: [RowName: UInt32]?
    var committed: Draft?
    let report = try await committer.attempting { draft in
      var plan = UndoPlan(draft: draft, selection: selection, confirmed: confirmed)
      if let ticket {
        try await draft.require(ticket, toBe: .abandoned)
        draft.isTakeBack = true
        try await PatientRegister(draft).forgetAnnouncements(ofImport: ticket.id)
      }
      reply.undoDays = try await plan.prepare()
      confirmed = plan.confirmed
      // Keep the digest of the first attempt, because a later one finds a part of its work done.
      if reply.plan.isEmpty {
        reply.plan = sha256(plan.report.entries.filter { !$0.isKept }.flatMap { $0.encoded() })
      }
      if digest?.isEmpty == true { return plan.report }
      let changes = draft.changes
      guard digest == nil || digest == reply.plan || changes.isEmpty else {
        throw RPCError(
          .invalidArgument,
          "further changes came after the plan was shown; run the undo again to see the new plan")
      }
      let ids = changes.filter { [.series, .object].contains($0.name.kind) }
        .map { $0.name.kind == .series ? $0.name.id : $0.facts.parent }
      series.formUnion(ids.compactMap { SeriesID($0) })
      context.audit(files: Array(plan.report.subjects))
      try await TombstoneLedger(draft).record()
      try await committer.commit(draft)
      committed = draft
      if !changes.isEmpty { reply.command = committer.command.id.bytes }
      return plan.report
    }
    try await Sharing.align(Array(series), by: committer)
    if let committed { try await committer.conclude(committed) }
    context.audit(
      detail: reply.command.isEmpty ? "nothing changed" : "command \(reply.command.hex)")
    return (reply, report)
  }

  /// Puts the former values into the draft. Returns `undo_days`.
  private mutating func prepare() async throws -> UInt32 {
    let (histories, undoDays, _) = try await RowHistory.read(selection, into: draft)
    let oldest = Runtime.clock.wallTime() - Duration.days(Int(undoDays))
    let versions =
      confirmed ?? Dictionary(histories.map { ($0.present.name, $0.present.version) }) { $1 }
    confirmed = versions
    func selected(_ history: RowHistory) -> [Step] {
      history.steps.filter {
        selection.includes($0) && $0.after.version <= versions[$0.after.name] ?? 0
          && isOfAction($0)
          && ($0.isDamaged || $0.after.writtenAt >= oldest
            || undoDays > 0 && ($0.before?.version ?? 0) > 0)
      }
    }
    for step in histories.flatMap(selected) where !step.isDamaged {
      if let command = step.after.command { draft.undone.insert(command) }
      let name = step.after.name
      guard step.after.version == 1 else { continue }
      if name.kind == .object { uploads[name] = step }
      if name.kind == .series, selection.commandDigits.isEmpty, let series = SeriesID(name.id) {
        newSeries.insert(series)
      }
    }
    let others = histories.map(\.present).filter { ![.object, .list, .typed].contains($0.kind) }
    try await draft.load(others.map(\.id), .samples)
    let replaced = others.flatMap { draft.found.copies($0.id) }.filter { !draft.wasVisible($0) }
    try await draft.load(replaced.map(\.file.instanceToken), .samples)
    holds = try await draft.holds(
      under: histories.map(\.present).filter { $0.kind == .object }.map(\.id))
    // Consent comes first, because it decides whether a series may be shared again.
    for history in histories.sorted(by: { $0.present.kind.rawValue < $1.present.kind.rawValue }) {
      try await revert(selected(history), of: history)
    }
    try await returnFiles()
    for (copies, change, step) in held {
      let staying = copies.filter(draft.isVisible)
      guard let hold = staying.first.flatMap({ holds[$0.object.id.bytes]?.first }) else { continue }
      report.add(
        change, files: staying.count, of: step, Obstacle(text: "the \(hold.text) keeps them"))
    }
    try await PatientRegister(draft).reviewUndo()
    return undoDays
  }

  /// An upload can share the command of an import, and stays when that is taken back.
  private func isOfAction(_ step: Step) -> Bool {
    !draft.isTakeBack || [.label, .identify].contains(step.after.content.action)
  }

  private mutating func revert(_ steps: [Step], of history: RowHistory) async throws {
    let name = history.present.name
    if let last = history.steps.last, last.isDamaged {
      guard var readable = last.before, selection.includes(last) else {
        let reason = last.before == nil ? "no former version is kept" : "undo this command first"
        return report.add(damaged: last, Obstacle(text: reason))
      }
      readable.version = history.present.version
      // The damaged version may have been an objection, or have ended a share.
      readable.facts.collection =
        name.kind == .series
        ? history.present.facts.flatMap {
          $0.collection == readable.facts.collection ? $0.collection : nil
        } ?? "" : ""
      readable.facts.withheld = readable.facts.withheld || history.present.facts?.withheld == true
      draft[name] = readable
      report.add(damaged: last)
    }
    let readable = steps.reversed().filter { !$0.isDamaged }.map(history.withFollowedEntries)
    for step in readable {
      guard let before = step.before else {
        if step.after.content.action != .rewrap { report.add(forgotten: step) }
        continue
      }
      let added = step.after.facts.consents.filter { !before.facts.consents.contains($0) }
      if before.version > 0, [.label, .store].contains(step.after.content.action),
        added.contains(where: {
          draft[name].facts.consents.contains($0) && draft[RowName(.consent, $0)].facts.withheld
        })
      {
        report.add(objectionBy: step)
      }
      for field in RowField.changed(from: before, to: step.after)
      where !field.isEqual(draft[name], before) {
        try await revert(field, of: step, to: before)
      }
    }
    if name.kind == .object, let object = draft.found.object(of: name) {
      revert(readable, in: object)
    }
  }

  private mutating func revert(_ field: RowField, of step: Step, to before: PlainRow) async throws {
    var row = draft[before.name]
    let series = SeriesID(row.facts.parent.isEmpty ? row.name.id : row.facts.parent)
    if row.name.kind == .labels, step.after.content.action == .store, before.version == 0,
      let series, newSeries.contains(series)
    {
      return
    }
    if field == .value, PatientRegister(draft).revert(step.after, to: before) {
      return report.add(field, of: step)
    }
    guard field.isEqual(row, step.after) else {
      return report.add(field, of: step, Obstacle(text: "it was changed again"))
    }
    let formerStudy = StudyID(row.facts.parent)
    field.copy(from: before, to: &row)
    if let rule = rule(against: field, in: row, step) {
      return report.add(field, of: step, Obstacle(text: rule, isKept: true))
    }
    do {
      try row.content.labels.check()
      if field == .parent, row.name.kind == .series, let study = StudyID(row.facts.parent) {
        try await draft.load(row: .study(study))
        if let formerStudy {
          // The commit adds these consents. Only this step must stay if they do not fit.
          _ = try draft.consents(of: study, adding: draft.consents(leaving: formerStudy))
        }
      }
      if field == .parent, !row.content.patient.isEmpty, let study = StudyID(row.name.id) {
        try draft.add(consents: [draft.naming.consentToken(row.content.patient)], to: study)
        row.facts.consents = draft[row.name].facts.consents
      }
    } catch  where RPCError(answering: error).code == .invalidArgument {
      return report.add(field, of: step, Obstacle(text: RPCError(answering: error).message))
    }
    draft[row.name] = row
    report.add(field, of: step)
    // A correction has passed the label on to the copy that is visible now.
    guard step.after.content.action != .store, let copy = draft.found.copies(row.name.id).first,
      let heir = draft.found.copies(copy.file.instanceToken).first(where: draft.wasVisible)
    else { return }
    let name = RowName(.labels, heir.file.fileID)
    if field.isEqual(draft[name], step.after) {
      field.copy(from: before, to: &draft[name])
      draft[name].facts.parent = heir.object.lineage.series.bytes
    }
  }

  /// Returns the rule that forbids giving a field its former value, or nil if there is none.
  private func rule(against field: RowField, in row: PlainRow, _ step: Step) -> String? {
    if field == .withheld, !row.facts.withheld,
      StudyAttachment.objection.fate(at: .undo) == .stricterWins
    {
      return "an undo never ends an objection; release the patient instead"
    }
    if step.after.facts.type == ReviewDecision.rowType.number, !draft.context.mayReview {
      return "a decision of the review needs the roles uploader and reader"
    }
    if case .final(let reason) = RowType(of: step.after.facts)?.history { return reason }
    guard field == .collection, !row.facts.collection.isEmpty else { return nil }
    if let series = SeriesID(row.name.id), newSeries.contains(series) {
      return "a new series stays, but is not shared again"
    }
    let wasWithheld = [.withhold, .release].contains(step.after.content.action)
    guard wasWithheld || StudyID(row.facts.parent).map(draft.isWithheld) != false else {
      return nil
    }
    return "an undo never shares a patient again who has objected"
  }

  /// Takes back the uploads, removals and restorations of an object's files.
  ///
  /// - Parameter steps: the newest first.
  private mutating func revert(_ steps: [Step], in object: FoundObject) {
    let files = Dictionary(draft.found.files(of: object).map { ($0.file.number, $0) }) { $1 }
    var removed = Set(draft[object.row].facts.removed)
    var back: [UInt32: Step] = [:]
    for step in steps {
      for (change, numbers) in step.fileChanges(of: object) {
        if change == .removed {
          let gone = numbers.count { files[$0] == nil }
          report.add(
            change, files: gone, of: step, Obstacle(text: "they have expired or are erased"))
          for number in numbers.intersection(removed) where back[number] == nil {
            back[number] = step
          }
        } else if change == .stored, stays(object) {
          let rule = Obstacle(
            text: "only the undo of its command removes a new series", isKept: true)
          report.add(change, files: numbers.count, of: step, rule)
        } else if holds[object.id.bytes] != nil {
          held.append((numbers.compactMap { files[$0] }, change, step))
        } else {
          let going = numbers.subtracting(removed)
          report.add(change, files: going.count, first: going.first.flatMap { files[$0] }, of: step)
          removed.formUnion(numbers)
          for number in numbers { back[number] = nil }
        }
      }
    }
    draft[object.row].facts.removed = removed.sorted()
    returning += back.sorted { $0.key < $1.key }.compactMap { number, step in
      files[number].map { ($0, step) }
    }
  }

  /// Returns whether the undo keeps the object because it belongs to a new series. A rejection note
  /// is a new series too, but does not stay, because it would keep its instances out.
  private func stays(_ object: FoundObject) -> Bool {
    newSeries.contains(object.lineage.series) && !object.common.isRejectionNote
  }

  /// Restores the files in `returning`. If an instance was replaced several times, the copy from
  /// before the first replacement returns.
  private mutating func returnFiles() async throws {
    let files = returning.sorted {
      $0.step.after.writtenAt < $1.step.after.writtenAt
    }
    try await draft.load(
      files.flatMap { [$0.copy.file.fileID, $0.copy.file.instanceToken] }, .samples)
    var taken: Set<[UInt8]> = []
    var restored: [FileCopy] = []
    var displaced: [FileCopy] = []
    for (copy, step) in files {
      let instance = copy.file.instanceToken.isEmpty ? copy.file.fileID : copy.file.instanceToken
      guard taken.insert(instance).inserted else { continue }
      let present = draft.found.copies(instance).first(where: draft.wasVisible)
      if let present, present.file.fileID == copy.file.fileID {
        // The former copy of the same bytes may be lost.
        restored.append(present)
        if !draft.isVisible(present) { report.add(.removed, files: 1, first: copy, of: step) }
        continue
      }
      if let rival = draft.rival(of: copy) {
        if rival.file.fileID == copy.file.fileID { continue }
        guard let upload = uploads[rival.object.row] else {
          report.add(
            .removed, files: 1, first: copy, of: step,
            Obstacle(text: "another copy was stored since"))
          continue
        }
        displaced.append(rival)
        report.add(.stored, files: 1, of: upload)
      }
      restored.append(copy)
      report.add(.removed, files: 1, first: copy, of: step)
    }
    draft.set(displaced, removed: true)
    draft.set(restored, removed: false)
  }
}
