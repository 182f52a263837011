import Foundation
import TestScheduling
import TestSupport
import Testing

/// Operations on running daemons. They share a suite with the inspection tests, because a small
/// machine cannot run two clusters at once.
extension InspectionTests {
  @Test func operatorsInspectAndSignalARunningCluster() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      try await theAuditNamesPersonPurposeAndTrace(cluster)
      try await daemonsReloadCertificatesOnSIGHUP(cluster)
      try await daemonsShowTheirJobsAndAnswerAnyCall(cluster)
      try await theAuditFindsChanges(cluster)
      try await stoppingLeadersTransferTheLeadership(cluster)
    }
  }

  private func theAuditNamesPersonPurposeAndTrace(_ cluster: TestCluster) async throws {
    let folder = try await cluster.phantoms(1)
    try await cluster.lines(
      of: ["upload", folder, "--purpose", "tumour board"],
      environment: ["SFMEDIR_TRACE": "1"])
    let lines = try await cluster.lines(of: ["audit", "--since", "2020-01-01"])
    #expect(lines.last?["daemons"]?.number == 9)
    let stored = lines.filter { $0["action"]?.text == "stored" }
    #expect(stored.contains { $0["caller"]?.text == "sfmedir://dev/main/mo/mo-1" })
    #expect(stored.contains { $0["node"]?.text == "sfmedir://dev/main/mo/mo-1" })
    for key in ["person", "purpose", "trace"] {
      let values = Set(stored.map { $0[key]?.text ?? "" })
      #expect(values.count == 1 && values != [""], "\(key)")
    }
  }

  private func theAuditFindsChanges(_ cluster: TestCluster) async throws {
    try await cluster.lines(of: ["audit", "verify"])
    let journal = cluster.directory.path("dev/state/mo-1/audit")
    let file = try #require(FileHandle(forWritingAtPath: "\(journal)/0000000001.audit"))
    try file.write(contentsOf: [0xff])
    for options in [[], ["--folder", journal]] {
      let verified = try await cluster.run(["audit", "verify"] + options)
      #expect(verified.status == 1)
      #expect(verified.lines.compactMap { $0["entry"]?.number } == [1])
    }
    #expect(try await cluster.run(["audit"]).status == 1)
  }

  private func stoppingLeadersTransferTheLeadership(_ cluster: TestCluster) async throws {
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

  private func daemonsReloadCertificatesOnSIGHUP(_ cluster: TestCluster) async throws {
    let first = try await cluster.phantoms(2)
    let ids = try await cluster.upload(first)
    let nodes = [
      "kce-1", "mcs-1", "mcs-2", "witness-1", "mo-1", "mu-1", "scs-1", "scs-2", "scs-3",
    ]
    for node in nodes { try cluster.signal(node, SIGHUP) }
    try await cluster.eventually {
      nodes.allSatisfy { node in
        (try? cluster.log(node))?.contains("notice   reloaded") == true
      }
    }
    for node in nodes {
      let line = try cluster.log(node).split(separator: "\n").first {
        $0.contains("certificates reloaded")
      }
      #expect(line?.contains("not_after=") == true, "\(node)")
      #expect(line?.contains("certificate=\(node == "kce-1" ? "new" : "unchanged")") == true)
    }
    #expect(try await cluster.identical(ids) == ids.count)
    #expect(try await cluster.upload(try await cluster.phantoms(1, seed: 2)).count == 1)

    // A daemon with damaged files keeps its current certificate and reports the error.
    let certificate = cluster.state("mo-1") + "/identity/certificate.pem"
    let kept = try Data(contentsOf: URL(fileURLWithPath: certificate))
    try Data("nothing".utf8).write(to: URL(fileURLWithPath: certificate))
    try cluster.signal("mo-1", SIGHUP)
    try await cluster.eventually {
      (try? cluster.log("mo-1"))?.contains("reload failed; the old certificates stay in use")
        == true
    }
    #expect(try await cluster.upload(try await cluster.phantoms(1, seed: 3)).count == 1)
    try kept.write(to: URL(fileURLWithPath: certificate))
  }
}
