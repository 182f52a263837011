import Dicom
import TestScheduling
import Testing

@testable import Imaging

/// What people see of a frame, and what they measure in it.
@Suite(.computes) struct PresentationTests {
  private static func text(_ group: UInt16, _ element: UInt16) -> DicomTag {
    DicomTag(group, element, .ds)
  }
  private static let spacing = text(0x0028, 0x0030)
  private static let imagerSpacing = text(0x0018, 0x1164)
  private static let shape = DicomTag(0x0018, 0x1600, .cs)

  /// Returns a grey frame with 16 bits, unless `change` says otherwise.
  private func frame(
    _ samples: [Int] = [Int](0..<100), columns: Int = 10,
    _ texts: KeyValuePairs<DicomTag, String> = [:], index: Int = 0,
    change: (inout DataSet) -> Void = { _ in }
  ) throws -> Frame {
    let plain = TestDicom(rows: samples.count / columns, columns: columns, samples: samples)
    var set = try DicomObject(plain.encoded()).dataSet
    set.set(.classUID, "1.2.840.10008.5.1.4.1.1.4")
    set.set(.instanceUID, "1.2.3")
    for (tag, text) in texts { set.set(tag, text) }
    change(&set)
    return try PictureFile(set.file()).frame(index)
  }

  private func greys(_ frame: Frame, _ window: ChosenWindow? = nil) -> [UInt8] {
    frame.presented(through: window).eightBitSamples
  }

  private func addTable(_ entries: [Int], bits: Int, to set: inout DataSet) {
    func words(_ numbers: [Int]) -> [UInt8] { numbers.flatMap(TestDicom().u16) }
    var item = DataSet()
    item.set(DicomTag(0x0028, 0x3002, .us), bytes: words([entries.count, 0, bits]))
    item.set(DicomTag(0x0028, 0x3006, .ow), bytes: words(entries))
    set.set(DicomTag(0x0028, 0x3010, .sq), items: [item])
  }

  @Test(arguments: [
    (12, [0, 62, 187]), (16, [0, 62, 187]), (8, [0, 62, 187]), (13, [0, 31, 93]),
  ])
  func aTableEndsAtTheBitsOfItsDescriptorUnlessTheyAreFalse(bits: Int, expected: [UInt8]) throws {
    let film = try frame([0, 1, 2], columns: 3) { addTable([0, 1000, 3000], bits: bits, to: &$0) }
    #expect(greys(film) == expected)
    #expect(film.tableOutput?.image.samples == [0, 1000, 3000])
    #expect(film.values.image.samples == [0, 1, 2])
    // Searches scale the table to its largest entry.
    #expect(film.encoderImage.eightBitSamples == [0, 85, 255])
    #expect(greys(film, ChosenWindow(center: 1, width: 2, function: .exact)) == [0, 128, 255])
  }

  @Test func aChosenWindowHasTheFunctionOfTheFilesWindow() throws {
    func slice(_ function: String) throws -> Frame {
      try frame(
        [0, 3, 6, 60], columns: 4,
        [.windowCenter: "30", .windowWidth: "60", DicomTag(0x0028, 0x1056, .cs): function])
    }
    let window = ChosenWindow(center: 3, width: 10)
    #expect(try greys(slice("LINEAR"), window) == [57, 142, 227, 255])
    #expect(try greys(slice("LINEAR_EXACT"), window) == [51, 128, 204, 255])
    #expect(try greys(slice("SIGMOID"), window) == [59, 128, 196, 255])
    #expect(try greys(slice("LINEAR"), ChosenWindow(center: 3, width: 0.5)) == [0, 128, 255, 255])
  }

