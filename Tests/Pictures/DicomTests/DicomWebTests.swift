import Base
import DicomWeb
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct DicomWebFormatTests {
  private func parts(of body: String, pieceBytes: Int) throws -> [String] {
    var reader = try #require(MultipartReader(boundary: "b"))
    var parts = [String]()
    var rest = Array(body.utf8)[...]
    while !rest.isEmpty {
      reader.add(Array(rest.prefix(pieceBytes)))
      rest = rest.dropFirst(pieceBytes)
      while let event = try reader.next() {
        switch event {
        case .start(let type): parts.append("\(type?.name ?? ""):")
        case .bytes(let bytes): parts[parts.count - 1] += String(decoding: bytes, as: UTF8.self)
        case .end: parts[parts.count - 1] += "."
        }
      }
    }
    try reader.finish()
    return parts
  }

  @Test func aMultipartBodyMayArriveInAnyPiecesButNotInPart() throws {
    let body = "hi\r\n--b \r\nContent-Type: A/B; x=1\r\n\r\none\r\n-b\r\n--b\r\n\r\n\r\n\r\n--b--"
    for size in 1...body.utf8.count {
      #expect(try parts(of: body, pieceBytes: size) == ["a/b:one\r\n-b.", ":\r\n."])
      #expect(throws: MultipartReader.Defect.self) {
        try parts(of: String(decoding: body.utf8.dropLast(size), as: UTF8.self), pieceBytes: 7)
      }
    }
  }

  @Test func anImplicitObjectGetsItsTypesInJSON() throws {
    var set = DataSet([
      .classUID: "1.2", .patientName: "Yamada^Tarou=山田",
      DicomTag(0x0028, 0x0030, .ds): "0.5\\\\+2",
      DicomTag(0x0029, 0x1001, .lo): "ab", .accession: "",
    ])
    set.set(.pixelRepresentation, 1)
    set.set(DicomTag(0x0028, 0x0120, .ss), bytes: [0x30, 0xF8])
    set.set(.pixelData, bytes: [1, 2])
    let head = try DicomObject(
      prefix: set.file(transferSyntax: TransferSyntax.implicitLittleEndian))
    #expect(
      DicomJSON(bulkURL: "u").object(head.dataSet.explicit).line
        == #"{"00080016":{"vr":"UI","Value":["1.2"]},"00080050":{"vr":"SH"},"#
        + #""00100010":{"vr":"PN","Value":[{"Alphabetic":"Yamada^Tarou","Ideographic":"山田"}]},"#
        + #""00280030":{"vr":"DS","Value":[0.5,null,2]},"00280103":{"vr":"US","Value":[1]},"#
        + #""00280120":{"vr":"SS","Value":[-2000]},"00291001":{"vr":"UN","InlineBinary":"YWI="},"#
        + #""7FE00010":{"vr":"OW","BulkDataURI":"u/7FE00010"}}"#)
  }

  @Test(arguments: [
    ("PatientName", "m*r^j?rg", true), ("PatientName", "MILLER", false),
    ("00100020", "miller1", false),
    ("StudyDate", "20240301-", true), ("StudyDate", "-20240229", false),
    ("StudyInstanceUID", "1.2,1.2.777.1", true), ("Rows", "2", true), ("StudyID", "*", true),
  ]) func keysMatchAsInCFind(name: String, value: String, matches: Bool) throws {
    let tag = try #require(DataDictionary.tag(named: name))
    #expect(try [MatchingKey([tag], [value])].match(DicomObject(slice()).dataSet) == matches)
  }

  @Test(arguments: [
    ("StudyTime", "2500"), ("StudyDate", "2026*"), ("StudyDate", "20260302-20260301"),
    ("SeriesNumber", "1*"),
    ("StudyInstanceUID", "1.2*"), ("PatientID", "a\\b"), ("PixelData", "a"),
    ("AcquisitionDateTime", "2026+0100"),
  ]) func keysThatCannotBeMatchedAreRefused(name: String, value: String) throws {
    let tag = try #require(DataDictionary.tag(named: name))
    #expect(throws: InvalidKey.self) { try [MatchingKey([tag], [value])].checked(joinsTimes: true) }
  }

  @Test func aKeywordDoesNotEndAtAZeroByte() {
    for _ in 0..<2 { #expect(DataDictionary.tag(named: "PatientName") == .patientName) }
    #expect(DataDictionary.tag(named: "PatientName\0x") == nil)
  }

  @Test(arguments: [false, true]) func aNightLiesOnlyInAJoinedInterval(joins: Bool) throws {
    let keys = try [
      MatchingKey([.studyDate], ["20260301-20260302"]), MatchingKey([.studyTime], ["08-17"]),
    ].checked(joinsTimes: joins)
    let found = ["0600", "080000.0", "2200"].map {
      keys.match(DataSet([.studyDate: "20260301", .studyTime: $0]))
    }
    #expect(found == [false, true, joins])
  }

  @Test func theKeysOfASequenceMustMatchOneItem() throws {
    var set = DataSet()
    set.set(
      .referencedInstances, items: ["a", "b"].map { DataSet([.codeValue: $0, .codingScheme: $0]) })
    for (scheme, matches) in ["a": true, "b": false, "A": false] {
      let keys = try [
        MatchingKey([.referencedInstances, .codeValue], ["a"]),
        MatchingKey([.referencedInstances, .codingScheme], [scheme]),
      ]
      #expect(keys.match(set) == matches)
    }
  }

  @Test func framesOfSingleBitsBeginWithAByte() throws {
    let file = slice {
      let numbers: [DicomTag: Int] = [.rows: 1, .columns: 5, .bitsAllocated: 1, .numberOfFrames: 3]
      for (tag, number) in numbers { $0.set(tag, number) }
      $0.set(.pixelData, bytes: [0b0111_0001, 0b0111_1110])
    }
    let frames = try #require(Frames(DicomObject(file)))
    #expect((0...3).map(frames.stored) == [[0b10001], [0b10011], [0b11111], nil])
  }
}
