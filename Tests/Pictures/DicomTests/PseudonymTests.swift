import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct DicomPseudonymTests {
  private func checked(_ file: [UInt8]) throws -> DicomObject {
    let result = try pseudonymiser.pseudonymise(file)
    #expect(Remainder.apply(result.remainder, to: result.file) == file)
    for given in [file, file + [0], Array(file.dropLast())] {
      let rebuilds = Remainder.rebuilds(given, with: result.remainder, from: result.file)
      #expect(rebuilds == (given == file))
    }
    for secret in ["MILLER", "1.2.777", "20240301", "19600302"] {
      #expect(result.file.firstRange(of: Array(secret.utf8)) == nil)
    }
    return try DicomObject(result.file)
  }

  @Test(arguments: syntaxes) func theIdentityGoesAndThePictureStays(syntax: String) throws {
    let object = try checked(slice(syntax) + name)
    let set = object.dataSet
    let summary = object.summary
    #expect(set.bytes(.pixelData) == ArraySlice(1...8) && set.integer(.rows) == 2)
    #expect([summary.age, summary.sex, summary.seriesDescription] == ["063Y", "M", ""])
    #expect(set.items(sourceImages).first?.string(.referencedInstanceUID) == summary.instanceUID)
  }

  /// Python has computed these from docs/formats/pseudonym.md.
  @Test func pseudonymsFollowTheFormat() throws {
    let summary = try checked(slice()).summary
    #expect(summary.patientID == "5D0C6D9341744A993F148192")
    #expect(summary.studyUID == "2.25.300457126524518222781930979968163526867")
    #expect(summary.studyDate == "20240113")
    #expect(try checked(slice { $0.set(.issuer, "B") }).summary.patientID == summary.patientID)
  }

  @Test func highAgesNamesAndPlaceholderDatesRevealNothing() throws {
    let seriesDate = DicomTag(0x0008, 0x0021, .da)
    let object = try checked(
      slice {
        $0.set(.age, "104Y")
        $0.set(.patientName, "Chest^Ann")
        $0.set(.seriesDescription, "ax chest")
        $0.set(seriesDate, "20000101")
      })
    #expect(object.summary.age == "090Y" && object.summary.seriesDescription == "")
    #expect(object.dataSet.string(seriesDate) == object.summary.studyDate)
    #expect(try checked(slice { $0.set(.studyDate, "19000101") }).summary.studyDate == "")
  }

  @Test(arguments: [50, 90, 91]) func commentsGoWhereverAFragmentEnds(codec: Int) throws {
    let frame = try #require(frames(name)[codec])
    let blank = try #require(frames(name.map { _ in 0 })[codec])
    for cut in 6..<frame.count - name.count {
      let file = compressed(codec, [frame[..<cut], frame[cut...], frame[...]], count: 2)
      let object = try checked(file)
      let expected = DataSet.Value.fragments([[], blank[..<cut], blank[cut...], blank[...]])
      #expect(object.dataSet[.pixelData] == expected)
    }
  }

  @Test func aFileWithMoreFramesThanItStatesStays() throws {
    for (codec, frame) in frames(name) {
      for count in [1, 2] {
        let file = compressed(codec, Array(repeating: frame[...], count: count + 1), count: count)
        #expect(throws: StaysAtSite.unstatedFrames) { try pseudonymiser.pseudonymise(file) }
      }
    }
    let frame: [UInt8] = [1, 0, 0, 0, 64] + [UInt8](repeating: 0, count: 61)
    func runLengths(_ fragments: [ArraySlice<UInt8>]) -> [UInt8] {
      slice(TransferSyntax.runLength) { $0[.pixelData] = .fragments([[]] + fragments) }
    }
    _ = try pseudonymiser.pseudonymise(runLengths([frame[..<64], frame[64...]]))
    #expect(throws: StaysAtSite.unstatedFrames) {
      try pseudonymiser.pseudonymise(runLengths([frame[...], frame[...]]))
    }
  }

  @Test func someObjectsStayAtTheSiteAndRulesReleaseOnlyPictures() throws {
    let ofClass = { (number: String) in slice { $0.set(.classUID, DicomUID.storage + number) } }
    let cases: [(StaysAtSite, [UInt8])] = [
      (.unparsable(.notDicom), name), (.noPicture, slice { $0[.pixelData] = nil }),
      (.report, ofClass("88.11")), (.document, ofClass("104.1")), (.derived, ofClass("66.4")),
      (.derived, ofClass("481.2")), (.derived, ofClass("30")),
      (.derived, slice { $0.set(.modality, "SEG") }),
      (.unknownEncoding, compressed(102, [name[...]])), (.burnedIn(.ultrasound), ofClass("6.1")),
      (.burnedIn(.secondaryCapture), ofClass("7")),
      (.burnedIn(.secondaryCapture), slice { $0.set(DicomTag(0x0008, 0x0064, .cs), "DF") }),
      (.burnedIn(.secondaryCapture), slice { $0.set(.imageType, "DERIVED\\SCREEN SAVE") }),
      (.burnedIn(.annotation), slice { $0.set(.burnedInAnnotation, "YES") }),
      (.burnedIn(.annotation), slice { $0.set(DicomTag(0x6002, 0x0100, .us), 16) }),
    ]
    for (reason, file) in cases {
      #expect(throws: reason) { try pseudonymiser.pseudonymise(file) }
      for risk in BurnedInRisk.allCases {
        let result = try? Pseudonymiser(secret: [1], allowing: [risk]).pseudonymise(file)
        #expect((result != nil) == (reason == .burnedIn(risk)))
      }
    }
  }

  @Test func aHeadStaysAHeadWithoutItsDescription() throws {
    #expect(try checked(slice { $0.set(.studyDescription, "Head and chest") }).summary.isHead)
    #expect(try !checked(slice { $0.set(.bodyPart, "CHEST") }).summary.isHead)
  }

  @Test func aWrongRemainderDoesNotGiveTheOriginal() throws {
    let original = slice()
    let result = try pseudonymiser.pseudonymise(original)
    let steps = Deflate.expand(result.remainder[1...], limit: 1 << 16).bytes
    for index in 0..<25 {
      for byte: UInt8 in [0x7F, 0xFF] {
        var wrong = steps
        wrong[index] ^= byte
        let remainder = Array(result.remainder[..<1]) + Deflate.compress(wrong)
        #expect(Remainder.apply(remainder, to: result.file) != original)
        #expect(!Remainder.rebuilds(original, with: remainder, from: result.file))
      }
    }
  }
}
