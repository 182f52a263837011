import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// The kept versions of one row, as the steps between them.
package struct RowHistory: Sendable {
  /// One version of the row, with the version before it.
  package struct Step: Sendable {
    /// The last readable version before this one, or nil if masters no longer keep one.
    package let before: PlainRow?
    package let after: PlainRow
    /// Whether the version does not open. `after` then has its command and the former values.
    package let isDamaged: Bool
  }

  package let present: SealedRow
  /// The steps, the oldest first.
  package private(set) var steps: [Step] = []

  /// Opens the versions of one row.
  ///
  /// - Parameter versions: at least one.
  package init(_ versions: [SealedRow], _ cipher: RowCipher) {
    let versions = versions.sorted { $0.version < $1.version }
    present = versions[versions.count - 1]
    var last: PlainRow? = PlainRow(present.name)
    var expected: UInt32 = 1
    for sealed in versions {
      if sealed.version != expected { last = nil }
      expected = sealed.version &+ 1
      if let row = try? cipher.open(sealed) {
        steps.append(Step(before: last, after: row, isDamaged: false))
        last = row
        continue
      }
      if last?.version == 0 { last = nil }
      var row = last ?? PlainRow(sealed.name)
      row.command = CommandID(sealed.command)
      row.content.person = "unknown"
      row.content.action = .unspecified
      steps.append(Step(before: last, after: row, isDamaged: true))
    }
  }

  /// Returns a step with the files to which the entries of its list have followed since. An entry
  /// that follows its instance is the same entry, so it is no obstacle to an undo.
  package func withFollowedEntries(_ step: Step) -> Step {
    guard present.kind == .list else { return step }
    var before = step.before
    var after = step.after
    for later in steps
    where later.after.version > step.after.version && later.after.content.action == .derive {
      guard let old = later.before?.list, let new = later.after.list else { continue }
      var heirs: [[UInt8]: [UInt8]] = [:]
      for (former, heir) in zip(old.entries, new.entries) { heirs[former.fileID] = heir.fileID }
      before?.follow(heirs)
      after.follow(heirs)
    }
    return Step(before: before, after: after, isDamaged: step.isDamaged)
  }

  /// Reads the histories of the rows with selected steps, and loads their objects into the draft.
  ///
  /// - Parameters:
  ///   - subjects: the subjects of the selection's target.
  ///   - firstRows: if not 0, reads only about so many rows of the selected command. `isCut` says
  ///     whether it has more.
  package static func read(
    _ selection: ChangeSelection, of subjects: [Subject] = [], firstRows: UInt32 = 0,
    into draft: Draft
  ) async throws -> (histories: [RowHistory], undoDays: UInt32, isCut: Bool) {
    var questions: [ReadRowsRequest.Selection] = subjects.map { .historyOf($0.bytes) }
    if !selection.commandDigits.isEmpty {
      guard let prefix = IDPrefix(selection.commandDigits) else {
        throw RPCError(.invalidArgument, "the id of a command has 12 to 32 hexadecimal digits")
      }
      if questions.isEmpty { questions = [.commandDigits(prefix.digits)] }
    }
    if questions.isEmpty { questions = [.sinceMilliseconds(max(1, selection.sinceMilliseconds))] }
    var histories: [RowName: RowHistory] = [:]
    var undoDays: UInt32 = 0
    var isCut = false
    // Masters cannot filter by person, because the name is sealed.
    let isSelected: @Sendable ([SealedRow], RowCipher) -> Bool = {
      RowHistory($0, $1).steps.contains(where: selection.includes)
    }
    for question in questions {
      let request = ReadRowsRequest(
        selection: question, firstRows: firstRows,
        commandSinceMilliseconds: firstRows > 0 ? selection.sinceMilliseconds : 0)
      let found = try await draft.owner.rows.read(
        request, draft.context, wanting: selection.person.isEmpty ? nil : isSelected)
      // Settings are left out, because an undo must not bring back a revoked access token.
      let shown = found.rows.filter { $0.kind != .setting && $0.facts?.hasNoHistory != true }
      let rows = Dictionary(grouping: shown, by: \.name)
      histories.merge(try await compute { rows.mapValues { RowHistory($0, found.cipher) } }) { $1 }
      undoDays = found.undoDays
      isCut = found.isCut
    }
    let selected = histories.values.filter { $0.steps.contains(where: selection.includes) }
    try draft.add(selected.map(\.present), keys: draft.owner.keys.ring)
    try await draft.load(
      selected.map(\.present).filter { $0.kind == .object }.map(\.id), .everything)
    let sorted = selected.sorted { $0.present.id.lexicographicallyPrecedes($1.present.id) }
    return (sorted, undoDays, isCut)
  }
}

