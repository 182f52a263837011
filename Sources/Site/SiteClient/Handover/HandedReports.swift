import Cases
import Messages
import RPC
import SiteMessages

/// The reports of a study that its recipient gets: its own, without drafts.
///
/// The catalogue joins all reports that apply, also those of the whole patient, which may be about
/// another study. Only the labels of a file tell them apart.
package struct HandedReports: Sendable {
  private(set) var texts: [String] = []
  /// Whether a preliminary report is left out.
  private(set) var hasDraft = false

  private static let separator: [UInt8] = [10, 10]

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

  /// Reads the labels of files, the smallest first, until they explain the catalogue's texts.
  private static func read(of study: [SeriesFiles], at site: Site) async throws -> HandedReports {
    let stated: [String] = study.compactMap { $0.row.series.labels[Label.report] }
    let joined: [[UInt8]] = stated.distinct.map { Array($0.utf8) }
    var files: [FileEntry] = []
    for series in study {
      files += series.files.filter { $0.metadata?.width == 0 }
      if let picture = series.files.first(where: { $0.metadata?.width != 0 }) {
        files.append(picture)
      }
    }
    files.sort { ($0.metadata?.fileBytes ?? 0) < ($1.metadata?.fileBytes ?? 0) }
    var labels: [Label] = []
    var failure: RPCError?
    for file in files {
      if explain(labels, joined) { break }
      do {
        let (call, header) = try await site.file(GetFileRequest(fileID: file.fileID))
        call.cancel()
        let given: [Label] = header.metadata?.labels ?? []
        for label in given where label.isReport && !labels.contains(label) { labels.append(label) }
      } catch let error as RPCError where error.concernsOneFile {
        failure = error
      }
    }
    if let failure, !explain(labels, joined) { throw failure }
    let replaced = Set(labels.flatMap { $0.edition?.replaces ?? [] })
    var reports = HandedReports()
    for label in labels where label.level != .patient {
      if label.isTextOfFile, replaced.contains(label.edition?.id ?? "") { continue }
      if label.edition?.status == .preliminary {
        reports.hasDraft = true
      } else if let whole = wholeText(of: label, in: joined) {
        reports.texts.append(whole)
      }
    }
    return reports
  }

  /// Whether the joined texts consist of nothing but these reports.
  private static func explain(_ labels: [Label], _ joined: [[UInt8]]) -> Bool {
    for text in joined {
      let found: [Range<Int>] = labels.flatMap { places(of: $0, in: text) }
      var end = -separator.count
      for place in found.sorted(by: { $0.lowerBound < $1.lowerBound })
      where place.lowerBound <= end + separator.count {
        end = max(end, place.upperBound)
      }
      if end < text.count { return false }
    }
    return true
  }

  /// Returns the whole text of a report, or nil if the catalogue lacks it because a later one has
  /// replaced it.
  private static func wholeText(of label: Label, in joined: [[UInt8]]) -> String? {
    if label.mayBeCut { return label.value + Label.reportHeadMark }
    var found: Set<[UInt8]> = []
    for text in joined {
      for place in places(of: label, in: text) { found.insert(Array(text[place])) }
    }
    guard let bytes = found.first else { return nil }
    // Another report has the same beginning and the same size, so only the beginning is certain.
    return found.count > 1 ? label.value : String(decoding: bytes, as: UTF8.self)
  }

  /// Returns where a joined text has a whole report with the beginning and the size of a label's.
  /// The label of a long report has only its beginning.
  private static func places(of label: Label, in text: [UInt8]) -> [Range<Int>] {
    let mark = label.isLongReport ? Label.reportHeadMark.utf8.count : 0
    let head: [UInt8] = Array(label.value.utf8.dropLast(mark))
    let size = label.isLongReport ? Int(label.textBytes) : head.count
    guard !head.isEmpty, size <= text.count else { return [] }
    var found: [Range<Int>] = []
    for start in 0...(text.count - size)
    where start == 0 || (start >= 2 && text[start - 1] == 10 && text[start - 2] == 10) {
      let end = start + size
      let isEnd = end == text.count || text[end...].starts(with: separator)
      if isEnd, text[start...].starts(with: head) { found.append(start..<end) }
    }
    return found
  }
}
