import Base
import Cases
import Dicom
import Messages
import SiteMessages

/// The page on which a patient or a colleague sees studies: the index of media, and what a link
/// opens. It has pictures and reports, and no labels.
package struct StudyPage {
  private typealias Series = (row: CaseSummary, figure: Markup?, reports: HandedReports?)

  private var studies: [[Series]] = []
  private let pictureFailure: String

  /// The most pictures of one series. A longer series is thinned out.
  private static let maximumPictures = 2000
  private static let months = [
    "January", "February", "March", "April", "May", "June", "July", "August", "September",
    "October", "November", "December",
  ]

  /// - Parameter pictureFailure: what the reader is told if a picture does not load.
  package init(pictureFailure: String) { self.pictureFailure = pictureFailure }

  /// Returns the series in the order of a page: the latest study first, and its series by their
  /// numbers.
  package static func sorted(_ series: [SeriesFiles]) -> [SeriesFiles] {
    func number(_ row: CaseSummary) -> Int { Int(row.dicom.seriesNumber) ?? .max }
    let studies = Dictionary(grouping: series, by: \.row.file.studyID.hex)
    return studies.sorted { ($1.value[0].row.date, $0.key) < ($0.value[0].row.date, $1.key) }
      .flatMap {
        $0.value.sorted { (number($0.row), $0.row.id.hex) < (number($1.row), $1.row.id.hex) }
      }
  }

  /// Returns the frames that a page shows of these.
  package static func shown(of slides: [Slide]) -> [Slide] {
    let count = min(slides.count, maximumPictures)
    return (0..<count).map { slides[$0 * slides.count / count] }
  }

  /// Adds a series, in the order of ``sorted(_:)``.
  ///
  /// - Parameters:
  ///   - sources: the addresses of its pictures.
  ///   - total: the number of its frames.
  package mutating func add(
    _ row: CaseSummary, sources: [String], of total: Int, reports: HandedReports?
  ) {
    if studies.last?.first?.row.file.studyID != row.file.studyID { studies.append([]) }
    var figure: Markup?
    if total > 0 {
      let kind = [row.plainModality, row.dicom.plane].distinct.joined(separator: ", ")
      let name = [row.dicom.seriesDescription, kind, "Pictures"].distinct[0]
      let stack = PictureStack(
        sources: sources, start: sources.count > 8 ? sources.count / 2 : 0,
        caption: sources.count < total ? "\(name) (\(sources.count) of \(total) pictures)" : name,
        failure: pictureFailure)
      figure =
        sources.isEmpty ? "<p><b>\(name)</b><br>A browser cannot show these.</p>" : stack.markup
    }
    studies[studies.count - 1].append((row, figure, reports))
  }

  /// Returns the page.
  ///
  /// - Parameters:
  ///   - originals: says where the original files are.
  ///   - namesAsInFiles: whether to ignore what staff have decided about the patient since.
  package func bytes(originals: Markup, namesAsInFiles: Bool = false) -> [UInt8] {
    let people = studies.map { Self.person(of: $0[0].row, asInFiles: namesAsInFiles) }
    let isOnePerson = people.distinct.count == 1
    let sections = zip(studies, people).map { Self.section($0, person: isOnePerson ? "" : $1) }
    let content: Markup = """
      <header>
      <h1>Medical images</h1>
      <p><bdi>\(isOnePerson ? people[0] : "")</bdi></p>
      </header>
      \(originals)
      \(sections)
      <p class="muted">The pictures on this page are copies of lower quality, and are not for a \
      diagnosis. Your doctor can explain the pictures and the report to you.</p>
      """
    return content.page(titled: "Medical images")
  }

  private static func section(_ study: [Series], person: String) -> Markup {
    let rows = study.map(\.row)
    let kinds = study.filter { $0.figure != nil }.map(\.row.plainModality).distinct
    let titles = [rows[0].dicom.studyDescription, kinds.joined(separator: ", "), "Examination"]
    let isShifted = rows[0].metadata.pseudonymised
    let date = isShifted ? "" : plainDate(rows[0].dicom.studyDate)
    let handed = study.first?.reports ?? HandedReports()
    let draft: Markup = """
      <p>A report is not final yet, and is not shown here. It is left out of the files too.</p>
      """
    let unread: Markup = """
      <p>A report is left out, because the archive has not checked yet whether it is final. Please \
      ask again later.</p>
      """
    let former: Markup = "<p>An earlier draft of a report is left out.</p>"
    let hasFormer = !handed.leftOutFiles.isEmpty && !handed.hasDraft && !handed.hasUnread
    let documents = study.count {
      $0.figure == nil
        && !($0.row.series.files == 1 && handed.leftOutFiles.contains($0.row.file.fileID))
    }
    let further: Markup = """
      <p class="muted">The original files also have \(documents) \
      \(documents == 1 ? "document" : "documents") without pictures.</p>
      """
    return """
      <section class="box">
      <header>
      <h2>\(titles.distinct[0])</h2>
      <p class="muted">\([person, date].distinct.joined(separator: " · "))</p>
      </header>
      \(handed.reports.map { Self.markup(of: $0) })
      \(draft.only(if: handed.hasDraft))\(unread.only(if: handed.hasUnread))\
      \(former.only(if: hasFormer))
      <div class="grid">
      \(study.compactMap(\.figure))
      </div>
      \(further.only(if: documents > 0))
      </section>

      """
  }

  private static func markup(of report: ReportRecord) -> Markup {
    let about = [report.status?.rawValue ?? "", plainDate(String(report.time.prefix(8)))].distinct
    let line: Markup = "<p class=\"muted\">\(about.joined(separator: " · "))</p>"
    return """
      <div><h3>Report</h3>\(line.only(if: !about.isEmpty))
      <p class="text">\(report.text)</p></div>

      """
  }

  private static func person(of row: CaseSummary, asInFiles: Bool) -> String {
    let stated = PatientAlias(statedIn: row.metadata)
    if row.metadata.pseudonymised { return "Pseudonym \(stated.id)" }
    let alias = asInFiles ? stated : row.file.correctedAlias ?? stated
    let birth = plainDate(alias.birthDate)
    let parts = [
      alias.shownName, birth.isEmpty ? "" : "born \(birth)",
      alias.id.isEmpty ? "" : "patient number \(alias.id)",
    ]
    return parts.distinct.joined(separator: " · ")
  }

  /// Returns a day of the form YYYYMMDD as "4 March 2020", or an empty text for anything else.
  package static func plainDate(_ day: String) -> String {
    guard day.utf8.count == 8, let number = Int(day), (1...12).contains(number / 100 % 100)
    else { return "" }
    return "\(number % 100) \(months[number / 100 % 100 - 1]) \(number / 10_000)"
  }
}
