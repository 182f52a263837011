import Base
import Foundation
import Imaging
import Messages
import Testing

/// Models are published, accepted, activated and rolled back with real daemons.
extension EndToEndTests {
  @Test func ownersAndUsersRestartWithoutTheKeyControlEntity() async throws {
    try await TestCluster.run(slaves: 3, options: ["--masters", "1"]) { cluster in
      let (rollout, file) = try (Rollout(cluster), "dev/config/mo-1.toml")
      let command = "seal_key_command = ['/usr/bin/printf', '%032d', '7']\n"
      try cluster.directory.write(file, text: command + cluster.directory.text(file))
      try await cluster.restart("mo-1")
      try await rollout.wait(for: sha256(contents(of: TestCluster.modelPath)).hex)
      let second = try await rollout.publish(rollout.variant(flipping: 0x1_0000))
      try await rollout.accept(second)
      try await rollout.model(["activate", second])
      try await rollout.wait(for: second)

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
      let records = try await Thief(of: cluster.state("mo-1"), in: cluster).call(
        MasterCloudMethods.listImages, .init(), at: "mcs-1"
      ).records
      #expect(records.first?.pictures[0].codes.first?.model == UInt64(second.prefix(16), radix: 16))
    }
  }

  @Test func modelsChangeUnderQueries() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let ids = try await cluster.upload(try await cluster.phantoms(4))
      let (path, rollout) = try (#require(ids.keys.min()), Rollout(cluster))
      @Sendable func query() async throws {
        for options in [[], ["--by-code"]] {
          let lines = try await cluster.lines(of: ["query", path, "-k", "4"] + options)
          #expect(lines.contains { $0["image_id"]?.text == ids[path] })
        }
      }
      func underQueries(_ arguments: [String]) async throws {
        let isOver = Locked(false)
        async let queries: Void = {
          repeat { try await query() } while !isOver.withLock({ $0 })
        }()
        let line = try? await rollout.model(arguments).last
        isOver.withLock { $0 = true }
        try await queries
        #expect(line?["following"]?.texts == ["mo-1", "mu-1"])
      }
      let packaged = sha256(Array(try Data(contentsOf: URL(filePath: TestCluster.modelPath)))).hex
      try await rollout.wait(for: packaged)

      let opposite = try rollout.variant(flipping: 0x8000_0000)
      #expect(try await rollout.refusal(["publish", opposite] + rollout.data) == "NotAdmitted")
      let second = try await rollout.publish(rollout.variant(flipping: 0x1_0000))
      #expect(try await cluster.run(["model", "accept", second] + rollout.data).status == 64)
      let early = try await rollout.model(["activate", second]).last
      #expect(early?["not_accepted"]?.texts == ["mo-1", "mu-1"])
      try await rollout.accept(second)
      try await rollout.wait(for: second)
      try await underQueries(["rollback"])
      try await rollout.wait(for: packaged)

      let third = try await rollout.publish(rollout.trained())
      try await rollout.accept(third)
      #expect(try await rollout.refusal(["activate", third]) == "FewerClasses")
      try await underQueries(["activate", third, "--drop-classes"])
      try await rollout.wait(for: third)
      try await query()
      try await rollout.model(["retire", "radiology-1"])
      try await cluster.restart("mu-1")
      try await query()
      try await rollout.wait(for: third)
      #expect(try !cluster.log("mu-1").contains("does not match"))
      let owner = try Thief(of: cluster.state("mo-1"), in: cluster)
      try await cluster.eventually {
        let codes = try await owner.records().flatMap { $0.pictures[0].codes }
        return codes.map(\.bits) == [8, 8, 8, 8]
      }
    }
  }
}

private struct Rollout {
  let cluster: TestCluster
  let data: [String]

  init(_ cluster: TestCluster) throws {
    self.cluster = cluster
    data = ["--data", cluster.directory.path("set"), "--attack-queries", "0"]
    for index in 0..<24 {
      let name = Phantom.phantomClass(index: index).rawValue
      let folder = "\(data[1])/\(index < 16 ? "train" : "test")/\(name)"
      try PrivateFile.makeDirectory(folder)
      // Each class has one picture, so that every model can tell some classes apart.
      try Data(Phantom.pngFile(seed: 7, index: index % 4, side: 64)).write(
        to: URL(filePath: "\(folder)/\(index).png"))
    }
  }

  @discardableResult
  func model(_ arguments: [String]) async throws -> [[String: JSONScalar]] {
    let outcome = try await cluster.run(["model"] + arguments)
    try #require(outcome.status == 0, "\(arguments): \(outcome.errors) \(outcome.lines)")
    return outcome.lines
  }

  func refusal(_ arguments: [String]) async throws -> String? {
    let errors = try await cluster.run(["model"] + arguments).errors.split(separator: "\n")
    return JSONScalar.object(String(errors.last ?? ""))?["reason"]?.text
  }

  func publish(_ file: String) async throws -> String {
    try #require(try await model(["publish", file] + data).last?["version"]?.text)
  }

  func accept(_ version: String) async throws {
    let lines = try await model(["accept", String(version.prefix(8)), "--yes"] + data)
    #expect(lines.count { $0["pictures"]?.text == "site" } == 2)
  }

  /// Waits until both daemons use the model and all images have its codes.
  func wait(for version: String) async throws {
    while true {
      let daemons = try await model(["status"]).filter { $0["type"]?.text == "daemon" }
      if daemons.map({ $0["version"]?.text }) == [version, version],
        daemons[0]["images_to_recode"]?.number == 0
      {
        return
      }
      try await Task.sleep(for: .milliseconds(200))
    }
  }

  /// The packaged model with these bits flipped in each parameter of its output layer.
  func variant(flipping bits: UInt32) throws -> String {
    var file = try Data(contentsOf: URL(filePath: TestCluster.modelPath))
    let start = 8 + file.withUnsafeBytes { $0.loadUnaligned(as: Int.self) }
    let header = try JSONSerialization.jsonObject(with: file[8..<start]) as? [String: [String: Any]]
    for name in ["head.fc.weight", "head.fc.bias"] {
      let range = try #require(header?[name]?["data_offsets"] as? [Int])
      for at in stride(from: start + range[0], to: start + range[1], by: 4) {
        for byte in 0..<4 { file[at + byte] ^= UInt8(truncatingIfNeeded: bits >> (8 * byte)) }
      }
    }
    return try cluster.directory.write("\(bits).safetensors", Array(file))
  }

  /// A tiny model with a code space of its own.
  func trained() async throws -> String {
    let out = cluster.directory.path("run")
    try await model([
      "train", "--data", data[1], "--split", "group", "--bits", "8", "--size", "32", "--depths",
      "1,1,1,1", "--dims", "4,4,8,8", "--epochs", "1", "--adversarial-epochs", "0", "--batch", "8",
      "--out", out,
    ])
    return "\(out)/clean-8.safetensors"
  }
}
