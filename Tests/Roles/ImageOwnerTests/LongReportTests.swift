import Base
import Cases
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@Suite(.calls, .teardown) struct LongReportTests {
  private let fixture: OwnerFixture
  private let text = String(repeating: "Läsion. ", count: 58_000) + "Pneumothorax."

  init() throws { fixture = try OwnerFixture() }

  private func reports(of file: [UInt8]) async throws -> [String] {
    var files = try await fixture.listed(.id(file))
    try await files.completeReports {
      try await fixture.ask(ImageOwnerMethods.listEntries, .init(longReport: $0)).reportText
    }
    return files[0].metadata?.labels.values(of: Label.report) ?? []
  }

  @Test func aLongReportIsKeptWholeOutsideOfTheRecordsAndCanBeUndone() async throws {
    let stored = try await fixture.store(slice())
    let label = Label(key: Label.report, value: text)
    let change = LabelChange(target: .init(name: .id(stored.studyID)), labels: [label])
    for isChanged in [true, false] {
      let reply = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
      #expect(reply.hasChanged == isChanged)
    }
    #expect(try await reports(of: stored.fileID) == [text])
    #expect(try await fixture.view(stored.fileID).record.encodedByteCount < 16 << 10)
    let replaced = try await fixture.label(.id(stored.studyID), ["report": "Normal."])
    #expect(try await reports(of: stored.fileID) == ["Normal."])
    try await fixture.undo(replaced.command)
    #expect(try await reports(of: stored.fileID) == [text])
  }

  @Test func anUploadKeepsALongReportAndALongLabel() async throws {
    let document = try await fixture.store(report(text))
    let picture = try await fixture.store(
      TestImages.png(), labels: [Label(key: Label.report, value: "A" + text)])
    #expect(try await reports(of: document.fileID) == [text])
    #expect(try await reports(of: picture.fileID) == ["A" + text])
  }

  @Test func aReportAboveTheLimitIsRefusedWithItsCause() async throws {
    let long = text + String(repeating: " More.", count: 1000)
    let stored = try await fixture.store(slice())
    let refusals = await [
      fixture.refusal(report(long).file()),
      refusalOf { try await fixture.label(.id(stored.studyID), ["report": long]) },
    ]
    #expect(refusals.map { $0?.message.contains("524288") } == [true, true])
    #expect(try await fixture.listed().count == 1)
  }
}
