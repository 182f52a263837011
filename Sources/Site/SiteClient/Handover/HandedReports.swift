import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// The reports of a study that its recipient gets: its own, without drafts.
///
/// The catalogue joins all reports that apply, also those of the whole patient, which may be about
/// another study. Only the labels of a file tell them apart.
package struct HandedReports: Sendable {
  private(set) var reports: [ReportRecord] = []
  /// Whether a preliminary report is left out.
  private(set) var hasDraft = false
  /// Whether a report is left out because its status has not been read since an upgrade.
  private(set) var hasUnread = false
  /// The ids of the files that are such reports. The recipient does not get them either.
  private(set) var leftOutFiles: Set<[UInt8]> = []

  /// Returns the reports of these series, by the ids of their studies.
  package static func all(of series: [SeriesFiles], at site: Site) async throws
    -> [[UInt8]: HandedReports]
  {
    var all: [[UInt8]: HandedReports] = [:]
    for (id, own) in Dictionary(grouping: series, by: { $0.row.file.studyID }) {
      all[id] = try await read(of: own, at: site)
    }
    return all
  }

  /// Reads the labels of each file that may be a report. Then it reads those of other files, the
  /// smallest first, until they explain the catalogue's reports.
  private static func read(of study: [SeriesFiles], at site: Site) async throws -> HandedReports {
    var joined: [Label] = []
    var documents: [FileEntry] = []
    var others: [FileEntry] = []
    for series in study where !series.row.metadata.pseudonymised {
      joined += series.row.series.reportLabels.filter { !joined.contains($0) }
      documents += series.files.filter(mayBeReport)
      others += series.files.filter { $0.metadata?.width == 0 && !mayBeReport($0) }
      others += series.files.filter { $0.metadata?.width != 0 }.prefix(1)
    }
    others.sort { ($0.metadata?.fileBytes ?? 0) < ($1.metadata?.fileBytes ?? 0) }
    var handed = HandedReports()
    var labels: [Label] = []
    var failure: RPCError?
    func areExplained() -> Bool {
      joined.allSatisfy { whole in labels.contains { $0.stands(for: whole) } }
    }
    for (at, file) in (documents + others).enumerated() {
      if at >= documents.count, areExplained() { break }
      do {
        let (call, header) = try await site.file(GetFileRequest(fileID: file.fileID))
        call.cancel()
        let given: [Label] = (header.metadata?.labels ?? []).filter(\.isReport)
        if given.contains(where: { $0.isTextOfFile && ($0.isDraft || $0.awaitsReading) }) {
          handed.leftOutFiles.insert(file.fileID)
        }
        if !given.contains(where: \.isTextOfFile), try await isUnreadDraft(file, at: site) {
          handed.leftOutFiles.insert(file.fileID)
          handed.hasDraft = true
        }
        labels += given.filter { !labels.contains($0) }
      } catch let error as RPCError where error.concernsOneFile && at >= documents.count {
        failure = error
      }
    }
    if let failure, !areExplained() { throw failure }
    handed.choose(among: labels, joined: joined)
    return handed
  }

  /// Whether a file is a PDF whose flags call it a draft. Formats 1 and 2 have given a scanned one
  /// no label.
  private static func isUnreadDraft(_ file: FileEntry, at site: Site) async throws -> Bool {
    guard DicomUID.isPDF(file.metadata?.dicom?.classUid ?? ""),
      file.metadata?.fileBytes ?? 0 <= ReportRecord.maximumDocumentBytes
    else { return false }
    var bytes: [UInt8] = []
    do {
      _ = try await site.download(GetFileRequest(fileID: file.fileID)) { bytes += $1 }
    } catch let error as RPCError where error.concernsOneFile {
      // The recipient cannot get this file either.
      return false
    }
    return (try? DicomObject(bytes))?.reportStatus == .preliminary
  }

  private static func mayBeReport(_ file: FileEntry) -> Bool {
    DicomUID.mayHaveReport(file.metadata?.dicom?.classUid ?? "")
  }

  /// - Parameter joined: the catalogue's reports, which have their whole texts. They lack a report
  ///   that a later one has replaced.
  private mutating func choose(among labels: [Label], joined: [Label]) {
    let replaced = Set(labels.flatMap { $0.edition?.replaces ?? [] })
    let own = labels.filter {
      $0.level != .patient && !($0.isTextOfFile && replaced.contains($0.edition?.id ?? ""))
    }
    hasDraft = hasDraft || own.contains(where: \.isDraft)
    hasUnread = own.contains(where: \.awaitsReading)
    for label in own where !label.isDraft && !label.awaitsReading {
      let texts = joined.filter { label.stands(for: $0) }.values(of: Label.report)
      guard let whole = texts.first else { continue }
      // Another report has the same beginning and the same size, so only the beginning is certain.
      let text = texts.count > 1 ? label.value : whole
      if !reports.contains(where: { $0.text == text }) {
        reports.append(ReportRecord(text: text, edition: label.edition))
      }
    }
  }
}

extension Label {
  /// Whether this label of a file stands for a report of the catalogue. The label of a long report
  /// has only its beginning.
  fileprivate func stands(for whole: Label) -> Bool {
    guard edition?.status == whole.edition?.status else { return false }
    guard isLongReport else {
      return whole.value == value || mayBeCut && whole.value == value + Self.reportHeadMark
    }
    return whole.value.utf8.count == textBytes
      && whole.value.utf8.starts(with: value.utf8.dropLast(Self.reportHeadMark.utf8.count))
  }
}
