/// Draws one picture that shows a query, up to ten similar cases, and notes. It is the summary for
/// a PACS, and the output of `--montage`.
///
/// It is nearly square, like the viewports of a PACS, and can be read on a grey monitor.
public struct CaseSheet: Sendable {
  /// One tile of a ``CaseSheet``, the picture that summarises a search. It shows the picture of the
  /// query or of one similar case, with a caption.
  public struct Card: Sendable {
    let image: ShownImage?
    let title: String
    let note: String
    let detail: String
    /// The text in the coloured band above the card's picture. If it is nil, the band says "THIS
    /// PATIENT" for the query and "OTHER PATIENT, NOT FOR DIAGNOSIS" for a similar case, because a
    /// PACS shows the sheet in the study of the query's patient.
    public var band: String?
    /// The text that the card shows in the place of a missing picture.
    public var placeholder = "Hidden: may contain a name"
    /// The rectangle that is outlined on the card's picture, in that picture's pixels, or nil for
    /// none.
    public var region: Region?

    /// Creates the tile that shows one picture with its caption on a ``CaseSheet``.
    ///
    /// - Parameters:
    ///   - image: the picture, or nil if it must not be shown.
    ///   - title: the first line of the caption.
    ///   - note: the text at the right of the second line.
    ///   - detail: the text at the left of the second line. It is shortened to leave room for
    ///     `note`.
    public init(image: ShownImage?, title: String, note: String, detail: String) {
      self.image = image
      self.title = title
      self.note = note
      self.detail = detail
    }
  }

  /// A rectangular part of a picture, in pixels.
  public struct Region: Sendable {
    var x: Int
    var y: Int
    var width: Int
    var height: Int

    public init(x: Int, y: Int, width: Int, height: Int) {
      self.x = x
      self.y = y
      self.width = width
      self.height = height
    }
  }

  /// The number of pictures side by side on a ``CaseSheet``, which shows a query and its similar
  /// cases in a grid.
  public static let columns = 4
  public static let maximumCases = 10
  public static let pictureSide = 288
  private static let warning = "OTHER PATIENT, NOT FOR DIAGNOSIS"
  private static let margin = 28
  private static let gap = 16
  private static let top = 96
  private static let cardWidth = 380
  private static let bandHeight = 30
  private static let cardHeight = 394
  private static let lineHeight = 25

  private enum Palette {
    static let background = Color(0x101317)
    static let card = Color(0x1A1F26)
    static let accent = Color(0xF5B041)
    static let title = Color(0xF1F3F5)
    static let note = Color(0x7FD1C7)
    static let detail = Color(0xC9CFD6)
  }

  private static let heading = TextStyle(size: 28, weight: 3.4, color: Palette.title)
  private static let caution = TextStyle(size: 17, weight: 2.2, color: Palette.accent)
  private static let band = TextStyle(size: 12.5, weight: 2, color: Palette.background)
  private static let title = TextStyle(size: 17, weight: 2.4, color: Palette.title)
  private static let note = TextStyle(size: 15, weight: 2, color: Palette.note)
  private static let detail = TextStyle(size: 15, weight: 1.8, color: Palette.detail)

  private var canvas: Canvas

  public var width: Int { canvas.width }
  public var height: Int { canvas.height }
  /// The sheet's picture: red, green and blue of each pixel, row by row.
  public var pixels: [UInt8] { canvas.pixels }
  public var pngFile: [UInt8] { PngEncoder.encode(rgb: pixels, width: width, height: height) }

