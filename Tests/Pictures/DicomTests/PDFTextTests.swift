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

  @Test func findingsAboveTheirAnswersBecomeFields() {
    let table = page(["Pneumothorax", "absent"], ["Effusion", "present"])
    #expect(table.text == "Pneumothorax: absent\nEffusion: present")
  }

  @Test func aWrappedCellJoinsTheCellBesideItsMiddle() {
    let listing = """
      page
      word 220 1600 1230 1734 Hilar
      word 220 1735 1170 1869 lymphadenopathy
      word 1530 1668 1900 1802 absent
      """
    #expect(PDFText(listing: listing).text == "Hilar lymphadenopathy: absent")
  }

  @Test func headingsThatPopplerListsLateStayInTheirColumns() {
    let listing = """
      page
      word 60 710 1820 833 Fever and cough.
      word 3110 297 6060 420 There is no sign of a
      word 3110 417 6060 540 fracture in any rib.
      word 60 960 600 1104 Findings
      word 3110 1210 3800 1354 Impression
      word 60 30 500 174 History
      word 3110 1490 3730 1613 Emphysema.
      """
    let lines = [
      "History", "Fever and cough.", "Findings", "There is no sign of a", "fracture in any rib.",
      "Impression", "Emphysema.",
    ]
    #expect(PDFText(listing: listing).text == lines.joined(separator: "\n"))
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
    #expect(PDFText(listing: "page\nline É D I L\nword 0 0 300 100 Mass.\nline A V NON") == slanted)
  }

  @Test func aDocumentJoinsTheReportOfItsMessage() {
    var record = ReportRecord("See the letter.", status: .final)
    record.add(document: "A mass.", isPartial: false, isDraft: false)
    #expect(record.text == "See the letter.\nA mass.")
    record.add(document: "", isPartial: false, isDraft: false)
    #expect(record.text == "See the letter.\nA mass. […]")
    record.add(document: "A cyst.", isPartial: false, isDraft: true)
    #expect(record.status == .preliminary)
  }
}
