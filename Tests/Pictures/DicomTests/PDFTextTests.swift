import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct PDFTextTests {
  /// Lists columns one after the other, as poppler does. An empty text leaves its line empty.
  private func page(_ columns: [String]..., before: String = "") -> PDFText {
    var listing = before + "\npage"
    for (column, lines) in columns.enumerated() {
      for (row, line) in lines.enumerated() {
        var left = 500 + 3000 * column
        let top = 150 * row
        for word in line.split(separator: " ") {
          let right = left + 50 * word.count
          listing += "\nword \(left) \(top) \(right) \(top + 100) \(word)"
          left = right + 30
        }
      }
    }
    return PDFText(listing: listing)
  }

  @Test func aRowKeepsItsCells() {
    let table = page(
      ["Pneumothorax", "Pleural effusion", "", "Cardiomegaly"],
      ["absent", "small on the", "left", "absent"])
    #expect(
      table.text
        == "Pneumothorax: absent\nPleural effusion: small on the left\nCardiomegaly: absent")
    #expect(!table.isPartial && !table.isDraft)
  }

  @Test func aTickStandsForTheTitleOfItsColumn() {
    let table = page(["Finding", "Effusion", "Edema"], ["Present", "X", ""], ["Absent", "", "X"])
    #expect(table.text == "Finding | Present | Absent\nEffusion: Present\nEdema: Absent")
  }

  @Test func columnsOfProseStayApart() {
    let left = ["There is no sign of an acute or", "chronic fracture of the ribs."]
    let right = ["A large effusion fills the lower half of", "the left chest."]
    for first in [left, ["Dr. Roth", "Radiology"]] {
      #expect(page(first, right).text == (first + right).joined(separator: "\n"))
    }
  }

  @Test func aScanOrTheNumbersOfGlyphsMakeTheTextPartial() {
    #expect(page(["Chest report"], before: "partial").isPartial)
    for glyphs in ["7KHUH\u{FFFD}LV\u{FFFD}D", "7KHUH LV D ODUJH ULJKW SQHXPRWKRUD["] {
      #expect(page(["Chest report", glyphs]) == PDFText(text: "Chest report", isPartial: true))
    }
    #expect(!page(["THERE IS A LARGE RIGHT PNEUMOTHORAX."]).isPartial)
  }

  @Test func aHeadingOrAWatermarkMakesADraft() {
    for heading in ["*** PRELIMINARY REPORT ***", "Status: not verified", "Vorläufiger Befund"] {
      #expect(page([heading, "A mass."]).isDraft, "\(heading)")
    }
    #expect(!page(["The preliminary report was given by phone.", "PROVISIONAL DIAGNOSIS"]).isDraft)
    let slanted = PDFText(listing: "page\nline D R AF\nword 0 0 300 100 Mass.\nline T")
    #expect(slanted == PDFText(text: "Mass.", isDraft: true))
  }

  @Test func aDocumentJoinsTheReportOfItsMessage() {
    var record = ReportRecord("See the letter.", status: .final)
    record.add(document: "A mass.", isPartial: false, isDraft: false)
    #expect(record.text == "See the letter.\nA mass.")
    record.add(document: "", isPartial: false, isDraft: false)
    #expect(record.text == "See the letter.\nA mass. […]")
  }
}
