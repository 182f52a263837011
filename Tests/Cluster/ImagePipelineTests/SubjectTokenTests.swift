import Base
import Enrollment
import ImageTestSupport
import Keys
import Messages
import TestScheduling
import Testing

@testable import ImagePipeline

/// Which pictures belong to the same patient or study.
@Suite(.calls) struct SubjectTokenTests {
  private static let keys = KeyRing(keys: [
    KeyID(.identity(of: "mo-1"), 1): SecretBytes(Array(0..<32)),
    KeyID(.identity(of: "mo-2"), 1): TestImages.key(2),
  ])

  private static func subject(
    _ patient: String = "", born: String = "", study: String = ""
  ) -> FileIdentity {
    FileIdentity(
      tags: FileMetadata(
        dicom: DicomAttributes(patientID: patient, studyUid: study, birthDate: born)))
  }

  /// Tokens for a new image each time.
  private static func tokens(
    _ subject: FileIdentity = subject(), labels: [String: String] = [:], owner: String = "mo-1",
    image: UInt8
  ) throws -> SubjectTokens {
    var identity = subject
    identity.tags?.labels = labels.map { Label(key: $0, value: $1) }
    return SubjectTokens(
      of: try #require(identity.tags),
      fileID: try #require(FileID([UInt8](repeating: image, count: 16))),
      naming: try SiteNaming(owner: owner, keys: keys))
  }

  /// The reference was computed with Python's hmac and hashlib.
  @Test func tokensMatchTheSpecification() throws {
    let tokens = try Self.tokens(Self.subject("4711", born: "19500102", study: "1.2.3"), image: 1)
    #expect(tokens.patient.hex == "29e9b1c2e85302ce")
    #expect(tokens.study.hex == "fb2a5f0a8f32d153")
    #expect(tokens.withholding.hex == "ba087e3a000c931dc99eb4d80f4d3d27")
  }

  @Test func withholdingIgnoresTheBirthDateAndTheSourceOfTheID() throws {
    let token = try Self.tokens(Self.subject("7", born: "19500102"), image: 1).withholding
    #expect(try Self.tokens(Self.subject("7"), image: 2).withholding == token)
    #expect(try Self.tokens(labels: ["patient": "7"], image: 3).withholding == token)
    #expect(try Self.tokens(Self.subject("8"), image: 4).withholding != token)
    #expect(try Self.tokens(Self.subject(study: "7"), image: 5).withholding == [])
  }

  @Test func aPatientIsAnIDAndABirthDateAtOneOwner() throws {
    let here = try Self.tokens(Self.subject("7", born: "19500102", study: "1"), image: 1)
    let there = try Self.tokens(
      Self.subject("7", born: "19500102", study: "2"), labels: ["patient": "x"], image: 2)
    let foreign = try Self.tokens(
      Self.subject("7", born: "19500102", study: "1"), owner: "mo-2", image: 1)
    #expect(foreign.patient != here.patient && foreign.study != here.study)
    #expect(here.patient == there.patient && here.study != there.study)
    #expect(try Self.tokens(Self.subject("7", born: "19600102"), image: 3).patient != here.patient)
    let anonymous = try Self.tokens(Self.subject("ANONYMOUS", study: "1"), image: 4)
    // A placeholder is no id, so the study stands for the patient.
    #expect(anonymous.patient == here.study)
    #expect(anonymous.withholding == [])
  }

  @Test func labelsReplaceMissingAttributes() throws {
    let patient = try Self.tokens(labels: ["patient": "7"], image: 1)
    let again = try Self.tokens(Self.subject(study: "1"), labels: ["patient": "7"], image: 2)
    #expect(patient.patient == again.patient && patient.study != again.study)
    #expect(
      try Self.tokens(labels: ["patient": "7"], owner: "mo-2", image: 3).patient != patient.patient)
    #expect(try Self.tokens(Self.subject("7"), image: 4).patient == patient.patient)
    let study = try Self.tokens(labels: ["study": "s"], image: 5)
    #expect(study.patient == study.study)
    #expect(try Self.tokens(labels: ["study": "s"], image: 6) == study)
    #expect(try Self.tokens(labels: ["study": "s"], owner: "mo-2", image: 7) != study)
  }

  @Test func picturesWithoutAttributesHaveTheirOwnTokens() throws {
    let first = try Self.tokens(image: 1)
    #expect(try Self.tokens(image: 1) == first)
    #expect(try Self.tokens(image: 2).patient != first.patient)
    #expect(try Self.tokens(labels: ["study": "", "patient": ""], image: 1) == first)
  }
}
