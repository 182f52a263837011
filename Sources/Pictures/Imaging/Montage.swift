/// A sheet with a query and its results.
public enum Montage {
  /// A result.
  public struct Result: Sendable {
    /// Nil draws an empty cell with the text "not available".
    public var image: ShownImage?
    public var rank: Int
    /// A short note on the similarity to the query.
    public var note: String
    /// The caption.
    public var lines: [String]

    public init(image: ShownImage?, rank: Int, note: String, lines: [String]) {
      (self.image, self.rank, self.note, self.lines) = (image, rank, note, lines)
    }
  }

  /// A part of a picture, in pixels.
  public struct Region: Sendable {
    public var x: Int
    public var y: Int
    public var width: Int
    public var height: Int

    public init(x: Int, y: Int, width: Int, height: Int) {
      (self.x, self.y, self.width, self.height) = (x, y, width, height)
    }
  }

  /// Draws the sheet: the query at the left in its own frame, and the results in a grid beside it,
  /// each with rank, note and caption. Texts that are too long are shortened with dots.
  ///
  /// - Parameters:
  ///   - lines: the caption of the query.
  ///   - region: marked on the query.
  ///   - results: in the order to draw.
  ///   - title: one line at the top. May be empty.
  ///   - remarks: lines at the bottom.
  /// - Returns: an 8-bit RGB PNG file.
  public static func render(
    query: ShownImage, lines: [String] = [], region: Region? = nil, results: [Result],
    title: String, subtitle: String,
    remarks: [String] = []
  ) -> [UInt8] {
    var layout = Layout(resultCount: results.count)
    layout.lineCount = max(1, lines.count, results.map(\.lines.count).max() ?? 0)
    let remarkHeight = 20
    var sheet = Sheet(
      layout, title, subtitle,
      height: layout.height + (remarks.isEmpty ? 0 : 8) + remarks.count * remarkHeight)
    let card = layout.queryCard(row: 0)
    sheet.drawQuery(query, "query", lines, in: card)
    if let region { sheet.canvas.mark(region, of: query, in: layout.picture(in: card)) }
    for (number, remark) in remarks.enumerated() {
      sheet.drawLine(
        remark, Palette.remark, at: layout.height - Layout.margin + 20 + number * remarkHeight)
    }
    for (index, result) in results.enumerated() {
      sheet.drawResult(result, in: layout.resultCard(index))
    }
    if results.isEmpty {
      let card = layout.resultCard(0)
      sheet.canvas.stroke(card, Palette.line, lineWidth: 1, cornerRadius: Layout.cornerRadius)
      sheet.canvas.draw("no results", centredIn: card, style: Palette.faint)
    }
    return sheet.file
  }

  /// A picture and its results.
  public struct Row: Sendable {
    public var picture: ShownImage
    public var name: String
    /// A second line below the picture.
    public var detail: String
    /// May be empty.
    public var results: [Result]

    public init(picture: ShownImage, name: String, detail: String, results: [Result]) {
      self.picture = picture
      self.name = name
      self.detail = detail
      self.results = results
    }
  }

  /// Draws pictures below each other, each with its results in a row beside it.
  ///
  /// Results that do not fit into the row are omitted.
  /// - Returns: an 8-bit RGB PNG file.
  public static func comparison(_ rows: [Row], title: String, subtitle: String) -> [UInt8] {
    let columns = min(Layout.maximumColumns, max(1, rows.map(\.results.count).max() ?? 0))
    let layout = Layout(columns: columns, rows: max(1, rows.count))
    var sheet = Sheet(layout, title, subtitle, height: layout.height)
    for (number, row) in rows.enumerated() {
      sheet.drawQuery(row.picture, row.name, [row.detail], in: layout.queryCard(row: number))
      for (column, result) in row.results.prefix(columns).enumerated() {
        sheet.drawResult(result, in: layout.resultCard(number * columns + column))
      }
    }
    return sheet.file
  }

