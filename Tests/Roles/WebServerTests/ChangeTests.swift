import Base
import HTTP
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import WebServer

/// Uploads, labels and undo.
@Suite(.calls) struct ChangeTests {
  private static let command = "a" + String(repeating: "1", count: 31)
  private static let png: [UInt8] = [0x89] + Array("PNG\r\n\u{1A}\n".utf8)
  private static let zip = Array("PK\u{3}\u{4}".utf8)

  private static func part(_ name: String, _ bytes: [UInt8], claimed: Int? = nil) -> [UInt8] {
    Array("{\"name\":\"\(name)\",\"bytes\":\(claimed ?? bytes.count)}\n".utf8) + bytes
  }

  @Test func allFilesOfARequestShareOneStreamAndOneCommand() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    let pictures = (0..<600).map { Self.png + "\($0)".utf8 }
    let body =
      Self.part("notes.txt", Array("words".utf8)) + Self.part("a.zip", Self.zip)
      + pictures.flatMap { Self.part("a.png", $0) }
    let answer = await site.ask("POST /api/files?command=\(Self.command)", session, body: body)
    #expect(answer.status == 200 && answer.json.string("command_id") == Self.command)
    let files = try #require(answer.json.objects("files"))
    #expect(files.prefix(3).map { $0.string("outcome") } == ["skipped", "stored", "unpacked"])
    #expect(files.prefix(3).map { $0.string("inner_path") } == ["", "inner.png", ""])
    #expect(
      files.dropFirst(3).map { $0.string("id") }
        == pictures.map { "\(FileID(marking: sha256($0)))" })
    let streams = site.daemons.state.withLock { $0.streams }
    #expect(streams.map(\.count) == [601] && streams.first?.first?.command.hex == Self.command)
    await site.stop()
  }

  @Test func aDamagedOrMissingPictureIsNoSuccess() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    let endings: [([UInt8], Int)] = [
      ([], 200), (Self.part("cut.png", Self.png), 422), (Self.part("cut.zip", Self.zip), 422),
      (Self.part("empty.dcm", []), 422), (Self.part("forgotten.png", Self.png), 502),
      (Self.part("short.png", Self.png, claimed: 99), 400), (Self.png, 400),
      (Self.part("negative.png", Self.png, claimed: -1), 400),
      ([UInt8](repeating: 0x20, count: 1 << 20), 400),
    ]
    for (ending, status) in endings {
      let answer = await site.ask(
        "POST /api/files", session, body: Self.part("a.png", Self.png) + ending)
      #expect(answer.status == status, "\(answer.json.line)")
    }
    #expect(await site.ask("POST /api/files?name=a", session, body: Self.png).status == 200)
    #expect(await site.ask("POST /api/files?name=a", session, json: "words").status == 422)
    #expect(await site.ask("POST /api/files", session).status == 400)
    await site.stop()
  }

  @Test func anUploadSaysWhichFilesTheLibraryLeavesOut() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    let body = Self.part("a.png", Self.png) + Self.part("report.png", Self.png + [1])
    let answer = await site.ask("POST /api/files", session, body: body)
    let files = try #require(answer.json.objects("files"))
    #expect(files.map { $0.string("no_case") } == ["", "no picture"])
    await site.stop()
  }

  @Test func theFileOfAWithheldPatientIsNoCase() throws {
    var answer = UploadAnswer()
    try answer.add(StoreReply(withheld: true), for: UploadAnswer.File(index: 0, name: "a.dcm"))
    let response = try answer.response(command: CommandID(marking: sha256([])))
    guard case .bytes(let bytes) = response.body else { throw Problem(500, "no body") }
    let text = String(decoding: bytes, as: UTF8.self)
    #expect(text.contains(#""no_case":"the patient is withheld""#))
  }

  @Test func thePreviewOfAnUndoCountsTheWholeCommandAndChangesNothing() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    func series(_ number: UInt8) -> [UInt8] { SeriesID(marking: sha256([number])).bytes }
    let changes = [
      HistoryEntry(addedFiles: 1, series: series(1)),
      HistoryEntry(addedFiles: 40, series: series(2)),
      HistoryEntry(addedFiles: 2, series: series(2)),
      HistoryEntry(removedFiles: 3, series: series(2)),
      HistoryEntry(change: "a label"),
      HistoryEntry(obstacle: "why", addedFiles: 9, series: series(3)),
    ]
    site.daemons.state.withLock { $0.changes = changes }
    let shown = await site.ask(
      "POST /api/undo", session, json: #"{"command":"\#(Self.command)","preview":true}"#
    ).json
    let parts = [
      #""undone":0"#, #""staying":1"#, #""removes":{"files":43,"series":2}"#,
      #""restores":{"files":3,"series":1}"#, #""other_changes":1"#, sha256([1]).hex,
    ]
    for part in parts { #expect(shown.line.contains(part), "\(shown.line)") }
    let previews = site.daemons.state.withLock { $0.undoPlans }
    #expect(previews.map(\.count) == [0])

    // The owner must get the confirmed plan, not the present one.
    let plan = sha256([2])
    let done = await site.ask(
      "POST /api/undo", session, json: #"{"command":"\#(Self.command)","plan":"\#(plan.hex)"}"#
    ).json
    let plans = site.daemons.state.withLock { $0.undoPlans }
    #expect(done.integer("undone") == 5 && plans.last == plan)
    await site.stop()
  }

  @Test func manyChangesOfLabelsTakeFewCallsOfOneCommand() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    let changes = (0..<2500).map { #"{"accession":"\#($0)","labels":{"a":"b"}}"# }
    let answer = await site.ask(
      "PATCH /api/labels", session, json: #"{"changes":[\#(changes.joined(separator: ","))]}"#
    ).json
    let requests = site.daemons.state.withLock { $0.labelRequests }
    #expect(requests.map(\.changes.count) == [1000, 1000, 500])
    #expect(requests.allSatisfy { $0.command.hex == answer.string("command_id") })
    #expect(answer.objects("results")?.count == 2500)
    await site.stop()
  }

  @Test func labelsHaveSeveralValuesALevelAndAPlace() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link("uploader"))
    let id = FileID(marking: sha256([1]))
    let body = """
      {"changes": [
        {"case": "\(id)", "labels": {"a": ["b", "c"]}},
        {"id": "\(id)", "level": "patient", "labels": {"a": []}},
        {"id": "\(id)", "labels": [{"key": "a", "value": "b", "frame": 2, "box": [1, 2, 3, 4]}]}]}
      """
    for wrong in [body.replacing("patient", with: "ward"), body.replacing("3, 4", with: "3")] {
      #expect(await site.ask("PATCH /api/labels", session, json: wrong).status == 400)
    }
    #expect(await site.ask("PATCH /api/labels", session, json: body).status == 200)
    let changes = site.daemons.state.withLock { $0.labelRequests }.flatMap(\.changes)
    #expect(changes.map(\.target?.widenedTo) == [.series, .patient, .unspecified])
    let box = PictureRegion(x: 1, y: 2, width: 3, height: 4)
    let expected = [
      [Label(key: "a", value: "b"), Label(key: "a", value: "c")], [Label(key: "a")],
      [Label(key: "a", value: "b", frameNumber: 2, box: box)],
    ]
    #expect(changes.map(\.labels) == expected)
    await site.stop()
  }
}
