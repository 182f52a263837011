import Base
import ClusterClient
import Dicom
import Enrollment
import Foundation
import LearningMessages
import LearningPolicy
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

/// What the members of one site can do to another one.
@Suite(.calls, .serialized) struct SiteIsolationTests {
  /// The gateway has a fixed port, so it runs only in the full check.
  private static let daemons =
    ["kce-1", "mcs-1", "mcs-2", "witness-1", "scs-1", "mo-1", "mu-1", "web-1"]
    + ["coordinator-1", "participant-1"] + (SafetyCheck.isFull ? ["gateway-1"] : [])
  private static let options =
    [TestCluster.withWeb, "--training"] + (SafetyCheck.isFull ? ["--pacs"] : [])

  /// Requests that aim at the site "main" and at the cluster.
  private func targets(_ record: ObjectRecord, campaign: [UInt8]) -> [[String: String]] {
    let id = "\"\(record.files[0].fileID.hex)\""
    let object = "\"\(record.objectID.hex)\""
    let rows = record.rows.map { row in
      var row = row
      row.version += 1
      return JSONObject(of: row).line
    }
    let target = "{\"id\": \(id)}"
    let common = [
      "file_id": id, "id": id, "object_id": object, "object_ids": "[\(object)]",
      "names": "[\(object)]", "target": target, "targets": "[\(target)]",
      "changes": #"[{"target": \#(target), "labels": [{"key": "a", "value": "b"}]}]"#,
      "commit_id": id, "rows": "[\(rows.joined(separator: ", "))]",
      "digits": id, "receiver": "\"north\"", "accepts": "true", "version": "1",
      "new_name": "\"loot\"", "lifetime_seconds": "600", "reason": "\"curious\"", "count": "10",
      "record": JSONObject(of: record).line, "withheld": "true",
      "campaign": "\"\(campaign.hex)\"",
    ]
    return [
      [
        "file_ids": "[\(id)]", "name": "\"mo-1\"", "collection": "\"main:research\"",
        "kind": "\"image\"",
      ],
      [
        "site": "\"main\"", "whole_site": "true", "name": "\"eve\"", "roles": "\"officer\"",
        "kind": "\"index\"",
      ],
      [
        "unknown_shadows": "true", "name": "\"north/mcs-9\"", "roles": "\"mcs\"",
        "kind": "\"authority\"",
      ],
      ["name": "\"operator-1\"", "kind": "\"threshold\""],
      ["name": "\"north/boss\"", "roles": "\"operator\""], ["name": "\"scs-1\""],
      ["name": "\"t\"", "history_of": id], ["since_milliseconds": "1"],
    ].map { $0.merging(common) { own, _ in own } }
  }

  /// Everything that "main" and the cluster have.
  private func world(_ cluster: TestCluster) async throws -> [String] {
    var facts: [String] = []
    let lists = ["grant list", "keys list", "member list", "quota"].map { "sfmedir admin \($0)" }
    for command in lists + ["sfmedir ls --all", "sfmedir-learn campaign status"] {
      facts += try await cluster.require(["\(command) --json"])
        .split(separator: "\n").filter { !$0.contains("north") }.map(String.init)
    }
    return facts + (try cluster.files(in: cluster.state("kce-1") + "/tokens"))
  }

