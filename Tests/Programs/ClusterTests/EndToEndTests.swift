import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

/// Serialized, because several clusters would starve each other on a small machine.
@Suite(.calls, .serialized) struct EndToEndTests {
  @Test func filesAreStoredFoundFetchedAndDeleted() async throws {
    try await TestCluster.run(slaves: 5) { cluster in
      let folder = try await cluster.phantoms(8)
      let ids = try await cluster.upload(folder)
      #expect(ids.count == 8)
      for (path, id) in ids {
        let got = try await cluster.get(id, like: path)
        #expect(got.status == 0 && got.isIdentical, "\(path)")
      }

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
  }

  @Test func settingsOfRunningClustersCanBeChanged() async throws {
    try await TestCluster.run(slaves: 4) { cluster in
      let dev = cluster.directory.path("dev")
      let changed = try await cluster.lines(
        of: ["dev", "up", "--dir", dev, "--no-web", "--threshold", "2", "--shadows", "3"])
      // Only the two masters were restarted.
      #expect(changed.last?["started"]?.number == 2)
      for id in try await cluster.upload(try await cluster.phantoms(4)).values {
        let lines = try await cluster.run(["why", id]).lines
        #expect(lines.count { $0["type"]?.text == "shadow" } == 3)
      }
    }
  }

  @Test func invalidFilesAreRefused() async throws {
    try await TestCluster.run(slaves: 4, options: TestCluster.oneMaster) { cluster in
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
  }

  @Test func corruptShadowsAreReportedAndReplaced() async throws {
    try await TestCluster.run(slaves: 5, threshold: 3, shadows: 5) { cluster in
      let ids = try await cluster.upload(try await cluster.phantoms(4))
      try cluster.corrupt("scs-2")
      for (path, id) in ids { #expect(try await cluster.get(id, like: path).isIdentical) }
      // Downloads read three of five shadows at random: repeat until the damaged one was read.
      func logs() throws -> String { try cluster.log("mcs-1") + cluster.log("mcs-2") }
      for _ in 0..<40 where try !logs().contains("corrupt shadow") {
        for (path, id) in ids { #expect(try await cluster.get(id, like: path).isIdentical) }
      }
      let log = try logs()
      #expect(log.contains("corrupt shadow"))
      #expect(
        log.split(separator: "\n").filter { $0.contains("corrupt shadow") }.allSatisfy {
          $0.contains("scs-2")
        })
    }
  }
}

extension TestCluster {
  /// Flips a bit in the payload of each record in a slave's segments.
  func corrupt(_ node: String) throws {
    // Shadows are much larger than headers: a flip every 2 KiB hits the payload of each.
    try damageSegments(in: state(node) + "/segments", from: 3000, every: 2048, sparing: 64)
  }
}
