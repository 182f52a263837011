/// An sRGB colour with 8 bits per channel.
struct Color: Sendable, Equatable {
  var red: UInt8
  var green: UInt8
  var blue: UInt8

  /// Creates a colour from a number of the form `0xRRGGBB`.
  init(_ hexadecimal: UInt32) {
    red = UInt8(hexadecimal >> 16 & 0xFF)
    green = UInt8(hexadecimal >> 8 & 0xFF)
    blue = UInt8(hexadecimal & 0xFF)
  }
}

/// An RGB picture to draw on. Drawing is clipped at its edges. Text is antialiased.
struct Canvas {
  typealias Rectangle = CaseSheet.Region

  let width: Int
  let height: Int
  private(set) var pixels: [UInt8]

  init(width: Int, height: Int, background: Color) {
    precondition(width > 0 && height > 0, "a canvas has pixels: \(width) x \(height)")
    self.width = width
    self.height = height
    pixels = [UInt8](unsafeUninitializedCapacity: 3 * width * height) { buffer, initialized in
      for at in 0..<(width * height) {
        buffer[3 * at] = background.red
        buffer[3 * at + 1] = background.green
        buffer[3 * at + 2] = background.blue
      }
      initialized = 3 * width * height
    }
  }

  /// Blends a colour into a pixel. `coverage`, 0...1, is the fraction of the pixel that the shape
  /// covers.
  private mutating func blend(_ x: Int, _ y: Int, _ color: Color, coverage: Double) {
    guard x >= 0, y >= 0, x < width, y < height, coverage > 0 else { return }
    let alpha = Int(min(coverage, 1) * 256 + 0.5)
    let at = 3 * (y * width + x)
    pixels[at] = Self.mixed(pixels[at], color.red, alpha)
    pixels[at + 1] = Self.mixed(pixels[at + 1], color.green, alpha)
    pixels[at + 2] = Self.mixed(pixels[at + 2], color.blue, alpha)
  }

  private static func mixed(_ under: UInt8, _ over: UInt8, _ alpha: Int) -> UInt8 {
    UInt8((Int(under) * (256 - alpha) + Int(over) * alpha + 128) >> 8)
  }

  mutating func fill(_ rectangle: Rectangle, _ color: Color) {
    for y in rectangle.y..<(rectangle.y + rectangle.height) {
      for x in rectangle.x..<(rectangle.x + rectangle.width) { blend(x, y, color, coverage: 1) }
    }
  }

  /// Draws an outline within the rectangle.
  mutating func stroke(_ area: Rectangle, _ color: Color, lineWidth: Int) {
    for y in [area.y, area.y + area.height - lineWidth] {
      fill(Rectangle(x: area.x, y: y, width: area.width, height: lineWidth), color)
    }
    for x in [area.x, area.x + area.width - lineWidth] {
      fill(Rectangle(x: x, y: area.y, width: lineWidth, height: area.height), color)
    }
  }

  /// Scales the picture to fit the rectangle, centred and with its aspect ratio. Returns its place.
  mutating func draw(_ image: ShownImage, in rectangle: Rectangle) -> Rectangle {
    let side = min(rectangle.width, rectangle.height)
    let size = Resampler.fittedSize(width: image.width, height: image.height, into: side)
    let planes = image.planes.map {
      Resampler.scaled($0, width: size.width, height: size.height).reducedTo8Bits.samples
    }
    let red = planes[0]
    let green = planes[planes.count / 2]
    let blue = planes[planes.count - 1]
    let left = rectangle.x + (rectangle.width - size.width) / 2
    let top = rectangle.y + (rectangle.height - size.height) / 2
    for y in 0..<size.height {
      for x in 0..<size.width {
        let at = y * size.width + x
        let color = Color(UInt32(red[at]) << 16 | UInt32(green[at]) << 8 | UInt32(blue[at]))
        blend(left + x, top + y, color, coverage: 1)
      }
    }
    return Rectangle(x: left, y: top, width: size.width, height: size.height)
  }
}