  enum Palette {
    static let background = Color(0x101317)
    static let card = Color(0x1A1F26)
    static let empty = Color(0x14181D)
    static let line = Color(0x2E3640)
    static let accent = Color(0xF5B041)
    static let title = TextStyle(size: 18, weight: 2.1, color: Color(0xF1F3F5))
    static let subtitle = TextStyle(size: 11, weight: 1.3, color: Color(0x8A95A3))
    static let query = TextStyle(size: 13, weight: 1.8, color: accent)
    static let rank = TextStyle(size: 13, weight: 1.8, color: Color(0xF1F3F5))
    static let distance = TextStyle(size: 11, weight: 1.35, color: Color(0x7FD1C7))
    static let label = TextStyle(size: 11, weight: 1.4, color: Color(0xA3AEBC))
    static let remark = TextStyle(size: 11, weight: 1.35, color: Color(0xC9CFD6))
    static let faint = TextStyle(size: 12, weight: 1.35, color: Color(0x6B7684))
  }

  /// The layout, in pixels.
  private struct Layout {
    static let cornerRadius = 8.0
    static let margin = 36
    static let gap = 18
    static let cardPadding = 10
    static let pictureSide = 192
    static let captionHeight = 60
    static let headingHeight = 66
    static let queryGap = 40
    static let maximumColumns = 5
    static let cardWidth = pictureSide + 2 * cardPadding
    static let lineHeight = 19

    let columns: Int
    let rows: Int
    /// Of the longest caption.
    var lineCount = 1

    init(resultCount: Int) {
      // Distribute results evenly over the rows: three and three, not five and one.
      let shown = max(1, resultCount)
      rows = (shown + Self.maximumColumns - 1) / Self.maximumColumns
      columns = (shown + rows - 1) / rows
    }

    init(columns: Int, rows: Int) {
      self.columns = columns
      self.rows = rows
    }

    var cardHeight: Int {
      Self.pictureSide + Self.cardPadding + Self.captionHeight + (lineCount - 1) * Self.lineHeight
    }

    var resultsLeft: Int { Self.margin + Self.cardWidth + Self.queryGap }
    var top: Int { Self.margin + Self.headingHeight }
    var width: Int {
      resultsLeft + columns * Self.cardWidth + (columns - 1) * Self.gap + Self.margin
    }
    var height: Int { top + rows * cardHeight + (rows - 1) * Self.gap + Self.margin }

    func queryCard(row: Int) -> Canvas.Rectangle {
      Canvas.Rectangle(
        x: Self.margin, y: top + row * (cardHeight + Self.gap), width: Self.cardWidth,
        height: cardHeight)
    }

    func resultCard(_ index: Int) -> Canvas.Rectangle {
      Canvas.Rectangle(
        x: resultsLeft + index % columns * (Self.cardWidth + Self.gap),
        y: top + index / columns * (cardHeight + Self.gap),
        width: Self.cardWidth, height: cardHeight)
    }

    func picture(in card: Canvas.Rectangle) -> Canvas.Rectangle {
      Canvas.Rectangle(
        x: card.x + Self.cardPadding, y: card.y + Self.cardPadding, width: Self.pictureSide,
        height: Self.pictureSide)
    }

    /// The left edge and the tops of the heading and of the first line of a caption.
    func captionLines(
      _ card: Canvas.Rectangle
    ) -> (left: Double, first: Double, second: Double) {
      let top = Double(card.y + Self.cardPadding + Self.pictureSide)
      return (Double(card.x + Self.cardPadding), top + 12, top + 35)
    }
  }

  /// A canvas with the heading, and the line between queries and results.
  private struct Sheet {
    let layout: Layout
    var canvas: Canvas

    init(_ layout: Layout, _ title: String, _ subtitle: String, height: Int) {
      self.layout = layout
      canvas = Canvas(width: layout.width, height: height, background: Palette.background)
      drawLine(title, Palette.title, at: Layout.margin - 6)
      drawLine(subtitle, Palette.subtitle, at: Layout.margin + 25)
      let x = layout.resultsLeft - Layout.queryGap / 2
      canvas.fill(
        Canvas.Rectangle(
          x: x, y: layout.top, width: 1, height: layout.height - layout.top - Layout.margin),
        Palette.line)
    }

