import TestScheduling
import Testing

@testable import Imaging

/// The networks see what was measured, and people see what a viewer shows.
@Suite(.computes) struct MeasuredPictureTests {
  /// -1024, -1000, -160, 40, 240 and 1200 Hounsfield units.
  private let slice = TestDicom(
    modality: "CT", rows: 1, columns: 6, intercept: "-1024",
    samples: [0, 24, 864, 1_064, 1_264, 2_224])
  private let curve = [0, 0, 0.3, 0.575, 0.85, 1]

  private func frame(_ file: TestDicom) throws -> Frame { try PictureFile(file.encoded()).frame(0) }

  private func followsCurve(_ file: TestDicom) throws -> Bool {
    try zip(frame(file).measured.samples, curve).allSatisfy { abs(Double($0) - 65_535 * $1) < 1 }
  }

  @Test(arguments: [nil, ("40", "400"), ("-600", "1500"), ("400", "1800")])
  func theWindowOfACTChangesOnlyWhatPeopleSee(window: (String, String)?) throws {
    var file = slice
    file.windowCenter = window?.0
    file.windowWidth = window?.1
    #expect(try followsCurve(file))
    let shown = try frame(file).shown
    #expect(try (shown.gray == frame(file).measured) == (window == nil))
    if window?.0 == "40" { #expect(shown.samples == [0, 0, 0, 32_850, 65_535, 65_535]) }
  }

  @Test func enhancedCTHasItsUnitsInFunctionalGroups() throws {
    var file = slice
    file.intercept = nil
    for (unit, isHounsfield) in ["HU": true, "MGML": false] {
      let rescale = file.text(0x28, 0x1052, "DS", "-1024") + file.text(0x28, 0x1054, "LO", unit)
      let macro = file.sequence(0x28, 0x9145, items: file.item(rescale))
      file.functionalGroups = file.sequence(0x5200, 0x9229, items: file.item(macro))
      #expect(try followsCurve(file) == isHounsfield)
    }
  }

  @Test func valuesThatAreNoHounsfieldUnitsUseTheirRange() throws {
    var mr = slice
    var unscaled = slice
    var capture = slice
    mr.modality = "MR"
    unscaled.intercept = nil
    capture.bitsAllocated = 8
    capture.bitsStored = 8
    capture.samples = [0, 9, 9, 9, 9, 200]
    for file in [mr, unscaled, capture] {
      #expect(try !followsCurve(file) && frame(file).measured.samples.last == 65_535)
    }
  }

  @Test func paddingOfACTIsBlackOnlyOutsideThePatient() throws {
    var file = slice
    file.samples = [1_064, 1_064, 864, 1_064, 1_264, 1_064]
    file.functionalGroups = file.short(0x120, 1_064)
    #expect(
      try frame(file).measured.samples.map { $0 > 0 } == [false, false, true, true, true, false])
  }

  @Test(arguments: ["MONOCHROME1", "MONOCHROME2"])
  func anInverseShapeInvertsOnce(photometric: String) throws {
    var file = TestDicom(rows: 1, columns: 2, photometric: photometric, samples: [0, 900])
    file.functionalGroups = file.text(0x2050, 0x20, "CS", "INVERSE")
    #expect(try frame(file).measured.samples == [65_535, 0])
  }

  @Test func oblongPixelsGiveThePictureOfSquareOnes() throws {
    var file = TestPicture.dicom()
    file.rows = 20
    file.samples = file.samples.indices.filter { $0 / 48 % 2 == 0 }.map { file.samples[$0] }
    let spacing = file.text(0x28, 0x30, "DS", "1.0\\0.5")
    let measures = file.sequence(0x28, 0x9110, items: file.item(spacing))
    for header in [
      spacing, file.text(0x18, 0x1164, "DS", "0.2\\0.1"), file.text(0x28, 0x34, "IS", "2\\1"),
      file.sequence(0x5200, 0x9230, items: file.item(measures)),
    ] {
      file.functionalGroups = header
      let frame = try frame(file)
      #expect(frame.storedHeight == 20 && frame.measured.height == 40 && frame.shown.height == 40)
      #expect(TestPicture.likeness(frame.measured, TestPicture.image) > 0.98)
    }
  }

  @Test(arguments: ["1e300\\1e-300", "0\\1", "-2\\1", "1\\1000", "nan\\1", "2"])
  func impossibleSpacingsAreIgnored(spacing: String) throws {
    var file = TestPicture.dicom()
    file.functionalGroups = file.text(0x28, 0x30, "DS", spacing)
    let image = try frame(file).measured
    #expect(image.width == 48 && image.height == 40)
  }

  @Test func aLongPictureShrinksInsteadOfGrowing() {
    let image = Geometry(pixelShape: 10).apply(to: pattern(width: 40, height: 5_000) { x, _ in x })
    #expect(image.width == 4 && image.height == 5_000)
  }

  @Test func colourReachesTheSheet() throws {
    let red = PngEncoder.encode(rgb: [200, 10, 30, 200, 10, 30], width: 2, height: 1)
    let shown = try PictureFile(red).frame(0).shown
    #expect(shown.limited(to: 1).samples == [200, 10, 30])
    let card = CaseSheet.Card(image: shown, title: "", note: "", detail: "")
    #expect(
      CaseSheet(query: card, cases: [], notes: []).pixels.firstRange(of: [200, 10, 30]) != nil)
  }
}