/// Size of text.
struct TextStyle: Sendable {
  /// Height of capital letters in pixels.
  var size: Double
  /// Width of the strokes in pixels.
  var weight: Double
  var color: Color

  private var scale: Double { size / StrokeFont.capitalHeight }

  /// Width of the text in pixels.
  func width(of text: String) -> Double {
    let inks = text.map { StrokeFont.glyph($0).width }
    let units = inks.reduce(0, +) + StrokeFont.letterSpacing * Double(max(0, inks.count - 1))
    return units * scale + weight
  }

  /// The text, shortened with `...` if it would be wider than `maximumWidth` pixels.
  func shortened(_ text: String, to maximumWidth: Double) -> String {
    if width(of: text) <= maximumWidth { return text }
    var kept = text
    while let last = kept.popLast() {
      // Do not leave a space before the dots.
      if last == " " { continue }
      if width(of: kept + "...") <= maximumWidth { return kept + "..." }
    }
    return ""
  }
}

extension Canvas {
  /// Draws one line of text. `x` is the left edge of the text and `y` the top of its capital
  /// letters.
  mutating func draw(_ text: String, x: Double, y: Double, style: TextStyle) {
    let scale = style.size / StrokeFont.capitalHeight
    var pen = x + style.weight / 2
    for character in text {
      let glyph = StrokeFont.glyph(character)
      let points = glyph.strokes.map { stroke in
        stroke.map {
          StrokeFont.Point(x: pen + $0.x * scale, y: y + style.weight / 2 + $0.y * scale)
        }
      }
      drawStrokes(points, lineWidth: style.weight, color: style.color)
      pen += (glyph.width + StrokeFont.letterSpacing) * scale
    }
  }

  mutating func draw(_ text: String, centredIn rectangle: Rectangle, style: TextStyle) {
    let x = Double(rectangle.x) + (Double(rectangle.width) - style.width(of: text)) / 2
    let y = Double(rectangle.y) + (Double(rectangle.height) - style.size) / 2
    draw(text, x: x, y: y, style: style)
  }

  /// Draws connected lines with round ends. Where strokes overlap, only the nearest one counts, so
  /// the overlap is not darker.
  private mutating func drawStrokes(
    _ strokes: [[StrokeFont.Point]], lineWidth: Double, color: Color
  ) {
    let points = strokes.joined()
    guard let first = points.first else { return }
    var minX = first.x
    var maxX = first.x
    var minY = first.y
    var maxY = first.y
    for point in points {
      minX = min(minX, point.x)
      maxX = max(maxX, point.x)
      minY = min(minY, point.y)
      maxY = max(maxY, point.y)
    }
    let reach = lineWidth / 2 + 1
    for y in Int(max(0, minY - reach))...max(0, Int(maxY + reach)) {
      for x in Int(max(0, minX - reach))...max(0, Int(maxX + reach)) {
        let middle = StrokeFont.Point(x: Double(x) + 0.5, y: Double(y) + 0.5)
        var nearest = Double.infinity
        for stroke in strokes {
          for (from, to) in zip(stroke, stroke.dropFirst()) {
            nearest = min(nearest, Self.squaredDistance(middle, from, to))
          }
        }
        blend(x, y, color, coverage: lineWidth / 2 + 0.5 - nearest.squareRoot())
      }
    }
  }

  private static func squaredDistance(
    _ point: StrokeFont.Point, _ from: StrokeFont.Point, _ to: StrokeFont.Point
  ) -> Double {
    let dx = to.x - from.x
    let dy = to.y - from.y
    let length = dx * dx + dy * dy
    let along = length == 0 ? 0 : ((point.x - from.x) * dx + (point.y - from.y) * dy) / length
    let clamped = min(max(along, 0), 1)
    let offX = point.x - from.x - clamped * dx
    let offY = point.y - from.y - clamped * dy
    return offX * offX + offY * offY
  }
}
