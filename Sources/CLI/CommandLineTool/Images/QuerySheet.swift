import Cases
import ClusterClient
import Imaging
import Messages
import SiteMessages
import Terminal

extension CaseSheet {
  /// Creates the sheet of a query and its results. Draws the previews that the user's daemon has
  /// sent, so the command line decodes no file.
  init(
    _ name: String, _ header: QueryImagesHeader, _ summary: QuerySummary, _ answers: [QueryAnswer]
  ) throws {
    guard let picture = ShownImage(summary.preview), let metadata = summary.query else {
      throw CommandFailure(.internalError, "the user's daemon sent no picture of the query")
    }
    var query = Card(
      image: picture, title: Self.caption([name]), note: "",
      detail: Self.caption([CaseLine.kind(metadata), CaseLine.patient(metadata)]))
    query.band = "QUERY"
    query.region = Self.region(header.region, of: metadata, in: picture)
    var notes = QueryRemarks.warnings(summary, of: printable(name))
    if answers.isEmpty { notes.append("No results.") }
    if answers.count > Self.maximumCases {
      notes.append("The first \(Self.maximumCases) of \(answers.count) results.")
    }
    notes += QueryRemarks.note(summary).split(separator: "\n").map(String.init)
    if let note = QueryRemarks.ownKind(summary) { notes.append(note) }
    self.init(
      query: query,
      cases: answers.prefix(Self.maximumCases).map {
        Self.card(of: $0, isGrouped: summary.head != nil)
      }, notes: notes)
  }

  private static func card(of answer: QueryAnswer, isGrouped: Bool) -> Card {
    let diagnoses = answer.labels.filter { $0.key == Label.diagnosis }.map(\.value)
    let otherLabels = answer.labels.filter { $0.key != Label.diagnosis }.text
    let description = answer.metadata.title(files: answer.result.series?.files ?? 1)
    var title = diagnoses.isEmpty && otherLabels.isEmpty ? [description] : diagnoses + [otherLabels]
    if let part = answer.result.part {
      title = [part.key.isEmpty ? "unmarked part" : "marked: \(part.value)"] + diagnoses
    }
    if !answer.result.clause.isEmpty { title = [answer.result.clause] }
    let picture = ShownImage(answer.result.preview)
    var card = Card(
      image: picture,
      title: caption(title),
      note: answer.comparison,
      detail: caption([
        CaseLine.patient(answer.metadata, of: answer.result.series?.central?.patient)
      ]))
    // Unlike the cases for a PACS, a result may belong to the query's patient.
    let slice = answer.slice.isEmpty ? "" : "slice \(answer.slice)"
    let group = answer.result.group.isEmpty ? "by appearance" : "group \(answer.result.group)"
    card.band =
      "\(answer.result.rank).  "
      + caption([isGrouped ? group : CaseLine.kind(answer.metadata), slice])
    card.region = region(answer.result.part?.box, of: answer.metadata, in: picture)
    card.placeholder = "Not available"
    return card
  }

  /// Scales a box from the pixels of the whole picture to those of its preview.
  private static func region(_ box: PictureRegion?, of file: FileMetadata, in preview: ShownImage?)
    -> Region?
  {
    guard let box, let preview else { return nil }
    let whole = max(1, Int(file.displayedSize.width))
    func scaled(_ length: UInt32) -> Int { Int(length) * preview.width / whole }
    let x = min(scaled(box.x), preview.width - 1)
    let y = min(scaled(box.y), preview.height - 1)
    return Region(
      x: x, y: y, width: min(scaled(box.width), preview.width - x),
      height: min(scaled(box.height), preview.height - y))
  }

  private static func caption(_ parts: [String]) -> String {
    printable(cutAtEnd(parts.filter { !$0.isEmpty }.joined(separator: ", "), to: 64))
  }
}

extension ShownImage {
  /// Creates an image from a preview, or returns nil if its samples do not fit its size.
  fileprivate init?(_ preview: Preview?) {
    guard let preview, (1...4096).contains(preview.width), (1...4096).contains(preview.height)
    else { return nil }
    let width = Int(preview.width)
    let height = Int(preview.height)
    guard let channels = [1, 3].first(where: { $0 * width * height == preview.samples.count })
    else { return nil }
    self.init(
      width: width, height: height, channels: channels, bitsPerSample: 8,
      samples: preview.samples.map(UInt16.init))
  }
}
