import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages

/// Collects changes as entries of a history. Entries name series, because people do not know
/// objects.
struct HistoryReport {
  /// The effect that a version of an object's row has had on files.
  enum FileChange: String {
    case stored, removed, restored
  }

  /// The reason why an undo does not take a change back.
  struct Obstacle: Hashable {
    var text = ""
    /// Whether the change stays by a rule of undo, which is no failure.
    var isKept = false
  }

  private struct Group: Hashable {
    let command: CommandID?
    let series: SeriesID?
    let change: FileChange
    let obstacle: Obstacle
  }

  private var single: [HistoryEntry]
  private var groups: [Group: (entry: HistoryEntry, files: Int, first: FileID?)] = [:]

  init(single: [HistoryEntry] = []) { self.single = single }

  /// Answers `History`.
  static func answer(_ call: ServerCall<ChangeSelection, HistoryReply>, at owner: Owner)
    async throws
  {
    let selection = try await call.receiveMessage()
    let draft = try Draft(at: owner, call.context)
    var subjects: [Subject] = []
    if let target = selection.target {
      subjects = try await TargetResolver(draft).resolve([target], .samples)[0].get()
    }
    call.context.audit(files: subjects.map(\.bytes))
    var reply: HistoryReply
    if selection.latestCommands > 0, selection.target == nil,
      let latest = try await LatestChanges(owner: owner, context: call.context).read(selection)
    {
      reply = latest
    } else {
      reply = try await read(selection, of: subjects, into: draft)
    }
    reply.entries += try await HeldVersions(draft: draft).entries(for: selection, of: subjects)
    try await HistoryReport(single: exchange(&reply.entries, with: [])).send(reply) {
      try await call.send($0)
    }
  }

  /// Returns the selected changes in one reply of any size.
  ///
  /// - Parameter firstRows: if not 0, reads only the first changes of the selected command.
  static func read(
    _ selection: ChangeSelection, of subjects: [Subject] = [], firstRows: UInt32 = 0,
    into draft: Draft
  ) async throws -> HistoryReply {
    let named = Set(subjects.filter { $0.level == .file }.map(\.bytes))
    let (histories, undoDays, isCut) = try await RowHistory.read(
      selection, of: subjects, firstRows: firstRows, into: draft)
    var report = HistoryReport()
    for step in histories.flatMap(\.steps) where selection.includes(step) {
      if step.isDamaged { report.add(damaged: step) }
      // A rewrap changes nothing, and its daemon is not the author of the values.
      if step.isDamaged || step.before == nil && step.after.content.action == .rewrap { continue }
      for field in RowField.changed(from: step.before ?? PlainRow(step.after.name), to: step.after)
      {
        report.add(field, of: step)
      }
      guard let object = draft.found.object(of: step.after.name) else { continue }
      let files = draft.found.files(of: object)
      let wanted = files.filter { named.contains($0.file.fileID) }
      for (change, numbers) in step.fileChanges(of: object) {
        let shown = named.isEmpty ? numbers : numbers.intersection(wanted.map(\.file.number))
        // The history of one file does not show whether its command has changed others.
        let first = named.isEmpty ? files.first { shown.contains($0.file.number) } : nil
        report.add(change, files: shown.count, first: first, of: step)
      }
    }
    var reply = HistoryReply(entries: report.entries, undoDays: undoDays)
    if isCut {
      let commands = Set(reply.entries.map(\.command))
      // The first rows may have no selected change, while later ones do.
      if commands.isEmpty { return try await read(selection, of: subjects, into: draft) }
      reply.cutCommands = Array(commands)
    }
    return reply
  }

  mutating func add(_ field: RowField, of step: RowHistory.Step, _ obstacle: Obstacle = Obstacle())
  {
    single.append(entry(field.text(from: step.before, to: step.after), step, obstacle))
  }

  mutating func add(objectionBy step: RowHistory.Step) {
    let obstacle = Obstacle(text: "the study stays withheld; release its own patient")
    single.append(entry("got the id of a withheld patient", step, obstacle))
  }

