import Base
import ImagePipeline
import Messages
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient

/// Reads copies of the export that the programs of format 0 have written, with parts left out.
@Suite(.computes) struct FormatZeroExportTests {
  private let scratch: TemporaryDirectory

  init() async throws {
    scratch = try TemporaryDirectory()
    let golden = "\(#filePath)".parentFolder + "/../../Golden/format-0/export"
    try #require(try await runProgram("/bin/cp", ["-r", golden, scratch.path("out")]).status == 0)
  }

  private func read(without names: String..., at site: String = "main") throws -> SiteExport {
    for name in names { try Runtime.disk.removeTree(scratch.path("out/\(name)")) }
    return try SiteExport(folder: scratch.path("out"), site: site)
  }

  private func edit(_ name: String, _ change: (String) -> String) throws {
    try scratch.write("out/\(name)", text: change(scratch.text("out/\(name)")))
  }

  @Test func theListingsNameTheOwnSiteAndAllObjections() throws {
    let export = try read(at: "north")
    #expect(export.items.count == 9 && export.missing.isEmpty)
    #expect(export.withheldPatients == ["GOLD-2", "GOLD-3", "GOLD-5"])
    #expect(export.remarks == ["left out: 1 file of other sites"])
  }

  @Test func aManifestAloneGivesTheLabelsOfSeriesAndSaysWhatItLacks() throws {
    let export = try read(without: "files.jsonl", "owner.jsonl", "withheld")
    #expect(export.items.count == 6 && export.missing.isEmpty)
    #expect(export.labels.allSatisfy { $0.level == .series })
    #expect(
      export.labels.compactMap { $0.labels["diagnosis"] }.sorted() == ["=1+1", "C22.0", "C22.0"])
    #expect(export.items.flatMap(\.labels) == [Label(key: "patient", value: "GOLD-4")])
    #expect(export.remarks.contains { $0.contains("lacks withheld patients") })
    #expect(throws: CommandFailure.self) { try read(at: "south") }
  }

  @Test func labelsThatTheManifestHasLostAreAProblem() throws {
    try edit("manifest.csv") { $0.replacing(/"\{[^{}]*long value""\}"/, with: "") }
    #expect(try read().missing.isEmpty)
    let export = try read(without: "files.jsonl", "owner.jsonl", "withheld")
    #expect(export.missing.count == 1 && export.missing[0].message.hasSuffix("of this series"))
  }

  @Test(arguments: ["files.jsonl", "owner.jsonl"])
  func nothingIsImportedWithoutAWholeListing(name: String) throws {
    try edit(name) { $0.split(separator: "\n").dropLast().joined(separator: "\n") }
    #expect(throws: CommandFailure.self) { try read() }
    #expect(throws: CommandFailure.self) { try read(without: name) }
  }

  @Test func eachAbsentFileIsAProblemAndItsObjectionStays() throws {
    let export = try read(without: "withheld")
    #expect(export.items.count == 6 && export.missing.count == 3)
    #expect(export.withheldPatients.count == 3)
    #expect(try read(without: "manifest.csv").missing.count == 9)
  }

  @Test func anOwnerWithoutItsListingIsAProblem() throws {
    try edit("owner.jsonl") {
      $0.split(separator: "\n").filter { !$0.contains("liver-") }.joined(separator: "\n")
    }
    #expect(try read().missing.first?.message.contains("the reports of 3 files") == true)
  }
}
