import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

/// What operators can ask a running cluster, and short ids.
@Suite(.calls, .serialized) struct InspectionTests {
  @Test func statusNamesOpenAlarmsAndDeadFrontEnds() async throws {
    let options = TestCluster.oneMaster + [TestCluster.withWeb, "--pacs"]
    try await TestCluster.run(slaves: 3, options: options) { cluster in
      #expect(try await cluster.require(["sfmedir status --wait 60"]).hasPrefix("can store:"))
      try await cluster.lines(of: ["emergency", "--reason", "a test"])
      try await cluster.eventually { try await cluster.alarms().count == 9 }
      try await cluster.kill("scs-1")
      try await cluster.restart("scs-1")
      #expect(try await cluster.run(["status", "--wait", "60"]).status == 1)
      try await cluster.lines(of: ["acknowledge", "--node", "mo-1"])

      // Neither alarms nor rows depend on the key control entity.
      for node in ["kce-1", "gateway-1", "mo-1"] { try await cluster.kill(node) }
      #expect(try await cluster.alarms().contains("scs-1: emergency access"))
      let (status, text) = try await cluster.follow(["sfmedir status"])
      #expect(status == 1 && text.contains("NO, mo-1: "), "\(text)")
      #expect(text.contains(/gateway-1 .* unreachable/), "\(text)")
      #expect(text.contains(/web-1 .*: its image owner:/), "\(text)")
      #expect(text.contains("see the runbook daemon-down"), "\(text)")
      try await cluster.up()
      #expect(try await !cluster.alarms().contains("mo-1: emergency access"))
      try await cluster.lines(of: ["acknowledge"])
      try await cluster.lines(of: ["status", "--wait", "60"])
    }
  }

  func daemonsShowTheirJobsAndAnswerAnyCall(_ cluster: TestCluster) async throws {
    let jobs = try await cluster.lines(of: ["status", "--workers"]).map {
      "\($0["node"]?.text ?? "") \($0["name"]?.text ?? "")"
    }
    for job in [
      "kce-1 authorities", "mcs-1 slaves", "mo-1 re-code", "mu-1 index", "scs-2 segments",
    ] {
      #expect(jobs.contains(job), "\(job) in \(jobs)")
    }
    #expect(jobs.count { $0.hasSuffix(" sweep") } == 1, "only the leader sweeps")

    func status(_ words: String...) async throws -> Int32 {
      try await cluster.run(["admin", "rpc", "call"] + words).status
    }
    // The certificate decides, not the source of the address.
    for node in ["kce-1", "mcs-2", "mo", "mu-1", "scs-2"] {
      #expect(try await status("Health/Check", "--node", node) == 0, "\(node)")
    }
    #expect(try await status("Health/Check", "--node", "scs-9") == 66)
    #expect(try await status("HasFiles", "--node", "mcs-2") == 77)
    #expect(try await status("RotateKeys", "--node", "kce", "--json-in", #"{"kinds":1}"#) == 65)
    #expect(try await status("CompleteID", "--node", "mo") == 64)
    #expect(try await status("Nothing", "--node", "mo") == 66)

    let file = try #require(try await cluster.files(in: cluster.phantoms(1, seed: 4)).first)
    let bytes = try Data(contentsOf: URL(fileURLWithPath: file))
    let header = #"{"file_name":"x.png","file_bytes":\#(bytes.count)}"#
    #expect(
      try await status("Store", "--node", "mo", "--bulk-in", file, "--json-in", header) == 0)
    let listed = try await cluster.lines(of: ["ls", "--files"])
    let id = try #require(listed.first { $0["file_name"]?.text == "x.png" }?["file_id"]?.text)
    let out = cluster.directory.path("out")
    let request = #"{"file_id":"\#(id)"}"#
    // The second call keeps the existing file.
    for code: Int32 in [0, 74] {
      #expect(
        try await status("GetFile", "--node", "mu", "--json-in", request, "--bulk-out", out)
          == code)
    }
    #expect(try Data(contentsOf: URL(fileURLWithPath: out)) == bytes)
    try await checkShortIDs(of: id, in: cluster)
  }

  private func checkShortIDs(of id: String, in cluster: TestCluster) async throws {
    let short = String(id.prefix(12))
    let other = String(id.prefix(11)) + (short.hasSuffix("0") ? "1" : "0")
    let get = { ["get", $0, "-o", cluster.directory.path("copy"), "--force"] as [String] }
    #expect(try await cluster.lines(of: get(String(id.prefix(13))))[0]["file_id"]?.text == id)
    // Fewer digits count as an accession number.
    let tooShort = try await cluster.run(get(String(id.prefix(11))))
    #expect(tooShort.status == 66 && tooShort.errors.contains("at least 12 digits"))
    #expect(try await cluster.run(get(other)).status == 66)
    #expect(try await cluster.lines(of: ["why", short]).last?["id"]?.text == id)
    #expect(try await cluster.lines(of: ["label", short, "a=b"]).last?["changed"]?.number == 1)
    try await cluster.lines(of: ["query", short])
    #expect(try await cluster.lines(of: ["audit", "--id", short]).count > 1)
    #expect(try await cluster.run(["rm", other]).status == 66)
    #expect(try await cluster.lines(of: ["rm", short])[0]["file_id"]?.text == id)
    #expect(try await cluster.run(get(short)).status == 66)
    #expect(try await cluster.lines(of: ["rm", "--undo", short])[0]["file_id"]?.text == id)
  }
}