extension ChangeSelection {
  /// Returns whether the selection has the step. A damaged version has no time of its own, so each
  /// selection by time includes it.
  package func includes(_ step: RowHistory.Step) -> Bool {
    let row = step.after
    return (row.command?.description ?? "").hasPrefix(commandDigits.lowercased())
      && (person.isEmpty || Attribution.member(of: row.content.person) == person
        || Identity.person(named: row.content.person) == Identity.person(named: person))
      && (step.isDamaged || row.content.writtenAtMilliseconds >= sinceMilliseconds)
  }
}

/// A value of a row that is shown and taken back on its own.
package enum RowField: Hashable {
  /// All values of one label key. The key `diagnosis` stands for all labels of its statement.
  case label(String)
  case parent
  case collection
  case withheld
  /// The consents that a study depends on. A release can remove those of former patients.
  case consents
  case objectKey
  case list
  /// The whole of a typed row.
  case value

  /// Returns the fields in which two versions differ, except the removed files of an object.
  package static func changed(from before: PlainRow, to after: PlainRow) -> [RowField] {
    let fields: [RowField] =
      switch after.name.kind {
      case .labels:
        Set((before.content.labels + after.content.labels).compactMap(group)).sorted()
          .map { .label($0) }
      case .consent: [.withheld]
      // An entry that follows its instance is the same entry.
      case .list: after.content.action == .derive ? [] : [.list]
      case .typed: after.typedChange(from: before) == nil ? [] : [.value]
      // The first version of these rows belongs to an upload.
      case _ where before.version == 0: []
      case .study:
        before.facts.consents.allSatisfy(after.facts.consents.contains)
          ? [.parent] : [.parent, .consents]
      case .series: [.parent, .collection]
      default: [.objectKey]
      }
    return fields.filter { !$0.isEqual(before, after) }
  }

  /// Returns nil for the text of a file, which follows from that file.
  private static func group(of label: Label) -> String? {
    if label.isTextOfFile { return nil }
    return Label.statementKeys.contains(label.key) ? Label.diagnosis : label.key
  }

  private func labels(in row: PlainRow) -> [Label] {
    row.content.labels.filter { self == Self.group(of: $0).map(Self.label) }
  }

  package func isEqual(_ one: PlainRow, _ other: PlainRow) -> Bool {
    switch self {
    case .label: labels(in: one) == labels(in: other)
    case .parent:
      one.facts.parent == other.facts.parent && one.content.patient == other.content.patient
    case .collection: one.facts.collection == other.facts.collection
    case .withheld: one.facts.withheld == other.facts.withheld
    case .consents: one.facts.consents == other.facts.consents
    case .objectKey: one.objectKey == other.objectKey
    case .list: one.content.value == other.content.value
    case .value:
      one.statedValue == other.statedValue
        && (one.statedValue == nil || one.facts.parent == other.facts.parent)
    }
  }

  package func copy(from source: PlainRow, to row: inout PlainRow) {
    switch self {
    case .label(let key):
      let others = row.content.labels.filter { Self.group(of: $0) != key }
      row.content.labels = (others + labels(in: source)).sorted { $0.key < $1.key }
      if key == Label.diagnosis { row.content.namesPatient = source.content.namesPatient }
    case .parent:
      row.facts.parent = source.facts.parent
      row.content.patient = source.content.patient
    case .collection: row.facts.collection = source.facts.collection
    case .withheld: row.facts.withheld = source.facts.withheld
    case .consents: row.facts.consents = source.facts.consents
    case .objectKey: row.objectKey = source.objectKey
    case .list:
      row.content.value = source.content.value
      row.facts.deleted = source.content.value.isEmpty
    case .value where source.typedValue == nil: row.delete()
    case .value:
      row.facts = source.facts
      row.content.value = source.content.value
      row.content.sharedValue = source.content.sharedValue
    }
  }

  /// Describes the change for people. Without a former version, the text has only the present
  /// value.
  package func text(from before: PlainRow?, to after: PlainRow) -> String {
    func change(_ name: String, _ value: (PlainRow) -> String) -> String {
      let values = [before, after].compactMap { $0 }.map(value).map { $0.isEmpty ? "(none)" : $0 }
      return "\(name): \(values.joined(separator: " -> "))"
    }
    switch self {
    case .label(let key):
      return change(key) {
        String(labels(in: $0).shownValues.cut(to: 120).map { $0.isNewline ? " " : $0 })
      }
    case .parent:
      let isNamed = before?.content.patient != after.content.patient
      return change(after.name.kind == .study ? "patient" : "study") {
        isNamed ? $0.content.patient : String($0.facts.parent.hex.prefix(IDPrefix.shownDigits))
      }
    case .collection:
      return change("collection") { $0.facts.collection.isEmpty ? "default" : $0.facts.collection }
    case .withheld:
      let patient = after.content.patient.isEmpty ? "without an id" : after.content.patient
      return "patient \(patient) \(after.facts.withheld ? "withheld" : "released")"
    case .consents: return "released from the objection of a former patient"
    case .objectKey: return "the key of some files was replaced"
    case .value: return after.typedChange(from: before) ?? ""
    case .list:
      if let old = before?.list, let new = after.list, old.name == new.name,
        old.entries.map(\.fileID) == new.entries.map(\.fileID), old.entries != new.entries
      {
        // Notes are not shown, because the caller may not be their author.
        let count = zip(old.entries, new.entries).count { $0 != $1 }
        return "list: \(new.name.cut(to: 60)), edited \(count) \(count == 1 ? "case" : "cases")"
      }
      return change("list") { $0.list.map { "\($0.name.cut(to: 60)) (\($0.entries.count))" } ?? "" }
    }
  }
}

extension PlainRow {
  fileprivate func typedChange(from before: PlainRow?) -> String? {
    RowType(of: facts)?.change(from: before?.typedValue, to: typedValue, by: content.action)
  }

  /// The typed value, or nil if it is a decision that says nothing.
  fileprivate var statedValue: [UInt8]? {
    value(ReviewDecision.self)?.isEmpty == true ? nil : typedValue
  }

  fileprivate var list: CaseList? {
    content.value.isEmpty ? nil : try? CaseList(decoding: content.value)
  }

  /// Gives the entries of a list other files. A list has each file once.
  fileprivate mutating func follow(_ heirs: [[UInt8]: [UInt8]]) {
    guard var changed = list else { return }
    var listed = Set(changed.entries.map(\.fileID))
    for at in changed.entries.indices {
      guard let heir = heirs[changed.entries[at].fileID], listed.insert(heir).inserted else {
        continue
      }
      changed.entries[at].fileID = heir
    }
    if listed.count > changed.entries.count { content.value = changed.encoded() }
  }
}

extension String {
  fileprivate func cut(to length: Int) -> String {
    unicodeScalars.count <= length ? self : String(unicodeScalars.prefix(length - 3)) + "..."
  }
}
