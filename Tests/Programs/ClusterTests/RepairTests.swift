import Foundation
import TestScheduling
import TestSupport
import Testing

/// Slaves that are drained, lost and reactivated, as an operator sees it.
extension InspectionTests {
  @Test func filesStayCompleteWhenSlavesAreDrainedOrLost() async throws {
    try await TestCluster.run(
      slaves: 6, threshold: 2, shadows: 4, options: ["--repair-after", "600"]
    ) { cluster in
      let ids = try await cluster.upload(try await cluster.phantoms(12, seed: 4))
      let id = try #require(ids.values.first)
      let before = try await cluster.run(["why", id, "--verify"])
      #expect(before.status == 0, "\(before.errors)")
      #expect(before.lines.filter { $0["type"]?.text == "shadow" }.count == 4)
      #expect(before.lines.last?["losses_survived"]?.number == 2)

      let drained = try await cluster.run(["node", "drain", "scs-2", "--wait"])
      #expect(drained.status == 0, "\(drained.errors)")
      #expect(drained.lines.last?["placed_shadows"]?.number == 0)

      try await cluster.kill("scs-5")
      let lost = try await cluster.run(["node", "replace", "scs-5", "--wait"])
      // With two of six slaves gone, each object has a shadow on each of the other four.
      #expect(lost.status == 0, "\(lost.errors)")
      let listed = try await cluster.run(["endangered"])
      #expect(listed.status == 0)
      #expect(listed.lines.last?["images"]?.number == 0)
      for id in ids.values {
        let why = try await cluster.run(["why", id, "--verify"])
        #expect(why.status == 0, "\(why.errors)")
      }

      // If one more fails, no slave can take its shadows: 'endangered' lists the objects.
      try await cluster.kill("scs-1")
      #expect(try await cluster.run(["node", "replace", "scs-1"]).status == 0)
      let endangered = try await cluster.run(["endangered"])
      #expect(endangered.status == 1)
      #expect(endangered.lines.last?["images"]?.number == 12)
      #expect(endangered.lines.last?["lost"]?.number == 0)
      #expect(try await cluster.run(["endangered", "--lost"]).status == 0)
      let why = try await cluster.run(["why", id])
      #expect(why.status == 1)
      // Repair takes back a shadow that the drained slave still has in its trash.
      let faults = why.lines.compactMap { $0["state"]?.text }.filter { $0 != "good" }
      #expect(faults == ["lost"] || faults == ["leaving"], "\(why.lines)")
      // The drained slave returns and takes them.
      #expect(try await cluster.run(["node", "activate", "scs-2"]).status == 0)
      try await cluster.waitForRun(["endangered"], status: 0)
      #expect(try await cluster.run(["node", "remove", "scs-1"]).status == 0)
      #expect(try await cluster.run(["node", "remove", "scs-2"]).status == 69)
      #expect(try await cluster.run(["node", "drain", "scs-9"]).status == 66)
      #expect(try await cluster.run(["node", "scrub", "scs-3"]).status == 0)
      for (path, id) in ids { #expect(try await cluster.get(id, like: path).isIdentical) }
    }
  }

  @Test func quotasAreEnforced() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      #expect(try await cluster.run(["quota", "main", "1KiB"]).status == 0)
      let folder = try await cluster.phantoms(2)
      let refused = try await cluster.run(["upload", folder])
      #expect(refused.status == 1)
      #expect(refused.lines.contains { $0["reason"]?.text == "QuotaExceeded" })
      #expect(try await cluster.run(["quota", "main", "1GiB"]).status == 0)
      #expect(try await cluster.upload(folder).count == 2)
      let site = try #require(try await cluster.run(["quota"]).lines.first)
      #expect(site["images"]?.number == 2)
      #expect(site["maximum_bytes"]?.number == Double(1 << 30))
    }
  }
}

extension TestCluster {
  /// Repeats the command until it ends with this status, because the processes send no
  /// notification.
  func waitForRun(
    _ arguments: [String], status: Int32, at caller: SourceLocation = #_sourceLocation
  ) async throws {
    try await eventually(at: caller) { try await run(arguments).status == status }
  }
}
