import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct DicomReaderTests {
  @Test func theFuzzerStartsFromValidInputs() {
    for (index, seed) in DicomFuzz.seeds.enumerated() {
      #expect(DicomFuzz.accepts(seed), "\(index)")
    }
  }

  @Test(arguments: syntaxes) func eachEncodingGivesTheSameAttributes(syntax: String) throws {
    let file = slice(syntax)
    var forms = [file, Array(file[128...]), Array(file[132...])]
    if syntax != TransferSyntax.deflated {
      forms.append(Array(file[try DicomObject(file).dataSetOffset...]))
    }
    for form in forms {
      let object = try DicomObject(form)
      #expect(object.transferSyntax == syntax)
      #expect(object.summary.patientName == "MILLER^Jörg" && object.summary.age == "063Y")
      #expect(object.dataSet.integer(.rows) == 2)
      #expect(object.dataSet.items(sourceImages).first?.string(.patientID) == "MILLER")
    }
  }

  @Test(arguments: syntaxes) func aPrefixGivesTheLeadingAttributes(syntax: String) throws {
    let prefix = Array(slice(syntax).dropLast(25))
    #expect(try DicomObject(prefix: prefix).dataSet.string(.instanceUID) == "1.2.777.3")
    #expect(throws: DicomError.truncated) { try DicomObject(prefix) }
  }

  @Test func aCommandStartsWithItsLength() {
    var command = DataSet()
    command.set(DicomTag(0, 0x0100, .us), 0x30)
    #expect(command.encodedCommand().hex == "00000000040000000a00000000000001020000003000")
  }

  @Test func depthAndInflatedSizeAreBounded() throws {
    let level = try #require([UInt8](hex: "08001221fffffffffeff00e0ffffffff"))
    let deep = Array(repeatElement(level, count: 1000).joined())
    #expect(throws: DicomError.tooLarge) { try DicomObject(deep) }
    let expanded = Deflate.expand(Deflate.compress(deep)[...], limit: 100)
    #expect(expanded.bytes.count == 100 && expanded.failure == .tooLarge)
  }

  @Test func onlyNumbersWithDotsAreUIDs() {
    for uid in [DicomUID.random(), DicomUID.implementation] { #expect(DicomUID.isValid(uid)) }
    for uid in ["", "..", "1.", "1/2", String(repeating: "1", count: 65)] {
      #expect(!DicomUID.isValid(uid))
    }
  }

  @Test func anAnswerKeepsThePatientAndIsRecognizedWithoutItsHeader() throws {
    let file = slice {
      $0.set(.characterSet, "ISO_IR 100")
      $0.set(.patientName, bytes: [0x4A, 0xF6])
    }
    let answer = DataSet.answer(
      to: try DicomObject(file).dataSet, pixels: [1, 2, 3], width: 1, height: 1, seriesUID: "1.5",
      instanceUID: "1.6", milliseconds: 0)
    let back = try DicomObject(answer.encoded(transferSyntax: syntaxes[0]))
    #expect(back.dataSet.isAnswer)
    #expect(back.summary.patientName == "Jö" && back.summary.studyUID == "1.2.777.1")
    #expect(try !DicomObject(pseudonymiser.pseudonymise(file).file).dataSet.isAnswer)
  }

  @Test func tomographyIsAHeadUnlessItNamesAnotherPart() throws {
    for (text, isHead) in ["chest": false, "neck/chest": true, "t1_brain": true, "": true] {
      #expect(try DicomObject(slice { $0.set(.seriesDescription, text) }).summary.isHead == isHead)
    }
  }

  @Test func mutatedFilesAreRefusedOrRestoredExactly() throws {
    var seeds = syntaxes.map { slice($0) } + [Array(hl7.utf8)]
    seeds += frames(name).sorted { $0.key < $1.key }.map { compressed($0.key, [$0.value[...]]) }
    seeds.append(Array("accession,text,date\nA,\"b\"\"c\",2024-01-02\n".utf8))
    var random = SplitMix64(seed: 1)
    var restored = 0
    for round in 0..<3000 {
      var file = seeds[round % seeds.count]
      for _ in 0...random.next() % 3 {
        let index = Int.random(in: file.indices, using: &random)
        switch random.next() % 8 {
        case 0: file = Array(file[...index])
        case 1: file.insert(contentsOf: file[index...].prefix(8), at: index)
        case 2: file[index] = 0
        case 3: file[index] = 0xFF
        default: file[index] = random.next()
        }
      }
      _ = try? DicomObject(prefix: file).report()
      _ = try? HL7Message.all(in: file)
      guard let result = try? pseudonymiser.pseudonymise(file) else { continue }
      try #require(Remainder.apply(result.remainder, to: result.file) == file)
      try #require(DicomObject(result.file).summary.hasPixels)
      restored += 1
    }
    #expect(restored > 300)
  }
}
