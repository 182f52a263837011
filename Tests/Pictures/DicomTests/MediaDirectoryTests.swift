import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct MediaDirectoryTests {
  private func object(_ number: Int, study: Int = 1, _ more: KeyValuePairs<DicomTag, String> = [:])
    throws -> DicomObject
  {
    var set = DataSet([
      .classUID: DicomUID.storage + "2", .instanceUID: "1.3.\(number)", .studyUID: "1.1.\(study)",
      .seriesUID: "1.2.\(study)", .patientID: "A",
    ])
    for (tag, text) in more { set.set(tag, text) }
    return try DicomObject(set.file())
  }

  /// Follows the offsets, as a reader does, and returns each record with its depth.
  private func walk(_ directory: MediaDirectory) throws -> [(depth: Int, record: DataSet)] {
    let file = directory.file()
    func records(from offset: Int?, depth: Int) throws -> [(depth: Int, record: DataSet)] {
      guard let offset, offset > 0 else { return [] }
      try #require(file[offset...].starts(with: [0xFE, 0xFF, 0x00, 0xE0]))
      let size = file[offset + 4..<offset + 8].unsigned(bigEndian: false)
      let record = try DataSet(
        file[offset + 8..<offset + 8 + size], transferSyntax: TransferSyntax.explicitLittleEndian)
      return try [(depth, record)]
        + records(from: record.integer(DicomTag(4, 0x1420, .ul)), depth: depth + 1)
        + records(from: record.integer(DicomTag(4, 0x1400, .ul)), depth: depth)
    }
    let root = try DicomObject(file).dataSet
    let found = try records(from: root.integer(DicomTag(4, 0x1200, .ul)), depth: 0)
    #expect(found.map(\.record) == root.items(DicomTag(4, 0x1220, .sq)))
    return found
  }

  @Test func theOffsetsLeadToEachRecordOnce() throws {
    var directory = MediaDirectory()
    let objects = [
      try object(1), try object(2, study: 2), try object(3, study: 3, [.patientID: ""]),
      // A study has one record, whichever patient its other files state.
      try object(4, [.patientID: "B", .classUID: DicomUID.storage + "88.11"]),
    ]
    let paths = objects.map { directory.add($0, ofPatient: "p") }
    #expect(paths[3] == "DICOM/PA000001/ST000001/SE000001/IM000002")
    let records = try walk(directory)
    #expect(records.map(\.depth) == [0, 1, 2, 3, 3, 1, 2, 3, 0, 1, 2, 3])
    #expect(records[4].record.string(DicomTag(4, 0x1430, .cs)) == "SR DOCUMENT")
    #expect(
      records[4].record.string(DicomTag(4, 0x1500, .cs)) == paths[3]?.replacing("/", with: "\\"))
    #expect(records[8].record.string(.patientID) == "NO-ID-2")
  }

  @Test func aRecordHasItsRequiredKeysInTheCharacterSetOfItsFile() throws {
    var set = try object(1, [.characterSet: "ISO_IR 100"]).dataSet
    set.set(.patientName, bytes: [0x4D, 0xFC])
    var directory = MediaDirectory()
    _ = directory.add(try DicomObject(set.file()), ofPatient: "")
    let records = try walk(directory).map(\.record)
    #expect(records[0].string(.patientName) == "Mü")
    #expect([.studyDate, .studyTime, .studyID].allSatisfy { records[1].string($0) != nil })
    #expect(records[1].bytes(.accession) == [])
    #expect(records[2].string(.modality) == "OT" && records[3].integer(.instanceNumber) == 1)
    #expect(directory.add(try object(2, [.seriesUID: ""]), ofPatient: "") == nil)
  }

  @Test func aStudyHasItsOwnValuesWhateverItsFirstFileStates() throws {
    var directory = MediaDirectory()
    let values: [DicomTag: String] = [.studyDate: "20240301", .studyDescription: "Fuß"]
    _ = directory.add(try object(1), ofPatient: "", studyValues: values)
    let study = try walk(directory)[1].record
    #expect(values.allSatisfy { study.string($0.key) == $0.value })
    #expect(study.string(.studyUID) == "1.1.1")
  }

  @Test func onlyAFileWithoutAFittingHeaderGetsANewOne() throws {
    let set = try object(1).dataSet
    let bare = set.encoded(transferSyntax: TransferSyntax.explicitLittleEndian)
    let wrong =
      DicomObject.header(
        classUID: "1", instanceUID: "2", transferSyntax: TransferSyntax.explicitLittleEndian) + bare
    for file in [bare, wrong] {
      let parsed = try DicomObject(file)
      let header = try #require(parsed.headerForMedia(replacingThatOf: file))
      #expect(header + file[parsed.dataSetOffset...] == set.file())
    }
    #expect(try DicomObject(set.file()).headerForMedia(replacingThatOf: set.file()) == nil)
  }
}