  public init(query: Card, cases: [Card], notes: [String]) {
    precondition(cases.count <= Self.maximumCases, "too many cases: \(cases.count)")
    var last = Self.cell(cases.count + 1)
    let right = Self.cell(Self.columns - 1).x + Self.cardWidth
    last.width = right - last.x
    let lines = Self.wrap(notes, to: Double(last.width - 16))
    // A warning must not be cut off, so the sheet grows.
    let notesHeight = (lines.last?.top ?? 0) + Self.lineHeight
    last.height = max(last.x > Self.margin ? last.height : 0, notesHeight)
    canvas = Canvas(
      width: right + Self.margin, height: last.y + last.height + Self.margin,
      background: Palette.background)
    canvas.draw("Similar cases", x: Double(Self.margin), y: 34, style: Self.heading)
    let purpose = "For research and teaching. Not for diagnosis."
    canvas.draw(
      purpose, x: Double(right) - Self.caution.width(of: purpose), y: 45, style: Self.caution)
    draw(query, in: Self.cell(0), under: "THIS PATIENT", Palette.title)
    for (index, card) in cases.enumerated() {
      draw(card, in: Self.cell(index + 1), under: Self.warning, Palette.accent)
    }
    for line in lines {
      canvas.draw(
        line.text, x: Double(last.x + 12), y: Double(last.y + line.top), style: Self.detail)
    }
  }

  private static func cell(_ index: Int) -> Canvas.Rectangle {
    Canvas.Rectangle(
      x: margin + index % columns * (cardWidth + gap),
      y: top + index / columns * (cardHeight + gap), width: cardWidth, height: cardHeight)
  }

  private mutating func draw(
    _ card: Card, in cell: Canvas.Rectangle, under label: String, _ color: Color
  ) {
    canvas.fill(cell, Palette.card)
    var area = cell
    area.height = Self.bandHeight
    canvas.fill(area, color)
    let band = card.band.map { Self.band.shortened($0, to: Double(cell.width - 24)) }
    canvas.draw(band ?? label, centredIn: area, style: Self.band)
    area.y = area.y + area.height
    area.height = Self.pictureSide
    canvas.fill(area, Color(0x000000))
    if let image = card.image {
      let place = canvas.draw(image, in: area)
      if let region = card.region { mark(region, of: image, at: place) }
    } else {
      canvas.draw(card.placeholder, centredIn: area, style: Self.detail)
    }
    canvas.stroke(cell, color, lineWidth: 1)
    let x = Double(cell.x + 12)
    let y = Double(area.y + area.height)
    let room = Double(cell.width - 24)
    let noteX = room - Self.note.width(of: card.note)
    canvas.draw(Self.title.shortened(card.title, to: room), x: x, y: y + 12, style: Self.title)
    canvas.draw(card.note, x: x + noteX, y: y + 45, style: Self.note)
    canvas.draw(
      Self.detail.shortened(card.detail, to: noteX - 12), x: x, y: y + 45, style: Self.detail)
  }

  private mutating func mark(_ region: Region, of image: ShownImage, at place: Region) {
    func scaled(_ length: Int) -> Int { min(Self.pictureSide, length * place.width / image.width) }
    let frame = Region(
      x: place.x + scaled(region.x), y: place.y + scaled(region.y),
      width: max(4, scaled(region.width)), height: max(4, scaled(region.height)))
    canvas.stroke(frame, Palette.accent, lineWidth: 2)
  }

  /// Breaks the notes into lines of at most this width.
  private static func wrap(_ notes: [String], to room: Double) -> [(text: String, top: Int)] {
    var wrapped: [(text: String, top: Int)] = []
    var y = 6
    for note in notes {
      var lines: [String] = []
      for word in note.split(separator: " ") {
        if let line = lines.last, Self.detail.width(of: "\(line) \(word)") <= room {
          lines[lines.count - 1] += " \(word)"
        } else {
          lines.append(String(word))
        }
        // A URL may be wider than the cell.
        while let line = lines.last, line.count > 1, Self.detail.width(of: line) > room {
          let fitting = (1..<line.count).last {
            Self.detail.width(of: String(line.prefix($0))) <= room
          }
          lines[lines.count - 1] = String(line.prefix(fitting ?? 1))
          lines.append(String(line.dropFirst(fitting ?? 1)))
        }
      }
      for line in lines {
        wrapped.append((line, y))
        y += lineHeight
      }
      y += 12
    }
    return wrapped
  }
}