  @Test func aChosenWindowKeepsPixelsSquare() throws {
    let image = try frame([Int](0..<100), [Self.spacing: #"2\1"#])
      .presented(through: ChosenWindow(center: 50, width: 100))
    #expect([image.width, image.height] == [10, 20])
  }

  @Test func eightBitsAndDarkSlicesAreNotStretched() throws {
    let bytes = try frame([20, 60, 100], columns: 3) {
      $0.set(.bitsStored, 8)
      $0.set(.highBit, 7)
    }
    #expect(greys(bytes) == [20, 60, 100])
    #expect(bytes.encoderImage.eightBitSamples == [0, 128, 255])
    let noise = try frame([0, 20, 40], columns: 3, [.windowCenter: "510", .windowWidth: "1020"])
    #expect(greys(noise) == [0, 5, 10])
    let foreign = try frame([0, 10, 40], columns: 3, [.windowCenter: "9000", .windowWidth: "400"])
    #expect(greys(foreign) == [0, 64, 255])
  }

  @Test(arguments: [(0, [0, 128, 0, 0, 0]), (50, [255, 128, 255, 0, 0])])
  func paddingIsBlackInAnInvertedPictureButTissueIsNot(padding: Int, expected: [UInt8]) throws {
    let film = try frame(
      [0, 50, 0, 100, padding], columns: 5,
      [
        .photometricInterpretation: "MONOCHROME1", .windowCenter: "50.501", .windowWidth: "101",
      ]
    ) { $0.set(DicomTag(0x0028, 0x0120, .us), padding) }
    #expect(greys(film) == expected)
    #expect(film.values.padding?.isOnlyAtEnds == (padding == 50))
  }

  @Test(arguments: [(1, 64), (9, 0)])
  func theDarkestValueOfNoiseIsNoPadding(next: Int, grey: UInt8) throws {
    let slice = try frame([0, next, 300], columns: 3, [.windowCenter: "100", .windowWidth: "400"]) {
      $0.set(DicomTag(0x0028, 0x0120, .us), 0)
    }
    #expect(greys(slice)[0] == grey)
  }

  @Test func noiseBelowThePaddingOfALossyCopyLeavesNoStreaks() throws {
    let slice = try frame(
      [5, 3, 6, 300], columns: 4, [.windowCenter: "105", .windowWidth: "400"]
    ) { $0.set(DicomTag(0x0028, 0x0120, .us), 5) }
    #expect(greys(slice)[0] == 64)
  }

  @Test func aConcaveShutterHidesItsGapInItsOwnGrey() throws {
    let film = try frame(
      [Int](repeating: 255, count: 35), columns: 7,
      [
        Self.shape: "POLYGONAL", .windowCenter: "128", .windowWidth: "256",
        Self.text(0x0018, 0x1620): #"0\1\0\2\3\2\3\6\0\6\0\7\5\7\5\1"#,
      ]
    ) { $0.set(DicomTag(0x0018, 0x1622, .us), 0x4040) }
    #expect(greys(film).prefix(7) == [255, 255, 64, 64, 64, 255, 255])
    #expect(greys(film)[21..<28].allSatisfy { $0 == 255 })
    #expect(film.shown.eightBitSamples.allSatisfy { $0 == 255 })
  }

  @Test func theCircularShutterOfAFrameIsRoundOnOblongPixels() throws {
    let circle = DataSet([
      Self.shape: "CIRCULAR", Self.text(0x0018, 0x1610): #"3\5"#, Self.text(0x0018, 0x1612): "3",
    ])
    let film = try frame(
      [Int](repeating: 255, count: 45), columns: 9,
      [Self.spacing: #"2\1"#, .windowCenter: "128", .windowWidth: "256"]
    ) {
      var group = DataSet()
      group.set(DicomTag(0x0018, 0x9472, .sq), items: [circle])
      $0.set(.sharedGroups, items: [group])
    }
    #expect(film.notes.shutter?.circle == [4.5, 5, 3])
    #expect(stride(from: 4, to: 90, by: 9).count { greys(film)[$0] == 255 } == 6)
  }

  private func region(_ box: [Int], centimetres: Double, format: Int = 1) -> DataSet {
    var item = DataSet()
    item.set(DicomTag(0x0018, 0x6012, .us), format)
    for (element, value) in zip([0x6018, 0x601A, 0x601C, 0x601E] as [UInt16], box) {
      item.set(DicomTag(0x0018, element, .ul), value)
    }
    item.set(DicomTag(0x0018, 0x6024, .us), format == 1 ? 3 : 4)
    item.set(DicomTag(0x0018, 0x6026, .us), 3)
    for element: UInt16 in [0x602C, 0x602E] {
      item.set(DicomTag(0x0018, element, .fd), bytes: withUnsafeBytes(of: centimetres, Array.init))
    }
    return item
  }

  @Test func anUltrasoundIsMeasuredOnlyByItsRegions() throws {
    func calibration(_ regions: DataSet...) throws -> Calibration {
      try frame([Int](0..<100), [.modality: "US", Self.spacing: #"2\2"#]) {
        $0.set(DicomTag(0x0018, 0x6011, .sq), items: regions)
      }.notes.calibration
    }
    let tissue = region([0, 0, 9, 4], centimetres: 0.05)
    let trace = region([0, 3, 9, 30], centimetres: 1, format: 4)
    #expect(try calibration(tissue, trace).spacing?.width == 0.5)
    for format in 1...3 {
      let both = try calibration(tissue, region([0, 5, 9, 9], centimetres: 0.025, format: format))
      #expect(both.spacing == nil && both.regions.map(\.rows) == [0..<5, 5..<10])
      #expect(both.regions.map(\.spacing?.height) == [0.5, format == 1 ? 0.25 : nil])
    }
    // A picture that was scaled down has kept the regions of its source.
    #expect(try calibration(region([2, 2, 19, 19], centimetres: 0.05)) == Calibration())
    #expect(try calibration(region([0, 0, 9, 9], centimetres: .nan)).spacing == nil)
  }

  @Test func aSpacingSaysWhereItHolds() throws {
    func says(_ texts: KeyValuePairs<DicomTag, String>) throws -> String {
      let found = try frame([Int](0..<100), texts).notes.calibration
      return found.spacing.map { "\($0.width) \(found.place)" } ?? "unknown"
    }
    let fine = #"0.2\0.2"#
    #expect(try says([Self.spacing: #"1\1"#]) == "1.0 patient")
    #expect(try says([.modality: "US", Self.spacing: #"1\1"#]) == "unknown")
    #expect(try says([.modality: "DX", Self.imagerSpacing: fine]) == "0.2 detector")
    for (modality, own, factor, expected) in [
      ("DX", 0.2, "1", "0.2 detector"), ("DX", 0.1, "4", "0.1 calibrated"),
      ("DX", 0.4, "", "0.4 projection"), ("MG", 0.2, "2", "0.1 calibrated"),
      ("CT", 0.4, "2", "0.4 patient"),
    ] {
      let found = try says([
        .modality: modality, Self.spacing: "\(own)\\\(own)", Self.imagerSpacing: fine,
        Self.text(0x0018, 0x1114): factor,
      ])
      #expect(found == expected)
    }
    #expect(try says([.modality: "CR", Self.spacing: fine]) == "0.2 projection")
    #expect(
      try says([.modality: "CT", .imageType: #"ORIGINAL\PRIMARY\LOCALIZER"#, Self.spacing: fine])
        == "0.2 projection")
    #expect(
      try says([.modality: "MG", .classUID: "1.2.840.10008.5.1.4.1.1.13.1.3", Self.spacing: fine])
        == "0.2 patient")
    #expect(
      try says([.modality: "MG", .classUID: "1.2.840.10008.5.1.4.1.1.13.1.4", Self.spacing: fine])
        == "0.2 projection")
    #expect(try says([.classUID: "1.2.840.10008.5.1.4.1.1.7", Self.spacing: fine]) == "unknown")
    #expect(try says([Self.text(0x0018, 0x2010): fine]) == "0.2 film")
  }

  @Test func aNiftiSliceHasMillimetresOnlyWithAUnit() throws {
    func notes(unit: UInt8, spacings: [Double]) throws -> FrameNotes {
      var file = TestNifti(spacings: spacings).encoded()
      // The field xyzt_units, in which 2 means millimetres and 3 micrometres.
      file[123] = unit
      return try PictureFile(file).frame(0).notes
    }
    let stated = try notes(unit: 2, spacings: [0.5, 0.75, 1])
    #expect(stated.calibration.spacing == .init(width: 0.5, height: 0.75))
    #expect([stated.right, stated.down] == ["L", "P"])
    #expect(try notes(unit: 3, spacings: [500, 500, 500]).calibration.spacing?.width == 0.5)
    #expect(try notes(unit: 0, spacings: [0.5, 0.75, 1]).calibration.spacing == nil)
    #expect(try notes(unit: 2, spacings: [0, 0, 0]).calibration.spacing == nil)
  }

  @Test func theOutputOfATableHasBlackPadding() throws {
    let film = try frame([0, 1, 2], columns: 3, [.photometricInterpretation: "MONOCHROME1"]) {
      addTable([0, 1000, 3000], bits: 12, to: &$0)
      $0.set(DicomTag(0x0028, 0x0120, .us), 0)
    }
    #expect(film.tableOutput?.image.samples == [4095, 1000, 3000])
  }

  @Test func slicesGetTheLettersOfTheirCosinesAndAnimalsNone() throws {
    func letters(_ modality: String, species: String = "BIPED") throws -> [String] {
      let notes = try frame(
        [Int](0..<100),
        [
          .modality: modality, DicomTag(0x0020, 0x0020, .cs): #"R\F"#,
          Self.text(0x0020, 0x0037): #"1\0\0\0\1\0"#, DicomTag(0x0010, 0x2210, .cs): species,
        ]
      ).notes
      return [notes.right, notes.down]
    }
    #expect(try letters("MR") == ["L", "P"])
    #expect(try letters("DX") == ["R", "F"])
    #expect(try letters("DX", species: "QUADRUPED") == ["", ""])
  }

  @Test func aLoopHasTheTimesThatItStates() throws {
    func times(_ texts: KeyValuePairs<DicomTag, String>, moments: [String] = []) throws -> [Double]
    {
      let groups = moments.map { moment in
        var group = DataSet()
        group.set(
          DicomTag(0x0020, 0x9111, .sq), items: [DataSet([DicomTag(0x0018, 0x9151, .dt): moment])])
        return group
      }
      return try (0..<3).map { index in
        try frame([Int](0..<30), texts, index: index) {
          $0.set(.rows, 1)
          $0.set(DicomTag(0x0028, 0x0008, .is), 3)
          $0.set(.frameGroups, items: groups)
        }.notes.frameMilliseconds
      }
    }
    #expect(try times([:]) == [0, 0, 0])
    #expect(try times([Self.text(0x0018, 0x1063): "40"]) == [40, 40, 40])
    #expect(try times([Self.text(0x0018, 0x1065): #"0\250\500"#]) == [250, 500, 500])
    #expect(try times([Self.text(0x0018, 0x0040): "50"]) == [20, 20, 20])
    let moments = ["20260101105959.75", "20260101110000.00+0100", "20260101110000.5"]
    #expect(try times([.modality: "XA"], moments: moments) == [250, 500, 500])
  }
}
