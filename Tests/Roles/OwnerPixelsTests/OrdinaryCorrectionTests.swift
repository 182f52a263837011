import Base
import Dicom
import Glibc
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import PictureReading
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerPixels

/// Ordinary corrections raise no doubt about a study, and lose nothing that is attached to it.
/// `SFMEDIR_CORRECTIONS=1000` makes more of them.
@Suite(.calls, .teardown) struct OrdinaryCorrectionTests {
  private enum Correction: CaseIterable {
    case familyName, givenName, description, accession, mergeByStaff, mergeByPACS
  }

  /// A study of two slices. The first is blocked; the second has a box and a mark.
  private struct Study {
    let number: Int
    var family = "Albers"
    var given = "Anna"
    var values: Person = [:]
    var files: [StoreReply] = []

    var attributes: Person { values.with([.patientName: "\(family)^\(given)"]) }
  }

  private let fixture: OwnerFixture
  private static let perStudy = 10
  private static let region = PictureRegion(x: 0, y: 0, width: 8, height: 4)
  private static let box = ReviewBox(region: region, frameWidth: 16, frameHeight: 16)

  init() throws {
    fixture = try OwnerFixture(checksPixels: true).reviewer
    let eye = PixelEye(detector: "eye") { next in
      var findings: [PixelFinding] = []
      while try await next() != nil { findings.append(PixelFinding()) }
      return findings
    }
    fixture.daemon.checker.eyes.withLock { $0 = eye }
  }

  @Test func noneRaisesADoubtOrLosesAnything() async throws {
    let count = getenv("SFMEDIR_CORRECTIONS").flatMap { Int(String(cString: $0)) } ?? 30
    var random = SplitMix64(seed: 116)
    for number in 1...max(1, count / Self.perStudy) {
      var study = try await makeStudy(number)
      for step in 1...Self.perStudy {
        let correction = try #require(Correction.allCases.randomElement(using: &random))
        try await apply(correction, to: &study, step: step)
        try await check(study, after: "\(correction), step \(step) of study \(number)")
      }
    }
  }

  private func send(_ study: inout Study) async throws {
    let first = 10 * study.number
    let attributes = study.attributes
    let files = [first, first + 1].map { number -> [UInt8] in
      // Equal pictures of different patients would share their blocks.
      var own = slice(number, attributes)
      var random = SplitMix64(seed: UInt64(number))
      own.set(.pixelData, bytes: (0..<256).map { _ in UInt8(truncatingIfNeeded: random.next()) })
      return own.file()
    }
    study.files = try await fixture.store(all: files)
    for file in study.files { try #require(file.failure == nil && file.dropped.isEmpty) }
    _ = try await fixture.daemon.checker.check([try SeriesID(received: study.files[0].seriesID)])
  }

  /// Stores a further study of the same person, and returns its patient.
  @discardableResult
  private func visit(of study: Study, step: Int, patientID: String? = nil) async throws -> [UInt8] {
    var person = study.attributes
    if let patientID { person[.patientID] = patientID }
    return try await fixture.study(1_000_000 + 100 * study.number + step, of: person).patientID
  }

  private func makeStudy(_ number: Int) async throws -> Study {
    var study = Study(number: number)
    study.values = [
      .patientID: "P-\(number)", .birthDate: "\(1920 + number % 80)01\(10 + number / 80 % 18)",
      .sex: "F", .studyUID: "1.7.\(number)", .seriesUID: "1.6.\(number)", .accession: "B\(number)",
    ]
    try await send(&study)
    if number % 2 == 0 { try await visit(of: study, step: 0) }
    let id = study.files[0].studyID
    try await fixture.label(.id(id), ["report": "A tear of the meniscus", "diagnosis": "S83.2"])
    let mark = LabelChange(
      target: SubjectTarget(name: .id(study.files[1].fileID)),
      labels: [Label(key: "finding", value: "tear", frameNumber: 1, box: Self.region)])
    _ = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [mark]))
    try await fixture.decide(.block, study.files[0].fileID)
    try await fixture.decide(ReviewChange(id: study.files[1].fileID, add: [Self.box]))
    try await fixture.hold(.id(number % 3 == 0 ? study.files[0].patientID : id))
    return study
  }

  private func apply(_ correction: Correction, to study: inout Study, step: Int) async throws {
    let otherID = "P-\(study.number)-\(step)"
    switch correction {
    case .familyName: study.family += "s"
    case .givenName: study.given += "h"
    case .description: study.values[.seriesDescription] = "Knee \(step)"
    case .accession: study.values[.accession] = "B\(study.number)-\(step)"
    case .mergeByPACS:
      try await visit(of: study, step: step, patientID: otherID)
      study.values[.patientID] = otherID
    case .mergeByStaff:
      let other = try await visit(of: study, step: step, patientID: otherID)
      let own = try await fixture.patient(study.files[0].studyID).patientID
      try await fixture.decide(.merge, [own], into: other)
      return
    }
    // A value that is corrected back must still make a new version.
    study.values[DicomTag(0x0020, 0x4000, .lt)] = "Version \(step)"
    try await send(&study)
  }

  private func check(_ study: Study, after step: String) async throws {
    let comment = Comment(rawValue: step)
    let id = study.files[0].studyID
    let files = try await fixture.listed(.id(id))
    try #require(Set(files.map(\.fileID)) == Set(study.files.map(\.fileID)), comment)
    for file in files {
      let labels = file.metadata?.labels ?? []
      let marks = file.fileID == study.files[1].fileID ? ["finding"] : []
      let expected = ["report", "diagnosis"] + marks
      try #require(Set(labels.map(\.key)).isSuperset(of: expected), comment)
    }
    let doubts = try await fixture.view(study.files[0].fileID).values(StudyDoubts.self)
    try #require(doubts.flatMap(\.open).isEmpty, comment)
    let covered = try await Draft(at: fixture.owner, .background()).holds(under: [id])
    try #require(covered[id] != nil, comment)
    // This question examines each object of the site that has replaced files.
    if study.number <= 3 {
      let holds = try await fixture.retention(.erasure(ErasureOrder(subjectIDs: [id]))).holds
      try #require(!holds.isEmpty, comment)
    }
    let review = try fixture.site.review
    let blocked = try await review.pictures(of: study.files[0].fileID).pictures
    let painted = try await review.pictures(of: study.files[1].fileID).pictures
    try #require(blocked.map(\.state) == [.blocked], comment)
    try #require(painted.map(\.painted) == [[Self.box]], comment)
  }
}
