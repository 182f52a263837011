import Base
import Foundation
import Imaging
import Messages
import Similarity
import SiteMessages
import TestScheduling
import Testing

let campaignParticipants = (1...4).map { "participant-\($0)" }
let campaignTerms = """
  {"name": "t", "purpose": "p", "contact": "c", "ends": "2099-12-31",
   "participants": \(campaignParticipants),
   "classes": ["c0", "c1"], "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, 8]},
   "input_side": 32, "bits": 16, "begins_with": 1, "aggregation": "secure", "veto_loss": 1,
   "stages": [{"name": "clean", "rounds": 2, "local_epochs": 1, "batch": 8}],
   "weight_cap": 100, "model_goes_to": "consortium", "hours": 1}
  """

/// A whole campaign with real daemons and trainers. `make check WHAT=federation` has the real
/// network.
extension EndToEndTests {
  @Test func aCampaignSurvivesCrashesAndASiteSwitchesToItsModelAndBack() async throws {
    let options = ["--owners", "4", "--masters", "1", "--training"]
    try await TestCluster.run(slaves: 3, options: options) { cluster in
      var stored = try await cluster.upload(cluster.phantoms(3))
      let trained = try await cluster.runCampaign()
      let figures = try await cluster.admin.lines("federation", "measure", trained)
      #expect(try #require(figures.first?["queries"]?.number) > 0)

      let spaces = try [TestCluster.modelPath, trained].map { try HashModel(path: $0).codeSpace }
      try await cluster.restart("kce-1", setting: "code_spaces", to: "\(spaces)")
      try await cluster.switchModel(to: trained, pictures: 3)
      stored.merge(try await cluster.upload(cluster.phantoms(1, seed: 2))) { old, _ in old }
      try await cluster.expectToFind(stored)
      try await cluster.switchModel(to: TestCluster.modelPath, pictures: 4)
      try await cluster.expectToFind(stored)

      let actions = Set(try await cluster.admin.lines("audit").compactMap { $0["action"]?.text })
      #expect(actions.isSuperset(of: ["joined campaign", "accepted terms"]))
      for node in ["coordinator-1", "participant-1"] {
        let thief = try Thief(of: cluster.state(node), in: cluster)
        let answers = await [
          thief.tries(KeyControlMethods.fetchKeys, .init(), at: "kce-1"),
          thief.tries(MasterCloudMethods.listFiles, .init(), at: "mcs-1"),
          thief.tries(ImageOwnerMethods.listEntries, .init(), at: "mo-1"),
        ]
        #expect(answers.allSatisfy { $0 == .permissionDenied }, "\(node): \(answers)")
      }

      let learned = try await cluster.admin.ids(
        "upload", cluster.directory.path("participant-1/c0"), "-r")
      let receipt = cluster.directory.path("receipt.txt")
      let erased = try await cluster.run(
        ["rm", "--erase", "--receipt", receipt] + learned.prefix(4))
      try #require(erased.status == 0, erased.comment)
      let text = String(decoding: try cluster.directory.read("receipt.txt"), as: UTF8.self)
      #expect(text.contains("the models of the campaign t (terms ") && !text.contains("perhaps"))
    }
  }
}

extension TestCluster {
  /// Two daemons crash in the first round, and a site leaves after it. Returns the model's path.
  fileprivate func runCampaign() async throws -> String {
    try await admin.lines("campaign", "start", directory.write("t.json", text: campaignTerms))
    try await admin.lines("campaign", "pause", "t")
    for site in 1...4 { try await consent(at: site) }

    // The round waits for the stopped participant, so both crashes are within it.
    try signal("participant-4", SIGSTOP)
    try await admin.lines("campaign", "resume", "t")
    try await admin.lines("campaign", "pause", "t")
    for (node, step) in [("coordinator-1", "joining"), ("participant-1", "joined")] {
      try await wait(for: "step saved campaign=t round=1 step=\(step)", at: node)
      try await kill(node)
      try await restart(node)
      try await wait(for: "resumes campaign=t round=1 step=\(step)", at: node)
    }
    try signal("participant-4", SIGCONT)
    try await wait(for: "round=1 step=done", at: "coordinator-1")

    let checkpoints = state("participant-4") + "/federation/trainer"
    #expect(try Runtime.disk.contains(checkpoints))
    try await administrator(of: 4).lines("federation", "leave")
    #expect(try !Runtime.disk.contains(checkpoints))
    try await admin.lines("campaign", "resume", "t")
    try await wait(for: "participation has ended", at: "participant-1")
    let rounds = try await admin.lines("federation", "status")
    let rest = Array(campaignParticipants.prefix(3))
    #expect(rounds.compactMap { $0["outcome"]?.text } == ["applied", "applied", "checked"])
    #expect(rounds.compactMap { $0["counted"]?.texts } == [campaignParticipants, rest, rest])

    let export = try await admin.lines("campaign", "export", "t", "--out", directory.path("out"))[0]
    #expect(try #require(export["digest"]?.text) == rounds.last?["digest"]?.text)
    return try #require(export["path"]?.text)
  }

  private func wait(for text: String, at node: String) async throws {
    try await eventually { try log(node).contains(text) }
  }

  /// Gives a participant pictures, and accepts the terms for it.
  private func consent(at site: Int) async throws {
    let node = "participant-\(site)"
    for index in 0..<56 {
      let folder = "\(node)/c\(index % 2)"
      try Runtime.disk.createDirectories(directory.path(folder))
      let picture = Phantom.pngFile(seed: UInt64(site), index: index, side: 64)
      try directory.write("\(folder)/\(index).png", picture)
    }
    try await restart(node, setting: "training.pictures", to: "'\(directory.path(node))'")
    let person = administrator(of: site)
    let offer = try await person.lines("federation", "show", "t")[0]
    try await person.lines("federation", "accept", "t", "--code", offer["code"]?.text ?? "")
  }

  /// Returns when the owners have re-coded all pictures, and the user has their new codes.
  fileprivate func switchModel(to path: String, pictures: Int) async throws {
    try await restart("mu-1", setting: "model", to: "'\(path)'")
    try await eventually { try await backlogs("files_to_recode") == [0, 0, 0, 0, pictures] }
    for number in 1...4 { try await restart("mo-\(number)", setting: "model", to: "'\(path)'") }
    try await eventually { try await backlogs("files_to_recode") == [0, 0, 0, 0, 0] }
  }
}
