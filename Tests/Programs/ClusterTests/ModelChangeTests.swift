import Base
import Foundation
import ImageTestSupport
import Testing

/// Owners and users restart with other model files.
extension EndToEndTests {
  @Test func ownersAndUsersRestartWithoutTheKeyControlEntity() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let file = "dev/config/mo-1.toml"
      let command = "seal_key_command = ['/usr/bin/printf', '%032d', '7']\n"
      let others = try cluster.directory.text(file).split(separator: "\n")
        .filter { !$0.hasPrefix("seal_key_file") }
      try cluster.directory.write(file, text: command + others.joined(separator: "\n"))
      try await cluster.restart("mo-1")

      for node in ["kce-1", "mo-1", "mu-1"] { try await cluster.kill(node) }
      let daemons = try ["mo", "mu"].map {
        try cluster.start(
          program: "sfmedir-\($0)", ["--config", cluster.directory.path("dev/config/\($0)-1.toml")])
      }
      defer { for daemon in daemons { daemon.killIfRunning() } }
      let folder = try await cluster.phantoms(1)
      try await cluster.eventually { try await cluster.admin.status("upload", folder) == 0 }
      let (path, id) = try #require(await cluster.upload(folder).first)
      try await cluster.eventually { try await cluster.admin.status("query", path) == 0 }
      #expect(try await cluster.admin.ids("query", path, "--by-code") == [id])
      #expect(try await cluster.get(id, like: path).isIdentical)
    }
  }

  @Test func modelsAndEncodersAreChanged() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let ids = try await cluster.upload(cluster.phantoms(4))
      try await aSiteChangesItsModelAndGoesBackWithoutLosingAPicture(cluster, ids)
      try await anEncoderIsChangedAndChangedBack(cluster, ids)
      try await aDaemonDoesNotStartWithACodeSpaceThatTheClusterLacks(cluster)
    }
  }

  private func aSiteChangesItsModelAndGoesBackWithoutLosingAPicture(
    _ cluster: TestCluster, _ ids: [String: String]
  ) async throws {
    let query = try #require(ids.keys.min())
    let other = try cluster.directory.write(
      "other.safetensors", TestImages.modelFile(bits: 32, metadata: ["code_space": "other"]))
    try await cluster.restart("kce-1", setting: "code_spaces", to: "['radiology-1', 'other']")
    for model in [other, TestCluster.modelPath] {
      try await cluster.restart("mu-1", setting: "model", to: "'\(model)'")
      try await cluster.eventually { try await cluster.backlogs("files_to_recode") == [0, 4] }
      #expect(try await cluster.admin.status("status") != 0)
      let status = try await cluster.follow(["sfmedir status 2>&1"]).text
      #expect(status.contains("may miss 4 files") && status.contains("different models"))
      for option in ["", "--by-code"] {
        let text = try await cluster.follow(["sfmedir query \(query) \(option) 2>&1"]).text
        #expect(text.contains("may have missed 4 files"))
      }

      try await cluster.restart("mo-1", setting: "model", to: "'\(model)'")
      try await cluster.eventually { try await cluster.backlogs("files_to_recode") == [0, 0] }
      try await cluster.expectToFind(ids)
    }
  }

  private func aDaemonDoesNotStartWithACodeSpaceThatTheClusterLacks(
    _ cluster: TestCluster
  ) async throws {
    let other = try cluster.directory.write(
      "third.safetensors", TestImages.modelFile(bits: 32, metadata: ["code_space": "third"]))
    for node in ["mo-1", "mu-1"] {
      try cluster.configure(node, setting: "model", to: "'\(other)'")
      let restart = try await cluster.run([
        "dev", "up", "--dir", cluster.directory.path("dev"), "--restart", node,
      ])
      #expect(restart.status != 0)
      #expect(try cluster.log(node).contains("add it to 'code_spaces'"))
    }
  }
}

extension TestCluster {
  fileprivate func configure(_ node: String, setting key: String, to value: String) throws {
    let file = "dev/config/\(node).toml"
    let others = try directory.text(file).split(separator: "\n").filter {
      !$0.hasPrefix("\(key) =")
    }
    try directory.write(file, text: "\(key) = \(value)\n" + others.joined(separator: "\n"))
  }

  /// Restarts a daemon with one changed setting, whose value is in TOML.
  func restart(_ node: String, setting key: String, to value: String) async throws {
    try configure(node, setting: key, to: value)
    try await restart(node)
  }

  /// Both kinds of search find all four pictures, and the query's own has the query's code.
  func expectToFind(_ stored: [String: String]) async throws {
    try #require(stored.count == 4)
    for path in [stored.keys.min(), stored.keys.max()].compactMap({ $0 }) {
      let found = try await admin.ids("query", path, "-k", "9")
      #expect(found.first == stored[path] && Set(found) == Set(stored.values))
      let byCode = try await admin.lines("query", path, "-k", "9", "--by-code")
      #expect(Set(byCode.compactMap { $0["file_id"]?.text }) == Set(stored.values))
      #expect(byCode.first { $0["file_id"]?.text == stored[path] }?["distance"]?.number == 0)
    }
  }

  /// A count in the status of the owner and in that of the user.
  func backlogs(_ key: String) async throws -> [Int] {
    try await run(["status"]).lines.compactMap { $0[key]?.number }.map { Int($0) }
  }
}
