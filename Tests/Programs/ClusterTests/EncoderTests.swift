import Base
import Foundation
import ImageEncoder
import ImageTestSupport
import Imaging
import Similarity
import TestScheduling
import TestSupport
import Testing

/// Encoders and heads with real daemons.
extension EndToEndTests {
  func anEncoderIsChangedAndChangedBack(
    _ cluster: TestCluster, _ ids: [String: String]
  ) async throws {
    let path = try #require(ids.keys.min())
    func encoder() async throws -> String? {
      let lines = try await cluster.admin.lines("query", path, "-k", "4")
      #expect(lines.first { $0["file_id"] != nil }?["file_id"]?.text == ids[path])
      return lines.compactMap { $0["encoder"]?.text }.first
    }
    for seed: UInt64 in [1, 2, 1] {
      let file = try cluster.directory.write("\(seed).file", TestEncoder.model(seed: seed).file)
      try await cluster.restart("mu-1", setting: "encoder", to: "'\(file)'")
      try await cluster.eventually { try await cluster.backlogs("files_to_embed") == [0, 4] }
      #expect(
        try await cluster.follow(["sfmedir status 2>&1"]).text.contains("different encoders"))
      try await cluster.restart("mo-1", setting: "encoder", to: "'\(file)'")
      try await cluster.eventually { try await cluster.backlogs("files_to_embed") == [0, 0] }
      #expect(try await encoder() == "test-\(seed)")
    }
  }

  @Test func fourOwnersGetThePooledHead() async throws {
    let folder = try TemporaryDirectory("encoder")
    let model = try TestEncoder.model()
    let options = [
      "--owners", "4", "--masters", "1", "--training", "--encoder",
      try folder.write("e", model.file),
    ]
    try await TestCluster.run(slaves: 3, options: options) { cluster in
      let terms = """
        {"name": "h", "purpose": "p", "contact": "c", "ends": "2099-12-31",
         "participants": \(campaignParticipants),
         "classes": ["s0", "s1", "rare"], "weight_cap": 1000, "model_goes_to": "consortium",
         "head": {"label": "stain", "encoder": "\(model.version)"}, "hours": 1}
        """
      try await cluster.admin.lines("campaign", "start", folder.write("h.json", text: terms))
      var examples: [LabelledPicture] = []
      for (site, owner) in campaignParticipants.enumerated() {
        let person = cluster.administrator(of: site + 1)
        // The class with one patient must stay out of the sums.
        for (label, count) in [("s0", 96 + site), ("s1", 98), ("rare", 1)] {
          try Runtime.disk.createDirectories(folder.path(owner + label))
          for number in 0..<count {
            let index =
              2 * (100 * site + number + (label == "rare" ? 99 : 0)) + (label == "s0" ? 0 : 1)
            try folder.write("\(owner)\(label)/\(index).png", TestEncoder.tinted(index))
            if label != "rare" { examples.append(try Self.example(index, model)) }
          }
          try await person.lines(
            "upload", folder.path(owner + label), "-r", "--label", "stain=\(label)", "--wait")
        }
      }
      // The owners of a development cluster have one site, so each contributes all pictures.
      examples = campaignParticipants.flatMap { _ in examples }
      for site in campaignParticipants.indices {
        let person = cluster.administrator(of: site + 1)
        let check = try await person.run(["federation", "check", "h"]).lines[0]
        let code = try #require(check["obstacle"]?.text?.split(separator: "\"").dropFirst().first)
        try await cluster.restart("mo-\(site + 1)", setting: "approved_head", to: "'\(code)'")
        let offer = try await person.lines("federation", "show", "h")[0]
        try await person.lines("federation", "accept", "h", "--code", offer["code"]?.text ?? "")
      }
      try await cluster.eventually {
        try cluster.log("participant-1").contains("participation has ended")
      }
      try await cluster.admin.lines("campaign", "export", "h", "--out", folder.path("out"))
      let head = try PooledHead(file: folder.read("out/head.safetensors")).head
      let pooled = try #require(HeadSums(examples, classes: 3).solve()).values
      #expect(head.pictures == examples.count)
      #expect(zip(head.weights.values, pooled).map(-).length < 0.02 * pooled.length)

      try await cluster.restart(
        "mu-1", setting: "pooled_heads", to: "['\(folder.path("out/head.safetensors"))']")
      let query = try folder.write("query.png", TestEncoder.tinted(900))
      // The daemon offers no head until its index is complete again.
      try await cluster.eventually {
        try await cluster.admin.lines("query", query).last?["head"]?.text == "stain"
      }
      #expect(try await cluster.require(["sfmedir status"]).contains("campaign h; 3 classes"))

      let learned = try await cluster.admin.ids("query", folder.path("participant-1s0/0.png"))[0]
      let receipt = folder.path("receipt.txt")
      try await cluster.admin.lines("rm", "--erase", "--receipt", receipt, learned)
      let text = String(decoding: try folder.read("receipt.txt"), as: UTF8.self)
      #expect(text.contains("the pooled head of the campaign h (terms "))
    }
  }

  private static func example(_ index: Int, _ model: EncoderModel) throws -> LabelledPicture {
    let input = try PictureFile(TestEncoder.tinted(index)).frame(0).encoderImage.fitted(side: 224)
    let tokens = VisionTransformer(model).tokens(of: input)
    return LabelledPicture(
      embedding: try #require(EncodedPicture(tokens: tokens, model.configuration)).embedding,
      descriptor: try #require(Descriptor(bytes: .init(repeating: 0, count: 64))),
      patient: UInt64(index), label: index % 2)
  }

  @Test(arguments: [
    ("whole", 0), ("interrupted", 0), ("broken", 69), ("other", 65), ("none", 69), ("proxy", 0),
    ("loop", 69),
  ])
  func onlyACompleteAndGenuineDownloadIsKept(fault: String, status: Int32) async throws {
    let folder = try TemporaryDirectory("hub")
    try folder.write("config.json", text: TestEncoder.settings)
    try folder.write("model.safetensors", TestEncoder.weights())
    let hub = URL(filePath: #filePath).deletingLastPathComponent().path + "/hub.py"
    let fetch = [try TestCluster.program("sfmedir"), "model", "fetch", "a/b", "--out"]
    let ended = try await runProgram(
      "/usr/bin/python3", [hub, folder.path, fault] + fetch + [folder.path("out/encoder")])
    #expect(ended.status == status, "\(String(decoding: ended.errors, as: UTF8.self))")
    let kept = try FileManager.default.contentsOfDirectory(atPath: folder.path("out"))
    #expect(kept == (status == 0 ? ["encoder"] : []))
  }
}
