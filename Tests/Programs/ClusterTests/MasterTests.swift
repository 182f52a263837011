import Foundation
import TestScheduling
import TestSupport
import Testing

/// An operator's work with two masters and their witness.
extension InspectionTests {
  private func voters(_ cluster: TestCluster) async throws -> [[String: JSONScalar]] {
    try await cluster.run(["node", "list"]).lines.filter { $0["type"]?.text == "voter" }
  }

  @Test func leadershipIsTransferred() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      #expect(
        try await voters(cluster).map { $0["node"]?.text } == ["mcs-1", "mcs-2", "witness-1"])
      let first = try await cluster.leader()
      let second = first == "mcs-1" ? "mcs-2" : "mcs-1"
      // Check the leader in each reply: a busy machine may elect another one right afterwards.
      func transfer(_ arguments: [String]) async throws -> String? {
        let outcome = try await cluster.run(["node", "transfer"] + arguments)
        #expect(outcome.status == 0, "\(outcome.errors)")
        return outcome.lines.last?["leader"]?.text
      }
      #expect(try await transfer([second]) == second)
      #expect(try await transfer([first]) == first)
      #expect(try await transfer([]) != nil)
      _ = try await transfer([first])
      // The witness cannot lead, and the second name does not exist.
      #expect(try await cluster.run(["node", "transfer", "witness-1"]).status == 66)
      #expect(try await cluster.run(["node", "transfer", "mcs-9"]).status == 66)
      #expect(try await cluster.upload(try await cluster.phantoms(2)).count == 2)
    }
  }

  /// Without a leader, a master only answers calls that accept an old state.
  @Test func mastersWithoutALeaderServeOldState() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let folder = try await cluster.phantoms(3)
      let ids = try await cluster.upload(folder)
      let leading = try await cluster.leader()
      let left = leading == "mcs-1" ? "mcs-2" : "mcs-1"
      // Wait until the other master has all entries.
      try await cluster.eventually {
        try await voters(cluster).allSatisfy { $0["behind"]?.number == 0 }
      }
      // In the other order, the remaining master could be elected in between.
      try await cluster.kill("witness-1")
      try await cluster.kill(leading)
      let old = try await cluster.run(["ls", "--all"])
      #expect(old.status == 0 && old.lines.last?["as_of_milliseconds"] != nil, "\(old.errors)")
      let listed = try await cluster.run(["ls", "--all", "--max-age", "600"])
      #expect(listed.status == 0, "\(left): \(listed.errors)")
      #expect(listed.lines.filter { $0["type"]?.text == "image" }.count == ids.count)
      let picture = try #require(ids.keys.first)
      let found = try await cluster.run(["query", picture, "-k", "2", "--max-age", "600"])
      #expect(found.status == 0, "\(found.errors)")
      #expect(found.lines.filter { $0["type"]?.text == "result" }.count == 2)
      let id = try #require(ids[picture])
      let file = cluster.directory.path("original")
      let got = try await cluster.run(["get", id, "-o", file, "--max-age", "600"])
      #expect(got.status == 0, "\(got.errors)")
      // No master can guarantee such a recent state.
      #expect(
        try await cluster.run(["ls", "--all", "--max-age", "0.1", "--timeout", "3"]).status != 0)
    }
  }

  @Test func stoppingLeadersTransferTheLeadership() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let first = try await cluster.leader()
      let second = first == "mcs-1" ? "mcs-2" : "mcs-1"
      try cluster.signal(first, SIGTERM)
      try await cluster.eventually {
        (try? cluster.log(first))?.contains("notice   stopped") == true
      }
      let lines = try cluster.log(first).split(separator: "\n")
      let stopping = try #require(lines.firstIndex { $0.contains("notice   stopping") })
      // It may stop before it has heard from its successor.
      #expect(lines[stopping...].contains { $0.contains("role=follower") })
      #expect(try await cluster.leader() == second)
    }
  }
}
