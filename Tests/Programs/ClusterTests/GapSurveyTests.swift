import Base
import Enrollment
import ImagePipeline
import ImageTestSupport
import Keys
import MasterState
import Messages
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import ArchiveReader

/// The search data of an object whose facts a gap has left incomplete, or of different times.
@Suite(.calls, .teardown) struct GapSurveyTests {
  enum Loss: CaseIterable { case nothing, pictures, features, newerFeatures, newerPictures }

  private let keys = TestImages.keys()

  /// Returns the facts of an object's upload, as the masters write them.
  private func facts(of record: ObjectRecord, _ object: TestObject) throws -> [Fact] {
    let state = try StateMachine(path: ":memory:")
    let rows = try RowCipher(site: "main", keys: keys).commit(of: object.rows).rows
    try state.objectTable.insert(
      record, in: rows.first { $0.kind == .series }.flatMap { SeriesID($0.id) }, epoch: 1,
      threshold: [0, 0, 0, 1])
    for row in rows { try state.rowTable(of: "main").write(row, at: .earliest) }
    try state.database.query(
      "INSERT INTO epochs VALUES (?, 1, 0, x'', x'')", [.blob(record.objectID)])
    try state.blockTable.recordChanges(of: LogCommand())
    return try state.blockTable.unsent(limit: 9, bytes: .max).flatMap {
      try JournalBlock(decoding: $0.text).facts
    }
  }

  @Test(arguments: Loss.allCases)
  func searchDataIsKeptOnlyIfAllItsPartsBelongTogether(loss: Loss) async throws {
    let object = try await TestObject(TestFiles.series(3), encoder: TestEncoder.model())
    let cipher = try CaseView(object.answer(), keys: keys).pictureCipher()
    var recoded = object.record
    for at in recoded.pictures.indices {
      let descriptor = try #require(cipher.descriptor(of: recoded.pictures[at]))
      recoded.pictures[at].code?.model += 1
      cipher.add(descriptor: descriptor.bytes, to: &recoded.pictures[at])
    }
    let directory = try TemporaryDirectory()
    let kind: FactKind? =
      loss == .nothing ? nil : [.pictures, .newerPictures].contains(loss) ? .pictures : .features
    let (coding, indices, problems) = try await blocking { [recoded] in
      var left = try facts(of: recoded, object).filter { $0.key?.kind != kind }
      if [.newerFeatures, .newerPictures].contains(loss) {
        left += try facts(of: object.record, object).filter { $0.key?.kind == kind }
      }
      let block = JournalBlock(facts: left)
      let name = BlockName(generation: 0, sequence: 1, digest: BlockName.digest(of: []))
      let staged = try StagedFacts(path: directory.path("facts"))
      try staged.add(block, from: SealedBlock(name: name, bytes: block.encoded()))
      let builder = try StateBuilder(path: directory.path("state"))
      while try builder.step(from: staged) {}
      let findings = Findings(Output(json: true))
      try GapSurvey(builder: builder, staged: staged, keys: keys, findings: findings).run()
      let entry = try #require(try builder.objectTable.entries(after: nil, limit: 1).first)
      return try (
        builder.objectTable.codings(of: "main").first?.coding,
        builder.pictureTable.pictures(of: entry).map(\.index), findings.problems
      )
    }
    #expect(indices == recoded.pictures.map(\.index))
    #expect(coding?.model == (loss == .nothing ? recoded.coding.model : 0))
    #expect(problems == (loss == .nothing ? 0 : 1))
  }
}
