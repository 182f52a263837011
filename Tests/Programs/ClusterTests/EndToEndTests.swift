import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

/// Serialized, because several clusters would starve each other on a small machine.
@Suite(.calls, .serialized) struct EndToEndTests {
  @Test func fiveSlavesStoreFilesAndSurviveCorruptShadows() async throws {
    try await TestCluster.run(slaves: 5) { cluster in
      try await filesAreStoredFoundFetchedAndDeleted(cluster)
      try await settingsOfRunningClustersCanBeChanged(cluster)
      try await corruptShadowsAreReportedAndReplaced(cluster)
    }
  }

  @Test func onlyValidPicturesAreStoredAndFound() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      try await invalidFilesAreRefused(cluster)
      try await picturesAreTheirOwnFirstResult(cluster)
      try await resultsAreFromDifferentPatients(cluster)
    }
  }

  private func filesAreStoredFoundFetchedAndDeleted(_ cluster: TestCluster) async throws {
    let folder = cluster.directory.path("phantoms")
    try await cluster.lines(of: ["dev", "phantom", "--out", folder, "--count", "8"])
    let ids = try await cluster.upload(folder)
    #expect(try await cluster.identical(ids) == 8)

    // Repeat the upload: nothing is sent, and the ids are the same.
    let again = try await cluster.run(["upload", folder])
    #expect(again.lines.last?["already_stored"]?.number == 8)

    // The picture itself is the first result, and all originals are complete.
    let query = try #require(ids.keys.sorted().first)
    let results = cluster.directory.path("results")
    let montage = cluster.directory.path("montage.png")
    let found = try await cluster.lines(
      of: ["query", query, "-k", "8", "--out", results, "--montage", montage])
    let hits = found.filter { $0["type"]?.text == "result" }
    #expect(hits.count == 8)
    #expect(hits[0]["file_id"]?.text == ids[query])
    #expect(hits[0]["likeness"]?.text == "same picture")
    let similarities = hits.compactMap { $0["similarity"]?.number }
    #expect(similarities.first == 100 && similarities == similarities.sorted(by: >))
    #expect(try cluster.files(in: results).count == 8)
    let png = try Data(contentsOf: URL(fileURLWithPath: montage))
    #expect(png.starts(with: [0x89, 0x50, 0x4e, 0x47]))

    // Other users of this machine cannot read the files.
    let removed = try #require(ids[query])
    let got = cluster.directory.path("got.png")
    #expect(try await cluster.run(["get", removed, "-o", got]).status == 0)
    for path in try cluster.files(in: results) + [montage, got] {
      #expect(permissions(of: path) == 0o600, "\(path)")
    }
    #expect(permissions(of: results) == 0o700)

    #expect(try await cluster.run(["rm", removed]).status == 0)
    #expect(try await cluster.get(removed, like: query).status == 66)
    #expect(try await !cluster.run(["ls"]).lines.contains { $0["file_id"]?.text == removed })
    #expect(try await cluster.run(["status"]).status == 0)
  }

  private func settingsOfRunningClustersCanBeChanged(_ cluster: TestCluster) async throws {
    let dev = cluster.directory.path("dev")
    let changed = try await cluster.lines(
      of: ["dev", "up", "--dir", dev, "--no-web", "--threshold", "3", "--shadows", "5"])
    // Only the two masters were restarted.
    #expect(changed.last?["started"]?.number == 2)
    // Until now one of the five slaves was a spare one.
    let id = try await cluster.admin.ids("upload", cluster.phantoms(1, seed: 2))[0]
    #expect(try await cluster.run(["why", id]).lines.count { $0["type"]?.text == "shadow" } == 5)
  }

  private func invalidFilesAreRefused(_ cluster: TestCluster) async throws {
    let folder = cluster.directory.path("odd")
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    try cluster.directory.write("odd/text.png", text: "this is no picture")
    try cluster.directory.write("odd/empty.dcm", [])
    for path in try cluster.files(in: await cluster.phantoms(2)) {
      let bytes = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
      let name = "odd/truncated-" + URL(fileURLWithPath: path).lastPathComponent
      try cluster.directory.write(name, Array(bytes.prefix(bytes.count / 2)))
    }
    let outcome = try await cluster.run(["upload", folder])
    #expect(outcome.status == 1)
    let failures = outcome.lines.filter { $0["status"]?.text == "failed" }
    #expect(failures.count == 3)
    for failure in failures { #expect(failure["error"]?.text?.isEmpty == false) }
    // A DICOM object is stored even if its picture cannot be decoded.
    let stored = try await cluster.run(["ls"]).lines.compactMap { $0["format"]?.text }
    #expect(stored == ["dicom"])
    // For a single file, its own exit code.
    #expect(try await cluster.run(["upload", folder + "/text.png"]).status == 65)
  }

  private func corruptShadowsAreReportedAndReplaced(_ cluster: TestCluster) async throws {
    let ids = try await cluster.upload(cluster.phantoms(4, seed: 3, side: 256))
    try cluster.corrupt("scs-2")
    #expect(try await cluster.identical(ids) == ids.count)
    // Downloads read three of five shadows at random: repeat until the damaged one was read.
    func logs() throws -> String { try cluster.log("mcs-1") + cluster.log("mcs-2") }
    for _ in 0..<40 where try !logs().contains("corrupt shadow") {
      #expect(try await cluster.identical(ids) == ids.count)
    }
    let log = try logs()
    #expect(log.contains("corrupt shadow"))
    #expect(
      log.split(separator: "\n").filter { $0.contains("corrupt shadow") }.allSatisfy {
        $0.contains("scs-2")
      })
  }
}

extension TestCluster {
  /// Flips a bit in the payload of each record in a slave's segments.
  func corrupt(_ node: String) throws {
    // Shadows are much larger than headers: a flip every 2 KiB hits the payload of each.
    try damageSegments(in: state(node) + "/segments", from: 3000, every: 2048, sparing: 64)
  }
}
