import Cases
import Messages
import RPC

/// The reports of a series that its recipient gets: those of its own study, without drafts.
///
/// The catalogue joins all reports that apply, also those of the whole patient, which may be about
/// another study. Only the labels of a file tell them apart.
package struct HandedReports: Sendable {
  private(set) var texts: [String] = []
  /// Whether a preliminary report is left out.
  private(set) var hasDraft = false

  /// The most files without pictures whose labels are read. Each may be a report.
  private static let maximumDocuments = 64

  package init(of series: SeriesFiles, at site: Site) async throws {
    guard let joined = series.row.series.labels[Label.report] else { return }
    let documents = series.files.filter { $0.metadata?.width == 0 }.suffix(Self.maximumDocuments)
    let picture = series.files.first { $0.metadata?.width != 0 }
    let files: [FileEntry] = [picture].compactMap { $0 } + Array(documents)
    for file in files {
      let (call, header) = try await site.file(GetFileRequest(fileID: file.fileID))
      call.cancel()
      for label in header.metadata?.labels ?? [] where label.isReport && label.level != .patient {
        if label.edition?.status == .preliminary {
          hasDraft = true
        } else if let text = Self.whole(label, in: joined) {
          texts.append(text)
        }
      }
    }
  }

  /// Returns the whole text of a report, or nil if the catalogue lacks it because a later one has
  /// replaced it. The label of a long report has only its beginning.
  private static func whole(_ label: Label, in joined: String) -> String? {
    let mark = label.isLongReport ? Label.reportHeadMark.utf8.count : 0
    let head = Array(label.value.utf8.dropLast(mark))
    let all = Array(joined.utf8)
    if head.isEmpty { return nil }
    let places: [Range<Int>] = all.ranges(of: head)
    guard let start = places.first?.lowerBound else { return nil }
    // Another report may begin with the same words.
    guard label.isLongReport, places.count == 1 else { return label.value }
    return String(decoding: all[start...].prefix(Int(label.textBytes)), as: UTF8.self)
  }
}
