import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages

/// Copies the labels of studies, series and files to where their pictures go.
///
/// A new study or series gets the labels of the former one. If it has other files already, these
/// must not get them, so the labels that it lacks go to the next narrower level.
struct LabelCarrier: AttachmentCarrier {
  var attachments: [StudyAttachment] { [.report, .diagnosis, .label, .mark] }

  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {
    // The lookup of an upload has the counts of its own places. That of a returning copy has not.
    let copiesReturn = draft.passages.arriving.isEmpty && draft.passages.renamed.isEmpty
    let returning = passages.filter {
      copiesReturn && !$0.replacements.isEmpty && $0.from.series != $0.to.series
    }
    let places = returning.flatMap { [$0.from, $0.to] }
    let names: [[UInt8]] = places.map(\.study.bytes) + places.compactMap(\.series?.bytes)
    if !names.isEmpty { try await draft.load(names, .samples) }
    var returned: [Subject: UInt64] = [:]
    for passage in returning {
      for level in Journey.levels(of: passage) {
        returned[level.old, default: 0] += UInt64(passage.replacements.count)
      }
    }
    // The labels of a place that keeps other files are not about a copy that only returns from it.
    let emptied = Set(returned.filter { draft.found.counts($0.key.bytes).files <= $0.value }.keys)
    var arrived: [Subject: Set<FileID>] = [:]
    for passage in passages where passage.isRenaming {
      for level in Journey.levels(of: passage) {
        arrived[level.new, default: []].formUnion(passage.replacements.map(\.new))
      }
    }

    for passage in passages {
      guard let series = passage.to.series else { continue }
      let isReturn = passage.replacements.isEmpty ? passage.isUndo : copiesReturn
      try Journey(
        passage: passage, series: series, attachments: attachments,
        sources: isReturn ? emptied : nil, arrived: arrived, draft: draft
      ).run()
    }
  }
}

/// The labels of one passage.
private struct Journey {
  let passage: Passage
  let series: SeriesID
  let attachments: [StudyAttachment]
  /// The only studies and series whose labels follow, or nil if those of all do.
  let sources: Set<Subject>?
  /// The renamed files, which the counts of their studies and series include.
  let arrived: [Subject: Set<FileID>]
  let draft: Draft

  /// Returns the former and the new study, and then the series.
  static func levels(of passage: Passage) -> [(old: Subject, new: Subject)] {
    guard let old = passage.from.series, let new = passage.to.series else { return [] }
    return [
      (old: .study(passage.from.study), new: .study(passage.to.study)),
      (old: .series(old), new: .series(new)),
    ]
  }

  func run() throws {
    let isRenaming = passage.isRenaming
    var left: [Label] = []
    for (old, new) in Self.levels(of: passage) {
      let follows = old != new && sources?.contains(old) != false
      let labels = left.overridden(by: follows ? following(old) : [])
      left = []
      if labels.isEmpty { continue }
      let present = draft.labels(of: new)
      let passed: Int = arrived[new]?.count ?? 0
      if old == new || draft.found.counts(new.bytes).files > UInt64(passed) {
        left = labels.missing(in: present)
      } else {
        // The place of a moved series or of renamed files may have been labelled already.
        let keepsOwn = passage.replacements.isEmpty || isRenaming
        try set(keepsOwn ? labels.missing(in: present) : labels, of: new)
      }
    }
    if passage.replacements.isEmpty { return try set(left, of: .series(series)) }

    for replacement in passage.replacements {
      let new = Subject.file(replacement.new)
      guard let old = Subject(replacement.old.file.fileID), old != new else { continue }
      let own = following(old)
      if isRenaming {
        try add(left.overridden(by: own), to: new)
        continue
      }
      // A file that is sent again may have outdated labels of its own.
      if sources == nil, !draft.labels(of: new).isEmpty {
        draft[.labels(new)].content.labels.removeAll { !$0.isTextOfFile }
      }
      try set(left.overridden(by: own), of: new)
    }
  }

  /// Returns the labels of a former place that follow.
  private func following(_ subject: Subject) -> [Label] {
    let name = RowName.labels(subject)
    // An undo of an upload takes the labels back that came with it.
    if passage.isUndo, draft.before(name).content.action == .store { return [] }
    draft.depend(on: name)
    let isPlaced = passage.replacements.isEmpty || passage.event == .otherPerson
    return draft.labels(of: subject).filter { label in
      // Such a label would name the former patient or study again.
      if isPlaced, Labelling.placingKeys.contains(label.key) { return false }
      return !label.isTextOfFile && attachments.contains(label.attachment)
    }
  }

  /// Gives a stored file the marks that it lacks, and the labels about which it says nothing.
  private func add(_ labels: [Label], to file: Subject) throws {
    let present = draft.labels(of: file)
    let missing = labels.missing(in: present)
    let added = labels.filter { $0.hasPlace ? !present.contains($0) : missing.contains($0) }
    if !added.isEmpty { try set(present + added, of: file) }
  }

  private func set(_ labels: [Label], of subject: Subject) throws {
    if labels.isEmpty { return }
    try Labelling(draft: draft, isVerbatim: true)
      .set(labels, of: subject, in: series, describedBy: passage.described)
  }
}

extension [Label] {
  /// Returns those of these labels about which the others say nothing.
  fileprivate func missing(in others: [Label]) -> [Label] {
    var keys = Set(others.map(\.key)).union(Labelling.placingKeys)
    if !keys.isDisjoint(with: Label.statementKeys) { keys.formUnion(Label.statementKeys) }
    return filter { label in
      guard label.isReport, let id = label.edition?.id else { return !keys.contains(label.key) }
      return !others.contains { $0.edition?.id == id }
    }
  }
}
