import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Removes and restores files. A patient, a study or a series stands for its present files.
package struct Removal {
  private let draft: Draft
  private let command: CommandID
  private var reached: [[UInt8]] = []

  package static func answer(
    _ request: RemoveRequest, restores: Bool, at owner: Owner, _ context: CallContext
  )
    async throws -> ChangeReply
  {
    let committer = Committer(
      restores ? .restore : .remove, id: CommandID(request.command), at: owner, context)
    var reached: [[UInt8]] = []
    defer { context.audit(files: reached) }
    return try await committer.run { draft in
      var removal = Removal(draft: draft, command: committer.command.id)
      defer { reached = removal.reached }
      return try await removal.plan(request, restores: restores)
    }
  }

  private mutating func plan(_ request: RemoveRequest, restores: Bool) async throws
    -> [TargetOutcome]
  {
    var resolutions = try await TargetResolver(draft).resolve(request.targets, .everything)
    if restores {
      let removed = resolutions.flatMap { (try? $0.get()) ?? [] }.flatMap(lastRemoval)
      try await draft.load(removed.map(\.file.instanceToken), .samples)
    } else {
      resolutions = try await PersonCheck(draft: draft, purpose: .destruction)
        .confirm(refusingHeld(resolutions), of: request.targets)
    }
    let kept = restores ? [:] : try await sets(keeping: resolutions)
    let outcomes = resolutions.map { resolution in
      TargetOutcome(resolution) { subjects, outcome in
        let files = try restores ? restore(subjects, &outcome) : remove(subjects)
        reached += files.map(\.file.fileID)
        outcome.counts = SubjectCounts(of: files)
        let sets = Set(files.flatMap { kept[$0.file.fileID] ?? [] }).sorted()
        if !sets.isEmpty { outcome.remark = Self.remark(onSets: sets) }
        // A retry after a lost answer finds the changes of its own command, and reports them too.
        outcome.changed = !files.isEmpty || subjects.contains(where: isDone)
      }
    }
    let targets = restores ? [] : resolutions.flatMap { (try? $0.get()) ?? [] }
    try await TombstoneLedger(draft).record(of: targets)
    return outcomes
  }

  /// Returns the names of the data sets that keep each file of the targets, by the file's id.
  private func sets(keeping resolutions: [TargetResolver.Resolution]) async throws
    -> [[UInt8]: [String]]
  {
    let subjects = resolutions.flatMap { (try? $0.get()) ?? [] }
    let series = Set(subjects.flatMap(draft.found.objects(of:)).map(\.lineage.series.bytes))
    var cases: [SealedRow] = []
    for part in Array(series).parts(of: RowLimits.targets) {
      let request = ReadRowsRequest(selection: .datasets(DatasetRowSelection(subjects: part)))
      cases += try await draft.owner.rows.read(request, draft.context).rows
    }
    if cases.isEmpty { return [:] }
    var names: [[UInt8]: String] = [:]
    try await draft.owner.forEach(Dataset.self, draft.context) { set in
      if set.version > 0, set.deletedAtMilliseconds == 0 { names[set.id] = set.reference }
    }
    var sets: [[UInt8]: [String]] = [:]
    for row in cases {
      guard let name = names[DatasetRows.set(of: row.id)] else { continue }
      for file in DatasetRows.files(in: row.facts?.keptFiles ?? []) {
        sets[file.bytes, default: []].append(name)
      }
    }
    return sets
  }

  private static func remark(onSets names: [String]) -> String {
    let more = names.count > 8 ? " and \(names.count - 8) more" : ""
    let listed = names.prefix(8).joined(separator: ", ") + more
    let who = names.count == 1 ? "set \(listed) still gives" : "sets \(listed) still give"
    return "the data \(who) out removed files; 'sfmedir admin review ID --block' takes them from"
      + " researchers, and an erasure from all"
  }

  /// Refuses each target that has a held file, so that the others go on.
  private func refusingHeld(_ resolutions: [TargetResolver.Resolution]) async throws
    -> [TargetResolver.Resolution]
  {
    let subjects = resolutions.map { (try? $0.get()) ?? [] }
    let holds = try await draft.holds(under: subjects.joined().map(\.bytes))
    return zip(resolutions, subjects).map { resolution, own in
      guard let subject = own.first(where: { holds[$0.bytes] != nil }),
        let found = holds[subject.bytes]
      else { return resolution }
      draft.context.audit(detail: "refused by the hold \(found[0].id.shortID)")
      let name =
        subject.level == .patient ? "a study of this patient" : "this \(subject.level.name)"
      return .failure(found.refusal(of: name))
    }
  }

  private func isDone(_ subject: Subject) -> Bool {
    draft.found.objects(of: subject).contains { draft.before($0.row).command == command }
  }

  private func remove(_ subjects: [Subject]) -> [FileCopy] {
    subjects.flatMap { subject in
      let files = draft.visibleFiles(of: subject)
      draft.set(files, removed: true)
      return files
    }
  }

  private func restore(_ subjects: [Subject], _ outcome: inout TargetOutcome) throws -> [FileCopy] {
    var restored: [FileCopy] = []
    for subject in subjects where subject.level == .file || !isDone(subject) {
      var files: [FileCopy] = []
      for copy in lastRemoval(of: subject) where !draft.isVisible(copy) {
        if let rival = draft.rival(of: copy) {
          if rival.file.fileID == copy.file.fileID { continue }
          guard subject.level == .file else {
            outcome.remark = "files stay removed if another copy of their instance is stored"
            continue
          }
          draft.set([rival], removed: true)
        }
        files.append(copy)
      }
      draft.set(files, removed: false)
      // The series may have moved while an object had no file.
      for copies in Dictionary(grouping: files, by: \.object.row).values {
        Sharing(draft: draft).align([copies[0].object])
      }
      restored += files
    }
    return restored
  }

  /// Returns the subject's files that its latest removal has hidden, without those of earlier
  /// removals.
  private func lastRemoval(of subject: Subject) -> [FileCopy] {
    let all =
      subject.level == .file
      ? draft.found.copies(subject.bytes)
      : draft.found.objects(of: subject).flatMap(draft.found.files)
    let removed = all.filter { $0.file.removedAtMilliseconds > 0 }
    guard
      let last = removed.max(by: { $0.file.removedAtMilliseconds < $1.file.removedAtMilliseconds })
    else { return [] }
    if subject.level == .file { return [last] }
    let lastRow = draft.before(last.object.row)
    return Dictionary(grouping: removed, by: \.object.row).flatMap { name, files -> [FileCopy] in
      // A large removal has several commits, each with its own time.
      let isPart =
        lastRow.content.action == .remove && draft.before(name).command == lastRow.command
      let time = (isPart ? files : [last]).map(\.file.removedAtMilliseconds).max()
      return files.filter { $0.file.removedAtMilliseconds == time }
    }
  }
}
