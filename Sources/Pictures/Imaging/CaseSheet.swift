/// The summary picture for a PACS: a query, up to ten cases of other patients, and notes.
///
/// It is nearly square, like the viewports of a PACS, and can be read on a grey monitor.
public struct CaseSheet: Sendable {
  /// A picture with its caption.
  public struct Card: Sendable {
    let image: ShownImage?
    let title: String
    let note: String
    let detail: String

    /// - Parameter image: nil if the picture must not be shown.
    public init(image: ShownImage?, title: String, note: String, detail: String) {
      (self.image, self.title, self.note, self.detail) = (image, title, note, detail)
    }
  }

  public static let maximumCases = 10
  public static let pictureSide = 288
  private static let warning = "OTHER PATIENT, NOT FOR DIAGNOSIS"
  private static let (columns, margin, gap, top) = (4, 28, 16, 96)
  private static let (cardWidth, bandHeight, cardHeight) = (380, 30, 394)

  private typealias Palette = Montage.Palette
  private static let heading = TextStyle(size: 28, weight: 3.4, color: Palette.title.color)
  private static let caution = TextStyle(size: 17, weight: 2.2, color: Palette.accent)
  private static let band = TextStyle(size: 12.5, weight: 2, color: Palette.background)
  private static let title = TextStyle(size: 17, weight: 2.4, color: Palette.title.color)
  private static let note = TextStyle(size: 15, weight: 2, color: Palette.distance.color)
  private static let detail = TextStyle(size: 15, weight: 1.8, color: Palette.remark.color)

  private var canvas: Canvas

  public var width: Int { canvas.width }
  public var height: Int { canvas.height }
  /// Red, green and blue of each pixel, row by row.
  public var pixels: [UInt8] { canvas.pixels }

  public init(query: Card, cases: [Card], notes: [String]) {
    precondition(cases.count <= Self.maximumCases, "too many cases: \(cases.count)")
    var last = Self.cell(cases.count + 1)
    let right = Self.cell(Self.columns - 1).x + Self.cardWidth
    last.width = right - last.x
    canvas = Canvas(
      width: right + Self.margin, height: last.y + last.height + Self.margin,
      background: Palette.background)
    canvas.draw("Similar cases", x: Double(Self.margin), y: 34, style: Self.heading)
    let purpose = "For research and teaching. Not for diagnosis."
    canvas.draw(
      purpose, x: Double(right) - Self.caution.width(of: purpose), y: 45, style: Self.caution)
    draw(query, in: Self.cell(0), under: "THIS PATIENT", Palette.title.color)
    for (index, card) in cases.enumerated() {
      draw(card, in: Self.cell(index + 1), under: Self.warning, Palette.accent)
    }
    draw(notes, in: last)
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
    canvas.draw(label, centredIn: area, style: Self.band)
    (area.y, area.height) = (area.y + area.height, Self.pictureSide)
    canvas.fill(area, Color(0x000000))
    if let image = card.image {
      canvas.draw(image, in: area, cornerRadius: 0)
    } else {
      canvas.draw("Hidden: may contain a name", centredIn: area, style: Self.detail)
    }
    canvas.stroke(cell, color, lineWidth: 1, cornerRadius: 0)
    let (x, y, room) = (Double(cell.x + 12), Double(area.y + area.height), Double(cell.width - 24))
    let noteX = room - Self.note.width(of: card.note)
    canvas.draw(Self.title.shortened(card.title, to: room), x: x, y: y + 12, style: Self.title)
    canvas.draw(card.note, x: x + noteX, y: y + 45, style: Self.note)
    canvas.draw(
      Self.detail.shortened(card.detail, to: noteX - 12), x: x, y: y + 45, style: Self.detail)
  }

  private mutating func draw(_ notes: [String], in cell: Canvas.Rectangle) {
    let room = Double(cell.width - 16)
    var y = cell.y + 6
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
      for line in lines where y < cell.y + cell.height {
        canvas.draw(line, x: Double(cell.x + 12), y: Double(y), style: Self.detail)
        y += 25
      }
      y += 12
    }
  }
}
