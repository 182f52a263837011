import Base
import TestScheduling
import Testing

@testable import Dicom

/// Returns the attributes of the pseudonymised form, after checking that the original returns.
func sharedForm(
  _ syntax: String = TransferSyntax.explicitLittleEndian, _ change: (inout DataSet) -> Void
) throws -> DataSet {
  let file = slice(syntax, change: change)
  let result = try Pseudonymiser(secret: Array(0..<32), allowing: Set(BurnedInRisk.allCases))
    .pseudonymise(file)
  #expect(Remainder.apply(result.remainder, to: result.file) == file)
  return try DicomObject(result.file).dataSet
}

@Suite(.computes) struct MeaningTests {
  private func shared(_ tag: DicomTag, _ text: String) throws -> String? {
    try sharedForm { $0.set(tag, text) }.string(tag)
  }

  @Test(arguments: [
    "T1 W/O CONTRAST", "T1 w/out contrast", "T2 ohne FS", "T1 sans GD", "Ax T1 +C", "Chest C-",
    "t2_tse_sag_p2", "DWI_SagAPmosaic b2000", "Thorax 1.0 Br40 3", "CHEST 2.5 MM/ABD.PEL 1.25MM",
    "Schädel nativ", "T1 без контраста", "胸部平扫", "CHEST 5X5", "T1 3D",
  ]) func aDescriptionOfKnownWordsStaysAsItIsWritten(text: String) throws {
    #expect(try shared(.seriesDescription, text) == text)
  }

  @Test(arguments: [
    "T1 ilman contrast", "T1 Dr Quist", "T1 Q U I S T", "T1 MJ58", "T1 2019-11-23", "T1 23.11.19",
    "T1 23.11.", "T1 11/23", "T1 0923", "T1 23 MAR", "T1 23.XI.19", "post 2019", "T1 191123",
    "T1 10:15",
    "T1 1.3", "T1 24y3m1d", "T1 0170 555 0199", "T1\u{7}",
  ]) func anyOtherDescriptionIsDroppedWhole(text: String) throws {
    #expect(try shared(.seriesDescription, text) == nil)
  }

  @Test(arguments: [
    (DicomTag.manufacturer, "GE MEDICAL SYSTEMS"), (.manufacturer, "Siemens Healthineers"),
    (DicomTag(0x0008, 0x1090, .lo), "DISCOVERY MR750"), (DicomTag(0x0008, 0x1090, .lo), "uMR 770"),
    (DicomTag(0x0018, 0x1210, .sh), "FC51"), (DicomTag(0x0018, 0x1210, .sh), "Br40d\\3"),
    (DicomTag(0x0018, 0x1210, .sh), "YB"), (DicomTag(0x0018, 0x0024, .sh), "*ep_b1000#12"),
    (DicomTag(0x0018, 0x1020, .lo), "syngo MR XA30"), (DicomTag(0x0018, 0x0010, .lo), "NONE"),
    (DicomTag(0x0018, 0x0022, .cs), "SAT_GEMS\\PFF\\FS"), (DicomTag(0x0020, 0x0020, .cs), "L\\PF"),
    (.imageType, "DERIVED\\PRIMARY\\\\CT_SOM5 SPI"), (.seriesNumber, "39000"),
    (.imageType, "DERIVED\\PRIMARY\\EPICARDIAL\\0001"),
    (.photometricInterpretation, "PALETTE COLOR"), (DicomTag(0x0054, 0x1001, .cs), "BQML"),
  ]) func whatSaysHowAPictureWasMadeStays(tag: DicomTag, text: String) throws {
    #expect(try shared(tag, text) == text)
  }

