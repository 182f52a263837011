import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct PatientTests {
  /// The names of PS3.5, annexes H to K, and of other scripts.
  @Test(arguments: [
    ("ISO_IR 144", "b0b12d31", "АБ-1"), ("ISO_IR 126", "c4e9efed", "Διον"),
    ("ISO_IR 100", "4af67267", "Jörg"), ("ISO_IR 192", "4ac3b67267", "Jörg"),
    ("", "4af67267", "Jörg"), ("ISO IR 101", "a3f364bc", "Łódź"),
    ("\\ISO 2022 IR 87", "1b24423b3345441b28425e1b244242404f3a1b2842", "山田^太郎"),
    ("ISO 2022 IR 13\\ISO 2022 IR 87", "d4cfc0de3d1b24423b3345441b284a", "ﾔﾏﾀﾞ=山田"),
    ("\\ISO 2022 IR 149", "1b242943c8ab5e1b242943b1e6b5bf", "홍^길동"),
    ("\\ISO 2022 IR 58", "1b242941d5c55e", "张^"), ("GB18030", "cdf55e815c", "王^乗"),
    ("ISO 2022 IR 100\\ISO 2022 IR 144", "1b2d4cb05ef6", "А^ö"),
  ]) func eachCharacterSetIsDecoded(terms: String, hex: String, text: String) throws {
    let file = slice {
      $0.set(.characterSet, terms)
      $0.set(.patientName, bytes: [UInt8](hex: hex) ?? [])
    }
    #expect(try DicomObject(file).summary.patientName == text)
  }

  @Test func aPlaceholderIsNoID() {
    for id in ["ANONYMOUS", " unknown", "N/A", "000", "---", "xxxx", "999999", ""] {
      #expect(Patient(id: id, study: "1") != Patient(id: id, study: "2"), "\(id)")
    }
    for id in ["1", "АБ", "ANON-7", "099"] {
      #expect(Patient(id: id, study: "1") == Patient(id: " \(id) ", study: "2"), "\(id)")
    }
    #expect(Patient(id: "7", birthDate: "19500101") != Patient(id: "7", birthDate: "19600101"))
    #expect(Patient(id: "7", birthDate: "19000101") == Patient(id: "7"))
  }

  @Test(arguments: [
    (DicomTag(0x0018, 0x1152, .is), "19600302"), (DicomTag(0x0018, 0x1152, .is), "2022\\2\\22"),
    (DicomTag(0x0018, 0x0050, .ds), "54321.0"), (DicomTag(0x0008, 0x1150, .ui), "1.2.54321"),
    (DicomTag(0x0028, 0x1201, .ow), "..Jörg ."), (.pixelData, "MILLER1."),
    (DicomTag(0x0018, 0x0080, .ds), "220222"),
    (DicomTag(0x0008, 0x1150, .ui), "1.2.20220222093000"),
  ]) func aValueOfThePatientInAKeptPartKeepsTheObject(tag: DicomTag, text: String) {
    let file = slice {
      $0.set(.accession, "54321")
      $0.set(.studyDate, "20220222")
      $0.set(tag, text)
    }
    let refusal = #expect(throws: StaysAtSite.self) { try pseudonymiser.pseudonymise(file) }
    #expect(refusal == .namesPatient(attribute: tag))
    #expect(refusal?.description.contains("the attribute \(tag)") == true)
  }

  @Test(arguments: [
    ("Dose Report", "ORIGINAL", true), ("ScreenSave", "ORIGINAL", true),
    ("Results", "DERIVED", true),
    ("Low Dose", "DERIVED", false), ("Lung screen protocol", "ORIGINAL", false),
    ("Screening", "DERIVED", false),
  ]) func aDescriptionRevealsAScreen(description: String, type: String, showsText: Bool) throws {
    let file = slice {
      $0.set(.seriesDescription, description)
      $0.set(.imageType, type)
    }
    #expect(try DicomObject(file).mayShowText == showsText)
  }
}

@Suite(.computes) struct DamageTests {
  private func damage(_ file: [UInt8]) async throws -> [Bool] {
    let whole = (try? DicomObject(file)).map { $0.damage != nil } ?? true
    let inParts = try await DicomObject.damage(fileBytes: file.count) { Array(file[$0]) }
    return [whole, inParts != nil]
  }

  @Test(arguments: TransferSyntax.plain) func eachCutOfAnImageIsNoticed(syntax: String)
    async throws
  {
    let file = slice(syntax) {
      $0[DicomTag(0xFFFC, 0xFFFC, .ob)] = nil
      $0.set(.pixelData, bytes: Array(1...8))
    }
    #expect(try await damage(file) == [false, false])
    for count in 132..<file.count {
      #expect(try await damage(Array(file[..<count])) == [true, true], "\(count)")
    }
    #expect(try await damage(slice(syntax) { $0.set(.numberOfFrames, 2) }) == [true, true])
  }

  @Test(arguments: [
    (DicomUID.storage + "66", false), ("1.3.46.670589.11.0.0.12.2", false),
    (DicomUID.storage + "66.4", true), (DicomUID.storage + "481.2", true),
  ])
  func theClassSaysWhetherPixelsAreDue(classUID: String, areDue: Bool) async throws {
    let file = slice {
      $0.set(.classUID, classUID)
      $0[.pixelData] = nil
    }
    #expect(try await damage(file) == [areDue, areDue])
  }

  @Test func aCopyMayHaveMoreButNotLess() throws {
    let original = try DicomObject(slice(TransferSyntax.explicitBigEndian)).dataSet
    var copy = try DicomObject(
      original.littleEndian().file(transferSyntax: TransferSyntax.implicitLittleEndian)
    ).dataSet
    copy.set(.issuer, "added")
    #expect(original.difference(in: copy) == nil && copy.integer(.rows) == 2)
    copy[.sex] = nil
    #expect(original.difference(in: copy) == .missing(.sex))
    copy.set(.pixelData, bytes: [0, 0])
    #expect(original.difference(in: copy) == .changed(.pixelData))
  }
}
