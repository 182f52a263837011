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
  private static let reportRules: UInt32 = 3
  private static let reportMark = ReportsExamined.rowType.mark(ofVersion: Int(reportRules))

  private static var reportsExamined: PlainRow {
    var row = PlainRow(ReportsExamined.rowType.name(for: reportMark))
    row.set(ReportsExamined(rules: reportRules), parent: nil)
    return row
  }

  /// The job that removes overruled diagnoses from stored labels, and decides which ones leave. It
  /// also reads again the structured reports and PDF files of formats 1 and 2, which lack their
  /// status and structure. For format 2, it takes reports from the strangers who have got them, and
  /// keeps the former versions under a hold.
  static let reports = Backfill(
    name: "reports", level: .patient, mark: reportMark, end: reportsExamined,
    clusterLevel: ClusterLevel.ofHospitalRecords,
    fill: { patient, draft in
      try await MisplacedStatements(draft: draft).examine(patient)
      try await HeldReports(draft: draft).examine(patient)
      try Overruling(draft: draft).examine(patient)
      try await DiagnosisSharing(draft: draft).examine(patient)
      for object in draft.found.objects(of: patient) {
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

  /// Whether an earlier format may have stored the object. A PDF without text may be a draft.
  private var isStale: Bool {
    guard let label = object.common.labels.first(where: \.isReport) else {
      return DicomUID.isPDF(object.common.dicom?.classUid ?? "")
    }
    return label.edition == nil || label.awaitsReading
  }

  /// Gives each file a label with its report as it is read today.
  func readAgain() async throws {
    guard isStale, let view = object.view, view.visibleFiles > 0 else { return }
    let reads = MasterReads(leader: owner.master)
    let records = try await FileListing(masters: reads, keys: owner.keys)
      .records(of: object.id, ListFilesRequest(withRemainders: true), .background())
    for file in records.flatMap(\.files) {
      let opened = try view.open(file)
      let subject = Subject.file(opened.id)
      let labels = draft.labels(of: subject)
      let own = labels.first(where: \.isTextOfFile)
      if own?.awaitsReading == false { continue }
      let source = reads.source(of: opened.id, in: object.id) { .background() }
      let content = try await opened.content(
        permit: opened.custodyPermit, from: source, wholeFileBytes: owner.limits.wholeFileBytes)
      let former = own ?? object.common.labels.first(where: \.isReport)
      guard let whole = try await label(of: content, replacing: former) else { continue }
      let stored = [whole].storedForm(draft.naming)
      try await owner.store(stored.reports, .background())
      try Labelling(draft: draft).write(
        (labels.filter { !$0.isTextOfFile } + stored.labels).sorted { $0.key < $1.key },
        of: subject, in: object.lineage.series, describedBy: object.common)
    }
  }

  private func label(of content: PlainFile, replacing former: Label?) async throws -> Label? {
    guard case .whole(let bytes) = content,
      let dicom = try await compute({ try? DicomObject(bytes) })
    else { return nil }
    var document: PDFText?
    if dicom.pdf != nil {
      let job = ReadJob(.indexed).keyed(by: draft.naming.pixelDigestKey)
      document = try await owner.readers.read(content, job, for: nil).document
    }
    let report = try await compute { [document] in dicom.report(document: document) }
    guard let former, report?.sections.isEmpty != false else {
      return report.map { Label(report: $0, of: dicom) }
    }
    // A reader that fails today must not cost the former text. One that finds it garbled does.
    let text = document == nil ? try await owner.wholeText(of: former, .background()) : ""
    let kept = ReportRecord(
      text, status: report?.status ?? dicom.reportStatus,
      isPartial: text.isEmpty || former.mayBeCut)
    return Label(report: kept, of: dicom)
  }
}