  @Test(arguments: [
    (DicomTag.manufacturer, "Quist", "REMOVED"),
    (.imageType, "ORIGINAL\\QUIST\\M", "ORIGINAL\\\\M"),
    (.imageType, "DERIVED\\MPR 01-MAR-2024", "DERIVED\\"), (.imageType, "M\\24\\3\\1", "M\\\\\\"),
    (.seriesNumber, "240301", nil), (.seriesNumber, "10324", nil), (.seriesNumber, "191123", nil),
    (.seriesNumber, "1709251200", nil), (.instanceNumber, "240301017", "17"),
    (DicomTag(0x0018, 0x0050, .ds), "2019-11-23", nil),
  ]) func anUnknownValueGoesAndTheOthersKeepTheirPlaces(tag: DicomTag, text: String, left: String?)
    throws
  {
    #expect(try shared(tag, text) == left)
  }

  @Test func aTitleInTheNameDoesNotCostADescription() throws {
    let set = try sharedForm {
      $0.set(.patientName, "Miller^John^^Mr")
      $0.set(.seriesDescription, "MR tseR")
    }
    #expect(set.string(.seriesDescription) == "MR tseR")
  }

  @Test func intervalsWithinAStudyStayAndTheTimeOfDayGoes() throws {
    let time = DicomTag(0x0008, 0x0032, .tm)
    let moment = DicomTag(0x0008, 0x002A, .dt)
    let set = try sharedForm {
      $0.set(.studyTime, "081500")
      $0.set(time, "083010.25")
      $0.set(moment, "20240301081459+0100")
    }
    #expect(set.string(time) == "121510.25" && set.string(moment) == "20240113115959")
    #expect(set.string(.studyTime) == nil)
  }

  @Test func aFileNamesTheProfileAndItsOptions() throws {
    let set = try sharedForm { _ in }
    let codes = set.items(DicomTag(0x0012, 0x0064, .sq)).map { $0.string(.codeValue) }
    #expect(codes == ["113100", "113105", "113107", "113108"])
    #expect(set.string(DicomTag(0x0012, 0x0063, .lo))?.contains("Clean Descriptors") == true)
    #expect(set.string(DicomTag(0x0012, 0x0062, .cs)) == "YES")
    #expect(set.string(DicomTag(0x0028, 0x0303, .cs)) == "MODIFIED")
  }

  @Test func aNamesakeGetsAnotherPseudonymAndTheSameUIDs() throws {
    let first = try pseudonymiser.pseudonymise(slice()).summary
    let second = try Pseudonymiser(secret: Array(0..<32), namesake: [1]).pseudonymise(slice())
    #expect(second.summary.patientID != first.patientID)
    #expect(second.summary.studyDate != first.studyDate)
    #expect(second.summary.studyUID == first.studyUID)
  }

  // MARK: Slides and frames

  private static func profile(_ tags: [(String, String)]) -> [UInt8] {
    var bytes = Array("....MILL....scnrRGB XYZ DATEDATEDATEacsp".utf8)
    bytes += repeatElement(0, count: 128 - bytes.count)
    bytes.append(tags.count, width: 4, bigEndian: true)
    var offset = bytes.count + 12 * tags.count
    for (name, value) in tags {
      bytes += name.utf8
      for number in [offset, value.count] { bytes.append(number, width: 4, bigEndian: true) }
      offset += value.count
    }
    return bytes + tags.flatMap(\.1.utf8)
  }

  @Test func aSlideKeepsItsLayoutItsPathsAndItsColours() throws {
    let paths = DicomTag(0x0048, 0x0105, .sq)
    let identifier = DicomTag(0x0048, 0x0106, .sh)
    let colours = DicomTag(0x0028, 0x2000, .ob)
    let width = DicomTag(0x0048, 0x0006, .ul)
    var path = DataSet([identifier: "1"])
    path.set(colours, bytes: Self.profile([("desc", "descMILLER.."), ("rTRC", "curv12345678")]))
    let set = try sharedForm {
      $0.set(.classUID, DicomUID.storage + "77.1.6")
      $0.set(width, 98304)
      $0.set(paths, items: [path] + ["Quist", "Orla"].map { DataSet([identifier: $0]) })
    }
    let names = set.items(paths).compactMap { $0.string(identifier) }
    #expect(set.integer(width) == 98304 && Set(names).count == 3 && names[0] == "1")
    #expect(!names.contains("Quist"))
    let profile = try #require(set.items(paths)[0].bytes(colours))
    #expect(profile.prefix(4).unsigned(bigEndian: true) == profile.count)
    #expect(profile.suffix(12).elementsEqual("curv12345678".utf8))
    #expect(["MILL", "DATE"].allSatisfy { profile.firstOffset(of: Array($0.utf8)) == nil })
  }