  @Test func noRoleOfOneSiteCanDoAnythingToAnother() async throws {
    try await TestCluster.withSecondSite(options: Self.options) { cluster, north in
      try await cluster.admin.lines(
        "campaign", "start", cluster.directory.write("t.json", text: campaignTerms))
      try await cluster.admin.lines("collection", "add", "research")
      let folder = try await cluster.phantoms(1)
      let stored = try await cluster.admin.ids(
        "upload", folder, "--collection", "research", "--label", "patient=7")
      try await cluster.admin.lines("keys", "rotate", "index")
      let record = try await Thief(of: cluster.state("mo-1"), in: cluster).records()[0]
      let secrets = record.rows.map(\.sealed) + [record.pictures[0].sealedDescriptor]
      var thieves = try [north.stateDirectory, cluster.state("mo-2"), cluster.state("mu-2")].map {
        try Thief(of: $0, in: cluster)
      }
      for role in ["gateway", "web", "participant"] {
        let token = cluster.directory.path("\(role).join")
        try await north.lines("member", "add", "north/\(role)-2", "--role", role, "--out", token)
        thieves.append(try await Thief(joiningWith: token, in: cluster))
      }
      let campaign = try await thieves[0].call(
        FederationMethods.listCampaigns, Empty(), at: "coordinator-1"
      ).campaigns[0].id
      let before = try await world(cluster)

      var outcomes: [String: Set<String>] = [:]
      let requests = targets(record, campaign: campaign)
      var unimplemented: Set<[String]> = []
      for thief in thieves + [thieves[0]] {
        for method in thief.permittedMethods {
          for daemon in Self.daemons where !unimplemented.contains([method.name, daemon]) {
            for fields in requests {
              let (code, replies) = await thief.attempt(method, fields, at: daemon)
              let leaks = secrets.contains { replies[...].firstOffset(of: $0) != nil }
              #expect(!leaks, "\(method.name) at \(daemon)")
              if code != .unimplemented && code != .unavailable {
                outcomes[method.name, default: []].insert("\(code)")
              }
              if code == .unimplemented { unimplemented.insert([method.name, daemon]) }
              if [.unimplemented, .unavailable, .deadlineExceeded].contains(code) { break }
            }
          }
        }
        // The second turn of the officer finds its decisions signed.
        for id in try await north.lines("decision").compactMap({ $0["id"]?.text }) {
          try await north.lines("decision", "--sign", id)
        }
      }
      try await cluster.eventually {
        try await cluster.admin.lines("erasure").allSatisfy {
          $0["state"]?.text != "deleting"
        }
      }
      #expect(try await world(cluster) == before)
      for method in PermissionTable.learning.clusterWide {
        #expect(outcomes[method] == ["PERMISSION_DENIED"], "\(method)")
      }
      #expect(try await cluster.get(stored[0], like: cluster.files(in: folder)[0]).isIdentical)
      let entries = try await north.run(["audit"]).lines.filter { $0["type"]?.text == "entry" }
      #expect(!entries.isEmpty && !entries.contains { $0["site"]?.text == "main" })
      if SafetyCheck.isFull { printTable(outcomes) }
    }
  }

  private func printTable(_ outcomes: [String: Set<String>]) {
    print("table: | method | roles of a site that may call it | answers from outside the site |")
    for method in (registeredMethods + registeredSiteMethods + registeredLearningMethods).map(
      \.name)
    where PermissionTable.learning.methods.contains(method) {
      let roles =
        PermissionTable.learning.isOpen(method)
        ? ["anybody"]
        : PermissionTable.learning.roles(of: method).filter(\.servesOneSite).map(\.rawValue)
          .sorted()
      #expect(roles.isEmpty || outcomes[method] != nil, "no daemon has answered \(method)")
      let answers = outcomes[method]?.sorted().joined(separator: ", ") ?? "-"
      let callers = roles.isEmpty ? "none" : roles.joined(separator: ", ")
      print("table: | \(method.split(separator: ".").last ?? "") | \(callers) | \(answers) |")
    }
  }

  @Test func anOperatorAloneRemovesNoVoter() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let otto = try await cluster.person("otto", "operator")
      let leader = try await cluster.leader()
      let leaving = [leader == "mcs-1" ? "mcs-2" : "mcs-1", "witness-1"]
      for node in leaving { #expect(try await otto.status("node", "remove", node) == 75) }
      for id in try await cluster.admin.lines("decision").compactMap({ $0["id"]?.text }) {
        try await cluster.admin.lines("decision", "--sign", id)
      }
      // If the leadership has moved meanwhile, it must come back.
      try await otto.lines("node", "transfer", leader)
      for node in leaving { try await otto.lines("node", "remove", node) }
      try await cluster.eventually {
        try await cluster.admin.lines("member", "list").count {
          $0["revoked_by"]?.text?.isEmpty == false
        } == 2
      }
    }
  }
}
