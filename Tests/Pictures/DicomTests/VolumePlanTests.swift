import Dicom
import TestScheduling
import Testing

@Suite(.computes) struct VolumePlanTests {
  private static let echoTime = DicomTag(0x0018, 0x0081, .ds)
  private static let acquisition = DicomTag(0x0020, 0x0012, .is)
  private static let time = DicomTag(0x0020, 0x0100, .is)
  private static let orientation = DicomTag(0x0020, 0x0037, .ds)
  private static let thickness = DicomTag(0x0018, 0x0050, .ds)

  private func slice(at depth: Double, _ number: Int, _ more: [DicomTag: String] = [:]) -> DataSet {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.4", .modality: "MR", .instanceNumber: "\(number)",
      DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(depth)", Self.orientation: #"1\0\0\0\1\0"#,
      DicomTag(0x0028, 0x0030, .ds): #"1\1"#, Self.thickness: "2",
    ])
    for (tag, size) in [(DicomTag.rows, 4), (.columns, 4), (.bitsAllocated, 16)] {
      set.set(tag, size)
    }
    set.set(.pixelData, bytes: Array(repeating: 0, count: 32))
    for (tag, text) in more { set.set(tag, text) }
    return set
  }

  private func stack(_ count: Int, first: Int = 1, _ more: [DicomTag: String] = [:]) -> [DataSet] {
    (0..<count).map { slice(at: 2 * Double($0), first + $0, more) }
  }

  /// - Parameter contents: equal numbers for files with equal pixels. By default all differ.
  private func plan(_ sets: [DataSet], contents: [Int]? = nil) throws -> [VolumeStack] {
    let syntax = TransferSyntax.explicitLittleEndian
    let start = DicomObject.header(classUID: "1.2", instanceUID: "1.3", transferSyntax: syntax)
    let files = try sets.enumerated().map { at, set in
      let object = try DicomObject(prefix: start + set.encoded(transferSyntax: syntax))
      return try VolumeFile(object, index: at, name: "f\(at)", content: contents?[at] ?? at)
    }
    return VolumePlan(files).stacks
  }

  private func files(_ stack: VolumeStack) -> [[Int]] {
    stack.volumes.map { $0.map { stack.slices[$0].file } }
  }

  @Test(arguments: [echoTime, time, acquisition, DicomTag(0x0018, 0x1060, .ds)])
  func whatFilesStateSeparatesVolumesWhateverTheirNumbersAre(tag: DicomTag) throws {
    let numbers = [1, 6, 3, 8, 5, 2, 7, 4]
    let found = try plan(
      (0..<8).map { slice(at: 2 * Double($0 % 4), numbers[$0], [tag: "\(1 + $0 / 4)"]) })
    #expect(found.map(files) == [[[0, 1, 2, 3], [4, 5, 6, 7]]])
    #expect(found[0].faults.isEmpty && found[0].remarks.isEmpty && found[0].sliceStep == [0, 0, 2])
  }

  @Test func aFactThatFollowsThePositionSeparatesNothing() throws {
    let sets = (0..<8).map {
      slice(at: 2 * Double($0 % 4), $0 + 1, [DicomTag(0x0018, 0x1060, .ds): "\(50 * ($0 % 4))"])
    }
    #expect(try plan(sets).map(files) == [[[0, 1, 2, 3], [4, 5, 6, 7]]])
  }

  @Test func aTimeSeriesContinuesAfterMidnight() throws {
    let clock = DicomTag(0x0008, 0x0032, .tm)
    let found = try plan(stack(2, [clock: "000001"]) + stack(2, [clock: "235959.5"]))
    #expect(found.map(files) == [[[2, 3], [0, 1]]])
  }

  @Test func aLocalizerIsAStackOfItsOwn() throws {
    let localizers = stack(5, [.imageType: #"ORIGINAL\PRIMARY\LOCALIZER"#])
    let sagittal = slice(at: 0, 9, [Self.orientation: #"0\1\0\0\0\-1"#])
    #expect(
      try plan(localizers + stack(3) + [sagittal]).map(files)
        == [[[5, 6, 7]], [[8]], [[0, 1, 2, 3, 4]]])
  }

  @Test func copiesCountOnceButBlankSlicesOfATimeSeriesStay() throws {
    let twice = try plan(stack(3) + stack(3, first: 4), contents: [0, 1, 2, 0, 1, 2])[0]
    #expect(files(twice) == [[0, 1, 2]] && twice.remarks[0].hasPrefix("3 slices are copies"))
    let blank = try plan(stack(3) + stack(3, first: 4), contents: [0, 1, 2, 0, 3, 4])[0]
    #expect(files(blank) == [[0, 1, 2], [3, 4, 5]] && blank.remarks.isEmpty)
    #expect(try plan(stack(2) + stack(2, first: 3), contents: [0, 0, 0, 0])[0].volumes.count == 2)
  }

  @Test func differentPicturesThatNothingTellsApartAreAFault() throws {
    #expect(try plan(stack(3) + stack(3))[0].faults[0].contains("nothing says"))
    let extra = try plan(stack(5) + [slice(at: 4, 9)])[0]
    #expect(extra.faults[0].hasPrefix("slice 3 of 5 (at 4 mm) has more pictures"))
  }

  @Test func aMissingSliceIsNamed() throws {
    var sets = stack(6)
    sets.remove(at: 3)
    #expect(
      try plan(sets)[0].faults == [
        "1 slice (number 4) is missing between 4 and 8 mm, after file f2 (instance number 3)"
      ])
    #expect(
      SeriesGeometry(sets.map(SlicePlace.init(ofFile:))).missingSlices
        == ["1 slice (number 4) is missing between 4 and 8 mm"])
  }

  @Test func echoesThatLackDifferentSlicesAreNeverMixed() throws {
    let first = stack(4, [Self.echoTime: "10"]).dropLast()
    let second = stack(4, first: 5, [Self.echoTime: "80"]).dropFirst()
    let found = try plan(Array(first + second))[0]
    #expect(found.volumes.isEmpty && found.faults.count == 2)
    #expect(found.faults[0].hasPrefix("slice 4 of 4 (at 6 mm) is missing in the volume with echo"))
  }

  @Test func aMissingTimeIsAFault() throws {
    let sets = [1, 2, 4, 5].flatMap { stack(2, first: 2 * $0, [Self.time: "\($0)"]) }
    #expect(
      try plan(sets)[0].faults == ["a whole volume is missing between temporal position 2 and 4"])
  }

  @Test func unevenStepsOfTheScannerCostOnlyTheAffine() throws {
    let thicker = [Self.thickness: "4", .imageType: "ORIGINAL"]
    let thick = [8.0, 12, 16].enumerated().map { slice(at: $1, 10 + 2 * $0, thicker) }
    for sets in [stack(3) + thick, stack(3) + [slice(at: 8, 4)]] {
      let found = try plan(sets)[0]
      #expect(found.slices.count == sets.count)
      #expect(found.faults.isEmpty && found.sliceStep == nil && found.problem.contains("uneven"))
    }
  }

  @Test func overlappingScansOfCTAreStacksUnlessOneHasLostASlice() throws {
    func scan(_ count: Int, _ number: Int) -> [DataSet] {
      stack(count, first: 100 * number, [.modality: "CT", Self.acquisition: "\(number)"])
    }
    #expect(try plan(scan(4, 1) + scan(10, 2)).map(\.slices.count) == [10, 4])
    #expect(try plan(scan(9, 1) + scan(10, 2)).map(\.faults.count) == [1])
  }

  @Test func aMosaicWithoutItsDirectionHasTilesButNoPlace() throws {
    var set = slice(at: 0, 1, [.imageType: #"ORIGINAL\PRIMARY\M\MOSAIC"#])
    set.set(DicomTag(0x0020, 0x1002, .is), 3)
    let found = try plan([set])[0]
    #expect(found.slices.map { [$0.left, $0.top] } == [[0, 0], [2, 0], [0, 2]])
    #expect(found.size == [2, 2] && found.positions.isEmpty && found.problem.contains("mosaic"))
  }

  @Test func aRealWorldMappingThatTheRescaleOverrulesIsNamed() throws {
    var mapping = DataSet()
    mapping.set(DicomTag(0x0040, 0x9225, .fd), bytes: [0, 0, 0, 0, 0, 0, 0xD0, 0x3F])
    for (slope, remarks) in [("1", 0), ("0.25", 0), ("3", 1)] {
      var set = slice(at: 0, 1, [DicomTag(0x0028, 0x1053, .ds): slope])
      set.set(DicomTag(0x0040, 0x9096, .sq), items: [mapping])
      #expect(try plan([set])[0].remarks.count == remarks)
    }
  }

  @Test(arguments: 1...4) func aSliceIsMissedAmongInterleavedNumbers(lost: Int) throws {
    var sets = [1, 4, 2, 5, 3, 6].enumerated().map { slice(at: 2 * Double($0), $1) }
    sets.remove(at: lost)
    #expect(try plan(sets)[0].faults.count == 1)
  }

  @Test func numbersInNoOrderAreAFaultUnlessTriggerTimesOrderACine() throws {
    let numbers = [1, 2, 4, 5, 3, 6]
    func sets(_ times: [Int]) -> [DataSet] {
      (0..<6).map {
        slice(at: 2 * Double($0 / 3), numbers[$0], [DicomTag(0x0018, 0x1060, .ds): "\(times[$0])"])
      }
    }
    #expect(try plan(sets([0, 0, 0, 0, 0, 0]))[0].faults[0].contains("follow no order"))
    let cine = try plan(sets([0, 33, 66, 1, 35, 69]))[0]
    #expect(cine.faults.isEmpty && files(cine) == [[0, 3], [1, 4], [2, 5]])
  }

  @Test func countsRevealALostEndAndALostVolume() throws {
    let pet = stack(5, [.modality: "PT"]).map { slice in
      var set = slice
      set.set(DicomTag(0x0054, 0x0081, .us), 6)
      return set
    }
    #expect(try plan(pet)[0].faults[0].hasPrefix("the files state 6 slices, but there are 5"))
    #expect(
      try plan([1, 4, 10].flatMap { stack(3, first: $0) })[0].faults
        == ["a whole volume is missing between instance number 4 and 10"])
  }
}