  mutating func add(forgotten step: RowHistory.Step) {
    let obstacle = Obstacle(text: "its former version is no longer kept")
    single.append(entry("changed the row '\(step.after.name)'", step, obstacle))
  }

  mutating func add(damaged step: RowHistory.Step, _ obstacle: Obstacle = Obstacle()) {
    single.append(entry("the row '\(step.after.name)' became unreadable", step, obstacle))
  }

  /// Adds a number of files that a step has stored, removed or restored.
  ///
  /// - Parameter first: one of the files. If a single DICOM instance was removed or restored, the
  ///   entry names it instead of its series.
  mutating func add(
    _ change: FileChange, files: Int, first: FileCopy? = nil, of step: RowHistory.Step,
    _ obstacle: Obstacle = Obstacle()
  ) {
    guard files > 0 else { return }
    let group = Group(
      command: step.after.command, series: SeriesID(step.after.facts.parent), change: change,
      obstacle: obstacle)
    let entry = entry("", step, obstacle)
    let isNamed = change != .stored && first?.object.common.dicom != nil
    let named = isNamed ? first.flatMap { FileID($0.file.fileID) } : nil
    groups[group, default: (entry, 0, named)].files += files
  }

  private func entry(_ change: String, _ step: RowHistory.Step, _ obstacle: Obstacle)
    -> HistoryEntry
  {
    let row = step.after
    let subject: [UInt8] =
      switch row.name.kind {
      case .object, .typed: row.facts.parent
      case .consent, .list: []
      default: row.name.id
      }
    return HistoryEntry(
      command: row.command?.bytes ?? [], person: row.content.person,
      timeMilliseconds: row.content.writtenAtMilliseconds, action: row.content.action,
      subject: subject, change: change, obstacle: obstacle.text, isKept: obstacle.isKept)
  }

  /// The subjects of all entries, and the series of named instances.
  var subjects: Set<[UInt8]> {
    Set(entries.map(\.subject) + groups.keys.compactMap(\.series?.bytes)).subtracting([[]])
  }

  /// All entries, the oldest first.
  var entries: [HistoryEntry] {
    let counted = groups.map { group, sum -> HistoryEntry in
      var entry = sum.entry
      if sum.files == 1, let file = sum.first { entry.subject = file.bytes }
      entry.change = "\(group.change.rawValue) \(SubjectLevel.file.text(count: sum.files))"
      entry.series = group.series?.bytes ?? []
      if group.change == .removed {
        entry.removedFiles = UInt32(clamping: sum.files)
      } else {
        entry.addedFiles = UInt32(clamping: sum.files)
      }
      return entry
    }
    return (counted + single).map { (text: $0.subject.hex + $0.change + $0.obstacle, entry: $0) }
      .sorted { ($0.entry.timeMilliseconds, $0.text) < ($1.entry.timeMilliseconds, $1.text) }
      .map(\.entry)
  }

  /// Sends the entries in at least one message, each with the other fields of `template`.
  func send(_ template: HistoryReply, by send: (HistoryReply) async throws -> Void) async throws {
    let parts = entries.parts(ofBytes: 256 << 10) { $0.encodedByteCount }
    for part in parts.isEmpty ? [[]] : parts {
      var reply = template
      reply.entries = part
      try await send(reply)
    }
  }
}

extension RowHistory.Step {
  /// Returns the numbers of the files that this version of an object's row has stored, removed or
  /// restored.
  func fileChanges(of object: FoundObject) -> [(HistoryReport.FileChange, Set<UInt32>)] {
    guard let before else { return [] }
    if before.version == 0 {
      return [(.stored, Set(0..<min(object.record.fileCount, UInt32(ObjectLimits.files))))]
    }
    return [
      (.removed, Set(after.facts.removed).subtracting(before.facts.removed)),
      (.restored, Set(before.facts.removed).subtracting(after.facts.removed)),
    ]
  }
}
