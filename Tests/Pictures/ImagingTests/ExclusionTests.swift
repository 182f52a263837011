import Base
import Dicom
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct ExclusionTests {
  private func exclusion(_ file: [UInt8]) throws -> Exclusion? {
    try PictureFile(file).frame(0).exclusion
  }

  /// Modality, the end of the class UID, Image Type and Series Description.
  private static let headers: [([String], Exclusion?)] = [
    (["SEG", "7", "", ""], .mask), (["OT", "66.4", "", ""], .mask),
    (["RTDOSE", "481.2", "", ""], .doseGrid), (["MR", "30", "", ""], .parameterMap),
    (["MR", "4", #"DERIVED\PRIMARY\DIFFUSION\ADC"#, ""], .parameterMap),
    (["MR", "4", #"DERIVED\PRIMARY\T1 MAP"#, ""], .parameterMap),
    (["CT", "2", #"ORIGINAL\PRIMARY\LOCALIZER"#, ""], .localizer),
    (["MR", "4", "", "AAHeadScout_32ch"], .localizer), (["CT", "7", "", "Dose Report"], .textPage),
    (["CT", "2", #"DERIVED\SECONDARY\REFORMATTED"#, "low dose chest"], nil),
    (["MR", "4", #"DERIVED\PRIMARY\DIFFUSION\TRACEW"#, "fat"], nil),
    (["DX", "1.1", #"ORIGINAL\PRIMARY"#, "skeletal survey"], nil),
    (
      ["MR", "4", #"DERIVED\SECONDARY\PROCESSED"#, "Apparent Diffusion Coefficient (mm2/s)"],
      .parameterMap
    ),
    (["MR", "4", #"DERIVED\SECONDARY\OTHER"#, "ADC (10^-6 mm2/s)"], .parameterMap),
    (["MR", "4", #"ORIGINAL\PRIMARY\OTHER"#, "DWI with ADC"], nil),
    (["OP", "77.1.5.1", #"ORIGINAL\PRIMARY\\FA"#, ""], nil),
    (["XA", "12.1", #"DERIVED\PRIMARY\SINGLE PLANE\ROADMAP"#, ""], nil),
  ]

  @Test(arguments: headers) func attributesNameObjectsThatAreNoCases(
    texts: [String], expected: Exclusion?
  ) throws {
    var file = TestPicture.dicom()
    file.modality = texts[0]
    file.before =
      file.text(0x08, 0x08, "CS", texts[2])
      + file.text(0x08, 0x16, "UI", "1.2.840.10008.5.1.4.1.1." + texts[1])
      + file.text(0x08, 0x103E, "LO", texts[3])
    #expect(try PictureFile(file.encoded()).exclusion == expected)
    #expect(try exclusion(file.encoded()) == expected)
  }

  @Test func theMaskOfASmallNoduleIsNoCase() throws {
    let nodule = pattern(width: 64, height: 64) { x, y in abs(x - 30) + abs(y - 30) < 3 ? 255 : 0 }
    #expect(try exclusion(PngEncoder.encode(nodule)) == .mask)
  }

  @Test func aFrameTypeExcludesOnlyItsFrame() throws {
    var file = TestDicom(frames: 2, samples: .init(0..<24))
    let groups = ["LOCALIZER", "VOLUME"].flatMap { (type: String) -> [UInt8] in
      let text = file.text(0x08, 0x9007, "CS", #"ORIGINAL\PRIMARY\"# + type)
      return file.item(file.sequence(0x18, 0x9226, items: file.item(text)))
    }
    file.functionalGroups = file.sequence(0x5200, 0x9230, items: groups)
    let picture = try PictureFile(file.encoded())
    #expect(try [picture.frame(0).exclusion, picture.frame(1).exclusion] == [.localizer, nil])
  }

  @Test func labelsAreMasksButFewGreysAreNot() throws {
    func png(_ value: (Int) -> Int) -> [UInt8] {
      TestPicture.png(TestPicture.samples.map(value)).encoded()
    }
    #expect(try exclusion(png { $0 > 150 ? 255 : 0 }) == .mask)
    #expect(try exclusion(png { $0 / 64 }) == .mask)
    #expect(try exclusion(png { $0 / 64 * 85 }) == nil)
    #expect(try exclusion(png { $0 % 2 * 255 }) == nil)
    var volume = TestNifti(sizes: [48, 40], voxels: TestPicture.samples.map(Double.init))
    #expect(try exclusion(volume.encoded()) == nil)
    for (intent, expected) in [1002: Exclusion.mask, 5: .parameterMap] {
      volume.intent = intent
      #expect(try PictureFile(volume.encoded()).exclusion == expected)
    }
    volume.intent = 0
    volume.voxels = TestPicture.samples.map { Double($0 / 64 * 1_001) }
    #expect(try exclusion(volume.encoded()) == .mask)
  }

  @Test func uniformPicturesAndAirAreBlankButSmallStructuresAreNot() throws {
    var samples = TestPicture.samples.map { 90 + $0 % 2 }
    #expect(try exclusion(TestPicture.png(samples).encoded()) == .blank)
    samples.replaceSubrange(500..<503, with: [140, 200, 150])
    #expect(try exclusion(TestPicture.png(samples).encoded()) == nil)
    var air = TestDicom(modality: "CT", rows: 40, columns: 48, intercept: "-1024")
    air.samples = TestPicture.samples.map { $0 * 7 % 80 }
    #expect(try exclusion(air.encoded()) == .blank)
  }

  @Test(arguments: [(16, Exclusion.blank), (17, nil)] as [(Int, Exclusion?)])
  func tissueCountsInAnyRow(pixels: Int, expected: Exclusion?) throws {
    for row in [0, 5, 64, 127] {
      var slice = TestDicom(modality: "CT", rows: 128, columns: 128, intercept: "-1024")
      slice.samples = (0..<128 * 128).map { $0 * 7 % 80 }
      for column in 0..<pixels { slice.samples[128 * row + 9 + column] = 1100 + column }
      #expect(try exclusion(slice.encoded()) == expected, "row \(row)")
    }
  }

  @Test func aSliceIsRenderedOnlyWhenItsGreysAreNeeded() {
    let conversions = Locked(0)
    // Floats are converted one by one.
    let values = (0..<256 * 256).map { Float($0 % 1009) }
    var pixels = GrayPixels(width: 256, height: 256, values: .reals(values))
    pixels.isHounsfield = true
    pixels.rescale = { value in
      conversions.withLock { $0 += 1 }
      return value - 500
    }
    let frame = pixels.frame(Geometry(), exclusion: nil, mayBePhotograph: true)
    #expect(frame.exclusion == nil && conversions.withLock { $0 } == 4 * 256)
    let greys = [frame.measured, frame.measured]
    #expect(greys[0] == greys[1] && conversions.withLock { $0 } == 4 * 256 + values.count)
  }
}