    /// An 8-bit RGB PNG file.
    var file: [UInt8] {
      PngEncoder.encode(rgb: canvas.pixels, width: canvas.width, height: canvas.height)
    }

    /// Draws text over the whole width.
    mutating func drawLine(_ text: String, _ style: TextStyle, at y: Int) {
      let shown = style.shortened(text, to: Double(layout.width - 2 * Layout.margin))
      canvas.draw(shown, x: Double(Layout.margin), y: Double(y), style: style)
    }

    mutating func drawQuery(
      _ query: ShownImage, _ name: String, _ caption: [String], in card: Canvas.Rectangle
    ) {
      canvas.fill(card, Palette.card, cornerRadius: Layout.cornerRadius)
      drawPicture(query, in: layout.picture(in: card))
      canvas.stroke(card, Palette.accent, lineWidth: 3, cornerRadius: Layout.cornerRadius)
      let lines = layout.captionLines(card)
      let shown = Palette.query.shortened(name, to: Double(Layout.pictureSide))
      canvas.draw(shown, x: lines.left, y: lines.first, style: Palette.query)
      drawCaption(caption, in: card)
    }

    private mutating func drawCaption(_ caption: [String], in card: Canvas.Rectangle) {
      let lines = layout.captionLines(card)
      for (number, text) in caption.enumerated() {
        canvas.draw(
          Palette.label.shortened(text, to: Double(Layout.pictureSide)), x: lines.left,
          y: lines.second + Double(number * Layout.lineHeight), style: Palette.label)
      }
    }

    mutating func drawResult(_ result: Result, in card: Canvas.Rectangle) {
      canvas.fill(card, Palette.card, cornerRadius: Layout.cornerRadius)
      canvas.stroke(card, Palette.line, lineWidth: 1, cornerRadius: Layout.cornerRadius)
      drawPicture(result.image, in: layout.picture(in: card))
      let lines = layout.captionLines(card)
      let (side, rank) = (Double(Layout.pictureSide), "#\(result.rank)")
      canvas.draw(rank, x: lines.left, y: lines.first, style: Palette.rank)
      let room = side - Palette.rank.width(of: rank) - 8
      let text = Palette.distance.shortened(result.note, to: room)
      let right = lines.left + side - Palette.distance.width(of: text)
      canvas.draw(text, x: right, y: lines.first + 1.5, style: Palette.distance)
      drawCaption(result.lines, in: card)
    }

    private mutating func drawPicture(_ image: ShownImage?, in rectangle: Canvas.Rectangle) {
      guard let image else {
        canvas.fill(rectangle, Palette.empty, cornerRadius: 4)
        canvas.stroke(rectangle, Palette.line, lineWidth: 1, cornerRadius: 4)
        canvas.draw("not available", centredIn: rectangle, style: Palette.faint)
        return
      }
      canvas.fill(rectangle, Color(0x000000), cornerRadius: 4)
      canvas.draw(image, in: rectangle, cornerRadius: 4)
    }
  }
}

extension Canvas {
  /// Marks a part of a picture that was drawn with `fit` into the same rectangle.
  fileprivate mutating func mark(
    _ region: Montage.Region, of picture: ShownImage, in rectangle: Rectangle
  ) {
    let scale = Double(rectangle.width) / Double(max(picture.width, picture.height))
    let left = Double(rectangle.x) + (Double(rectangle.width) - scale * Double(picture.width)) / 2
    let top = Double(rectangle.y) + (Double(rectangle.height) - scale * Double(picture.height)) / 2
    stroke(
      Rectangle(
        x: Int(left + scale * Double(region.x)), y: Int(top + scale * Double(region.y)),
        width: max(4, Int(scale * Double(region.width))),
        height: max(4, Int(scale * Double(region.height)))),
      Color(0xF5B041), lineWidth: 1.5, cornerRadius: 1)
  }

  mutating func draw(
    _ text: String, centredIn rectangle: Rectangle, style: TextStyle
  ) {
    let x = Double(rectangle.x) + (Double(rectangle.width) - style.width(of: text)) / 2
    let y = Double(rectangle.y) + (Double(rectangle.height) - style.size) / 2
    draw(text, x: x, y: y, style: style)
  }
}
