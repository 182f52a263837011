import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct CaseSheetTests {
  /// A card whose picture is twice as wide as high.
  private func card(grey: UInt16, title: String = "") -> CaseSheet.Card {
    let image = GrayImage(
      width: 100, height: 50, bitsPerSample: 8, samples: Array(repeating: grey, count: 5000))
    return CaseSheet.Card(image: ShownImage(image), title: title, note: "", detail: "")
  }

  /// The red of a pixel in the square of 288 pixels for a picture of the first row.
  private func red(_ sheet: CaseSheet, column: Int, _ x: Int, _ y: Int) -> UInt8 {
    sheet.pixels[3 * ((126 + y) * sheet.width + 74 + 396 * column + x)]
  }

  @Test func picturesKeepTheirShapeInTheirCells() {
    let sheet = CaseSheet(query: card(grey: 0), cases: [card(grey: 255)], notes: [])
    #expect(red(sheet, column: 1, 0, 72) == 255 && red(sheet, column: 1, 287, 215) == 255)
    #expect(red(sheet, column: 1, 144, 71) == 0 && red(sheet, column: 1, 144, 216) == 0)
  }

  @Test func aRegionIsMarkedOnTheQuery() {
    var query = card(grey: 0)
    query.region = CaseSheet.Region(x: 50, y: 0, width: 25, height: 25)
    let sheet = CaseSheet(query: query, cases: [], notes: [])
    #expect(red(sheet, column: 0, 144, 100) > 200 && red(sheet, column: 0, 180, 143) > 200)
    #expect(red(sheet, column: 0, 140, 100) == 0 && red(sheet, column: 0, 180, 100) == 0)
  }

  @Test func theSheetGrowsIfItsNotesDoNotFit() {
    let heights = [0, 10, 20].map {
      CaseSheet(query: card(grey: 0), cases: [], notes: Array(repeating: "a", count: $0)).height
    }
    #expect(heights[0] == heights[1] && heights[1] < heights[2])
  }

  @Test func longAndUnusualTextStaysInside() throws {
    let label = String(repeating: "very long label ", count: 40) + "\u{1F600}\u{0}\n"
    let style = TextStyle(size: 11, weight: 1.4, color: Color(0xFFFFFF))
    let shown = style.shortened(label, to: 192)
    #expect(style.width(of: shown) <= 192 && shown.hasSuffix("..."))
    #expect(style.shortened("short", to: 192) == "short")
    #expect(style.shortened("anything", to: 1).isEmpty)
    _ = try ImageDecoder.decode(
      CaseSheet(query: card(grey: 0, title: label), cases: [], notes: []).pngFile)
  }

  @Test func everyPrintableCharacterHasItsOwnGlyph() {
    var seen: [[[StrokeFont.Point]]] = []
    for code in UInt8(0x21)..<0x7F {
      let character = Character(UnicodeScalar(code))
      let glyph = StrokeFont.glyph(character)
      #expect(!glyph.strokes.isEmpty && !seen.contains(glyph.strokes), "\(character)")
      seen.append(glyph.strokes)
    }
    #expect(StrokeFont.glyph("\u{E9}").strokes == StrokeFont.glyph("?").strokes)
  }
}
