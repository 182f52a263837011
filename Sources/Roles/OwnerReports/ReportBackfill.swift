import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import PictureReading
import RPC
import SiteRules

extension Backfill {
  /// The version of the rules by which ``reports`` examines a patient.
  private static let reportRules: UInt32 = 2
  private static let reportMark = ReportsExamined.rowType.mark(ofVersion: Int(reportRules))

  private static var reportsExamined: PlainRow {
    var row = PlainRow(ReportsExamined.rowType.name(for: reportMark))
    row.set(ReportsExamined(rules: reportRules), parent: nil)
    return row
  }

  /// The job that removes overruled diagnoses from stored labels, and decides which ones leave. It
  /// also reads again the structured reports and PDF files of format 1, which lack the end of their
  /// text and their predecessors. For format 2, it takes reports from the strangers who have got
  /// them, and keeps the former versions under a hold.
  static let reports = Backfill(
    name: "reports", level: .patient, mark: reportMark, end: reportsExamined,
    fill: { patient, draft in
      try await MisplacedStatements(draft: draft).examine(patient)
      try await HeldReports(draft: draft).examine(patient)
      try Overruling(draft: draft).examine(patient)
      try await DiagnosisSharing(draft: draft).examine(patient)
      for object in draft.found.objects(of: patient)
      where object.common.labels.contains(where: { $0.isReport && $0.edition == nil })
        || object.common.labels.contains(where: \.awaitsWholeText)
      {
        try await StoredReports(object: object, draft: draft).readAgain()
      }
      let name = ReportsExamined.rowType.name(for: patient.bytes)
      try await draft.load(row: name)
      draft[name].set(ReportsExamined(rules: reportRules), parent: patient, tokens: [reportMark])
    })
}

/// The files of one object that are reports.
private struct StoredReports {
  let object: FoundObject
  let draft: Draft
  private var owner: Owner { draft.owner }

  /// Gives each file a label with its whole text and its predecessors, if its record lacks them.
  func readAgain() async throws {
    guard let view = object.view, view.visibleFiles > 0 else { return }
    let reads = MasterReads(leader: owner.master)
    let records = try await FileListing(masters: reads, keys: owner.keys)
      .records(of: object.id, ListFilesRequest(withRemainders: true), .background())
    let isCut = object.common.labels.contains { $0.mayBeCut || $0.awaitsWholeText }
    for file in records.flatMap(\.files) {
      let opened = try view.open(file)
      let subject = Subject.file(opened.id)
      let labels = draft.labels(of: subject)
      if labels.contains(where: \.isTextOfFile) { continue }
      let source = reads.source(of: opened.id, in: object.id) { .background() }
      let content = try await opened.content(
        permit: opened.custodyPermit, from: source, wholeFileBytes: owner.limits.wholeFileBytes)
      guard let whole = try await text(of: content, isCut: isCut),
        isCut || whole.edition?.replaces != [] || object.record.fileCount > 1
      else { continue }
      let stored = [whole].storedForm(draft.naming)
      try await owner.store(stored.reports, .background())
      try Labelling(draft: draft).write(
        (labels + stored.labels).sorted { $0.key < $1.key }, of: subject,
        in: object.lineage.series, describedBy: object.common)
    }
  }

  private func text(of content: PlainFile, isCut: Bool) async throws -> Label? {
    guard case .whole(let bytes) = content,
      let dicom = try await compute({ try? DicomObject(bytes) })
    else { return nil }
    var text = isCut ? dicom.reportText : object.common.labels[Label.report]
    if text == nil {
      let job = ReadJob(.indexed).keyed(by: draft.naming.pixelDigestKey)
      text = try await owner.readers.read(content, job, for: nil).documentText
    }
    return text.map {
      Label(
        textOfFile: $0, instanceUID: dicom.summary.instanceUID, predecessors: dicom.predecessors)
    }
  }
}
