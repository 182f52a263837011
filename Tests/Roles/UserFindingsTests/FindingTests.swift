import Base
import Cases
import ImageEncoder
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserFindings

/// Searches that have learned from reports. The tint of each odd picture stands for an effusion.
@Suite(.calls) struct FindingTests {
  private let fixture: UserFixture
  private let encoder: EncoderModel

  private static let effusion = "The heart is normal. There is a small left effusion."
  private static let normal = "The heart is normal. There is no effusion."

  init() throws {
    encoder = try TestEncoder.model()
    fixture = try UserFixture(models: ModelSet(TestImages.model(), encoder: encoder))
  }

  private func store(_ count: Int, report: (Int) -> String) async throws -> [FileID] {
    var ids: [FileID] = []
    for index in 0..<count {
      ids.append(
        try await fixture.store(
          TestEncoder.tinted(index), patient: "P\(index)", labels: ["report": report(index)],
          encoder: encoder))
    }
    return ids
  }

  /// Runs the background job until it has learned all changes, and returns the card's findings.
  private func learned() async throws -> [String: FindingStatus] {
    var reply = FindingsReply()
    try await eventually {
      try await fixture.feature(FindingsFeature.self).keepers[fixture.core.site]?.learn(
        from: fixture.core.site.currentIndex(timeout: .seconds(300)))
      reply = try await ask(nil)
      return !reply.isLearning
    }
    return Dictionary(reply.cards.flatMap(\.findings).map { ($0.name, $0) }) { first, _ in first }
  }

  private func ask(_ change: FindingsRequest.Change?) async throws -> FindingsReply {
    if change == nil {
      return try await fixture.client.unary(ImageUserMethods.listFindings, Empty(), fixture.options)
    }
    return try await fixture.client.unary(
      ImageUserMethods.changeFinding, FindingsRequest(change: change), fixture.options)
  }

  private func search(_ index: Int, _ change: (inout QueryImagesHeader) -> Void = { _ in })
    async throws -> (summary: QuerySummary, results: [QueryResult])
  {
    try await fixture.search(TestEncoder.tinted(index), change: change)
  }

  private func expectPendingGroups(_ comment: Comment) async throws {
    let summary = try await search(71).summary
    #expect(summary.findings == nil && summary.remarks.contains(.groupsPending), comment)
    #expect(
      try await !search(71) { $0.withoutHead = true }.summary.remarks.contains(.groupsPending))
  }

  @Test func reportsGroupTheResultsAndTheHeadFollowsEachChange() async throws {
    let ids = try await store(64) { $0 % 2 == 1 ? Self.effusion : Self.normal }
    try await expectPendingGroups("no query waits for a fit")
    let card = try await learned()
    #expect(card.filter(\.value.isUsed).map(\.key) == ["pleural effusion"])
    #expect(card["pleural effusion"]?.present == 32 && card["pleural effusion"]?.absent == 32)

    let (summary, results) = try await search(71)
    #expect(summary.findings?.plausible == ["pleural effusion"] && summary.head?.key == "findings")
    #expect(!summary.remarks.contains(.groupsPending))
    let shown = results.filter { $0.group == "pleural effusion" }
    let without = results.filter { $0.group == FindingDefinition.noFinding }
    try #require(shown.count >= 4 && without.count >= 4)
    #expect(shown.allSatisfy { $0.clause.hasSuffix("small left effusion") })
    #expect(without.allSatisfy { $0.series?.labels[Label.report] == Self.normal })
    #expect(Set(try await search(70).results.map(\.group)) == ["", FindingDefinition.noFinding])
    #expect(try await search(71) { $0.withoutHead = true }.summary.findings == nil)
    #expect(try await search(71) { $0.head = "findings" }.summary.findings != nil)

    // A label and an amended report count at once, before the next fit.
    let changed = shown.prefix(2).compactMap { FileID($0.fileID) }
    try await fixture.site.label(.file(changed[0]), .init(["effusion": "no"]))
    try await fixture.site.label(.file(changed[1]), .init(["report": Self.normal]))
    let later = try await search(71).results.filter { $0.group == "pleural effusion" }
    #expect(!later.isEmpty && !later.contains { changed.map(\.bytes).contains($0.fileID) })
    #expect(try await learned()["pleural effusion"]?.present == 30)

    try await fixture.site.withhold("P0")
    try await expectPendingGroups("not even once")
    #expect(
      await refusalOf { _ = try await search(71) { $0.head = "findings" } }?.reason == .noSuchHead)
    #expect(try await learned()["pleural effusion"]?.absent == 33)
    try await fixture.remove(ids[2])
    try await expectPendingGroups("not even once")
    #expect(try await learned()["pleural effusion"]?.absent == 32)

    _ = try await ask(.save(FindingDefinition(name: "Left_Side", words: "left effusion")))
    #expect(try await learned()["left side"]?.isUsed == true)
    await fixture.stop()
  }

  @Test func fiveReportsLeaveTheSearchAsItIs() async throws {
    _ = try await store(5) { $0 % 2 == 1 ? Self.effusion : Self.normal }
    #expect(try await !search(71).summary.remarks.contains(.groupsPending))
    #expect(try await learned()["pleural effusion"]?.obstacle == "too few patients have it")
    let (summary, results) = try await search(71)
    let plain = try await search(71) { $0.withoutHead = true }.results
    #expect(summary.head == nil && results == plain)
    await fixture.stop()
  }

  @Test func aReaderSavesAndDeletesOnlyOwnFindings() async throws {
    let own = FindingDefinition(name: " Raised  Diaphragm", words: "elevated\nhemidiaphragm")
    let saved = try await ask(.save(own)).definitions[0]
    #expect(saved.name == "raised diaphragm" && saved.words == "elevated hemidiaphragm")
    let refused: [(FindingsRequest.Change, StatusCode)] = [
      (.remove("absent"), .notFound), (.restore("raised diaphragm"), .notFound),
      (.save(FindingDefinition(name: "clear", words: "no effusion")), .invalidArgument),
    ]
    for (change, code) in refused {
      #expect(await refusalOf { _ = try await ask(change) }?.code == code)
    }
    let other = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: .reader, "other")
    for name in ["raised diaphragm", "pleural effusion"] {
      let refusal = await refusalOf {
        _ = try await other.unary(
          ImageUserMethods.changeFinding, FindingsRequest(change: .remove(name)), fixture.options)
      }
      #expect(refusal?.code == .permissionDenied)
    }
    let forged = FindingDefinition(name: "forged", words: "mass", author: "ada")
    let refusal = await refusalOf {
      _ = try await other.unary(
        ImageUserMethods.changeFinding, FindingsRequest(change: .save(forged)), fixture.options)
    }
    #expect(refusal?.code == .permissionDenied)
    other.close()
    #expect(
      try await ask(.remove("RAISED diaphragm")).definitions.allSatisfy { !$0.source.isEmpty })
    await fixture.stop()
  }
}
