import Base
import Foundation
import Imaging
import Messages
import Testing

private let owners = ["mo-1", "mo-2", "mo-3", "mo-4"]
let campaignTerms = """
  {"name": "t", "purpose": "p", "contact": "c", "ends": "2099-12-31", "members": \(owners),
   "classes": ["c0", "c1"], "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, 8]},
   "input_side": 32, "bits": 16, "begins_with": 1, "aggregation": "secure", "veto_loss": 1,
   "stages": [{"name": "clean", "rounds": 2, "local_steps": 2, "batch": 4}],
   "weight_cap": 100, "model_goes_to": "consortium", "hours": 1}
  """

/// A whole campaign with real daemons and trainers. `make check WHAT=federation` has the real
/// network.
extension EndToEndTests {
  @Test func aCampaignSurvivesCrashesAndALeaveAndItsModelIsExported() async throws {
    let options = ["--owners", "4", "--masters", "1", "--coordinator"]
    try await TestCluster.run(slaves: 3, options: options) { cluster in
      let officer = cluster.admin
      try await officer.lines(
        "campaign", "start", cluster.directory.write("t.json", text: campaignTerms))
      try await officer.lines("campaign", "pause", "t")
      var people: [Person] = []
      for owner in owners { people.append(try await cluster.consent(at: owner)) }

      // The round waits for the stopped owner, so both crashes are within it.
      try cluster.signal("mo-4", SIGSTOP)
      try await officer.lines("campaign", "resume", "t")
      try await officer.lines("campaign", "pause", "t")
      for (node, step) in [("coordinator-1", "joining"), ("mo-1", "joined")] {
        try await cluster.wait(for: "step saved campaign=t round=1 step=\(step)", at: node)
        try await cluster.kill(node)
        try await cluster.restart(node)
        try await cluster.wait(for: "resumes campaign=t round=1 step=\(step)", at: node)
      }
      try cluster.signal("mo-4", SIGCONT)
      try await cluster.wait(for: "round=1 step=done", at: "coordinator-1")

      let checkpoints = cluster.state("mo-4") + "/federation/trainer"
      #expect(try PrivateFile.isThere(checkpoints))
      try await people[3].lines("federation", "leave")
      #expect(try !PrivateFile.isThere(checkpoints))
      try await officer.lines("campaign", "resume", "t")
      try await cluster.wait(for: "participation has ended", at: "mo-1")
      let rounds = try await people[0].lines("federation", "status")
      let rest = Array(owners.prefix(3))
      #expect(rounds.compactMap { $0["outcome"]?.text } == ["applied", "applied", "checked"])
      #expect(rounds.compactMap { $0["counted"]?.texts } == [owners, rest, rest])

      let out = cluster.directory.path("export")
      let export = try await officer.lines("campaign", "export", "t", "--out", out)[0]
      #expect(try #require(export["digest"]?.text) == rounds.last?["digest"]?.text)
      let audit = try await officer.lines("audit")
      #expect(audit.contains { $0["action"]?.text == "joined campaign" })

      let thief = try Thief(of: cluster.state("coordinator-1"), in: cluster)
      #expect(
        await thief.tries(KeyControlMethods.fetchKeys, .init(), at: "kce-1") == .permissionDenied)
      #expect(
        await thief.tries(MasterCloudMethods.listImages, .init(), at: "mcs-1") == .permissionDenied)
      let owner = try Thief(of: cluster.state("mo-1"), in: cluster)
      #expect(await owner.tries(FederationMethods.listCampaigns, .init(), at: "kce-1") != .ok)
    }
  }
}

extension TestCluster {
  fileprivate func wait(for text: String, at node: String) async throws {
    try await eventually { try log(node).contains(text) }
  }

  /// Gives an owner pictures, and returns the person who has accepted the terms for it.
  fileprivate func consent(at owner: String) async throws -> Person {
    let seed = UInt64(owners.firstIndex(of: owner) ?? 0)
    for index in 0..<16 {
      let folder = "\(owner)/c\(index % 2)"
      try PrivateFile.makeDirectory(directory.path(folder))
      let picture = Phantom.pngFile(seed: seed, index: index, side: 64)
      try directory.write("\(folder)/\(index).png", picture)
    }
    let file = "dev/config/\(owner).toml"
    try directory.write(
      file, text: directory.text(file) + "[training]\npictures = \"\(directory.path(owner))\"\n")
    try await restart(owner)
    let person = try administrator(of: owner)
    let offer = try await person.lines("federation", "show", "t")[0]
    try await person.lines("federation", "accept", "t", "--code", offer["code"]?.text ?? "")
    return person
  }
}