  @Test func anObjectThatWouldLoseItsMeaningStaysWithACause() {
    #expect(throws: StaysAtSite.needs(.slideLabel)) {
      try sharedForm {
        $0.set(.modality, "SM")
        $0.set(.imageType, "ORIGINAL\\PRIMARY\\LABEL")
      }
    }
    #expect(throws: StaysAtSite.needs(.orderOfFrames)) {
      try sharedForm {
        $0.set(.numberOfFrames, 2)
        $0.set(DicomTag(0x0028, 0x0009, .at), bytes: [0x09, 0, 0x01, 0x10])
      }
    }
  }

  // MARK: Private attributes

  private static func bytes(_ numbers: [Double]) -> [UInt8] {
    numbers.flatMap { number in
      (0..<8).map { UInt8(truncatingIfNeeded: number.bitPattern >> (8 * $0)) }
    }
  }

  @Test(arguments: [TransferSyntax.implicitLittleEndian, TransferSyntax.explicitLittleEndian])
  func diffusionValuesStayAndOtherPrivateValuesGo(syntax: String) throws {
    let direction = DicomTag(0x0019, 0x110E, .fd)
    let kept: [DicomTag: String] = [
      DicomTag(0x0019, 0x0011, .lo): "SIEMENS MR HEADER", DicomTag(0x0019, 0x110C, .is): "800",
      DicomTag(0x0043, 0x0010, .lo): "GEMS_PARM_01",
      DicomTag(0x0043, 0x1039, .is): "1000001500\\8\\0\\0",
    ]
    let lost: [DicomTag: String] = [
      DicomTag(0x0019, 0x0010, .lo): "OTHER", DicomTag(0x0019, 0x100C, .is): "800",
      DicomTag(0x0019, 0x1170, .lo): "Ward Seaside", DicomTag(0x0019, 0x110D, .cs): "QUIST",
      DicomTag(0x0019, 0x1128, .fd): "Quistgar", DicomTag(0x0019, 0x1118, .is): "20191123",
    ]
    let set = try sharedForm(syntax) {
      for (tag, text) in kept.merging(lost, uniquingKeysWith: max) { $0.set(tag, text) }
      $0.set(direction, bytes: Self.bytes([0.6, -0.8, 0]))
    }
    #expect(kept.allSatisfy { set.string($0) == $1 } && lost.keys.allSatisfy { set[$0] == nil })
    #expect(set.bytes(direction) == Self.bytes([0.6, -0.8, 0])[...])
    #expect(set.items(DicomTag(0x0012, 0x0064, .sq)).last?.string(.codeValue) == "113111")
  }

  @Test func largeFlagsBesideABValueDoNotCostIt() throws {
    let tag = DicomTag(0x0043, 0x1039, .is)
    let set = try sharedForm {
      $0.set(DicomTag(0x0043, 0x0010, .lo), "GEMS_PARM_01")
      $0.set(tag, "1000\\1073741832\\0\\0")
    }
    #expect(set.string(tag) == "1000\\0\\0\\0")
  }

  private static func siemensHeader(_ entries: [(String, String)]) -> [UInt8] {
    var bytes = Array("SV10".utf8) + [4, 3, 2, 1]
    func add(_ numbers: Int...) {
      for one in numbers { bytes.append(one, width: 4, bigEndian: false) }
    }
    add(entries.count, 77)
    for (name, value) in entries {
      bytes += (name + "\0" + String(repeating: "QUIST", count: 13)).utf8.prefix(64)
      add(1, 0x5349, 6, 1, 77, 16, 16, 77, 16)
      bytes += (value + "\0QUISTQUISTQUIST").utf8.prefix(16)
    }
    return bytes
  }

  @Test func aSiemensHeaderKeepsOnlyItsListedNumbers() throws {
    let tag = DicomTag(0x0029, 0x1010, .ob)
    let header = Self.siemensHeader([
      ("B_value", "1400"), ("ImageComment", "1234"), ("RealDwellTime", "QUIST"),
      ("TimeAfterStart", "240301"), ("AcquisitionMatrixText", "64p*64"),
    ])
    func cleaned(_ header: [UInt8]) throws -> [Substring] {
      let set = try sharedForm {
        $0.set(DicomTag(0x0029, 0x0010, .lo), "SIEMENS CSA HEADER")
        $0.set(tag, bytes: header)
      }
      return (set.bytes(tag) ?? []).split { $0 < 0x20 }.filter { $0.count > 3 }
        .map { String(decoding: $0, as: UTF8.self)[...] }
    }
    #expect(try cleaned(header) == ["SV10", "B_value", "1400", "AcquisitionMatrixText", "64p*64"])
    for count in stride(from: 0, to: header.count, by: 7) {
      #expect(try !cleaned(Array(header[..<count])).joined().contains("QUIST"))
    }
  }

  @Test(arguments: [(16, "YBR_FULL_422"), (24, "YBR_FULL")])
  func theLengthOfThePixelsSaysWhetherColoursAreSubsampled(count: Int, model: String) async throws {
    let pixels = (0..<count).map { UInt8($0) }
    func colour(_ set: inout DataSet) {
      set.set(.samplesPerPixel, 3)
      set.set(.bitsAllocated, 8)
      set.set(.numberOfFrames, 2)
      set.set(.photometricInterpretation, "YBR_FULL_422")
      set.set(.pixelData, bytes: pixels)
      set[DicomTag(0xFFFC, 0xFFFC, .ob)] = nil
    }
    let form = try sharedForm(TransferSyntax.explicitLittleEndian, colour)
    #expect(form.string(.photometricInterpretation) == model)
    #expect(form.bytes(.pixelData) == pixels[...])
    let file = slice(change: colour)
    #expect(try DicomObject(prefix: file).dataSet.lacksStatedSubsampling() == (count == 24))
    let read: FrameLocator.Read = { Array(file[$0]) }
    var locator = try await FrameLocator(fileBytes: file.count, read: read)
    let second = try await locator?.file(ofFrame: 1, read: read)
    #expect(try DicomObject(second ?? []).dataSet.bytes(.pixelData) == pixels[(count / 2)...])
    #expect(throws: DicomError.truncated) { try DicomObject(Array(file.dropLast(4))) }
  }

  @Test func whatAnEnhancedObjectRequiresIsNeverEmpty() throws {
    let coverage = DicomTag(0x0018, 0x9094, .cs)
    let definition = DicomTag(0x0018, 0x9179, .cs)
    let contentTime = DicomTag(0x0008, 0x0033, .tm)
    let form = try sharedForm {
      $0.set(coverage, "QUIST")
      $0.set(.imageType, "ORIGINAL\\PRIMARY\\QUIST\\NONE")
      $0.set(contentTime, "101500")
      $0.set(.sharedGroups, items: [DataSet([definition: "SMR_BORELOCAL"])])
    }
    #expect(form.string(coverage) == "REMOVED" && form.string(contentTime) == "000000")
    #expect(form.string(.imageType) == "ORIGINAL\\PRIMARY\\REMOVED\\NONE")
    #expect(form.items(.sharedGroups).first?.string(definition) == "SMR_BORELOCAL")
  }
}
