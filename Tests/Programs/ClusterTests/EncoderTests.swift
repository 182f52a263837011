import Base
import Dicom
import Foundation
import ImageEncoder
import ImagePipeline
import ImageTestSupport
import Imaging
import Messages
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

  @Test func threeOwnersGetThePooledHead() async throws {
    let folder = try TemporaryDirectory("encoder")
    let model = try TestEncoder.model()
    let options = [
      "--owners", "3", "--masters", "1", "--training", "--encoder",
      try folder.write("e", model.file),
    ]
    try await TestCluster.run(slaves: 3, options: options) { cluster in
      let participants = Array(campaignParticipants.prefix(3))
      let terms = """
        {"name": "h", "purpose": "p", "contact": "c", "ends": "2099-12-31",
         "participants": \(participants),
         "classes": ["s0", "s1", "rare"], "weight_cap": 1000, "model_goes_to": "consortium",
         "head": {"label": "stain", "encoder": "\(model.version)"}, "hours": 1}
        """
      try await cluster.admin.lines("campaign", "start", folder.write("h.json", text: terms))
      let (own, learned) = try await storeFilms(in: cluster, model)
      // The owners of a development cluster have one site, so each contributes all pictures.
      let examples = participants.flatMap { _ in own }
      for site in participants.indices {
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
      #expect(head.pictures == 2400 && examples.count == 2400)
      #expect(zip(head.weights.values, pooled).map(-).length < 0.02 * pooled.length)

      try await cluster.restart(
        "mu-1", setting: "pooled_heads", to: "['\(folder.path("out/head.safetensors"))']")
      let query = try folder.write("query.png", TestEncoder.tinted(900))
      // The daemon offers no head until its index is complete again.
      try await cluster.eventually {
        try await cluster.admin.lines("query", query).last?["head"]?.text == "stain"
      }
      #expect(try await cluster.require(["sfmedir status"]).contains("campaign h; 3 classes"))

      let receipt = folder.path("receipt.txt")
      try await cluster.admin.lines("rm", "--erase", "--receipt", receipt, learned)
      let text = String(decoding: try folder.read("receipt.txt"), as: UTF8.self)
      #expect(text.contains("the pooled head of the campaign h (terms "))
    }
  }

  /// Stores films of two classes, and one of a class whose sole patient must stay out of the sums.
  /// Sums need 768 pictures, and these cost much less as frames than as files.
  ///
  /// - Returns: the pictures that count, and the id of one of their files.
  private func storeFilms(
    in cluster: TestCluster, _ model: EncoderModel
  ) async throws -> (examples: [LabelledPicture], id: String) {
    let paths = try (0...25).map {
      try cluster.directory.write("films/\($0 == 25 ? "rare" : "s\($0 % 2)")/\($0).dcm", film($0))
    }
    let lines = try await cluster.admin.lines(
      "upload", cluster.directory.path("films"), "-r", "--wait")
    try await cluster.require(["s0", "s1", "rare"].map { "sfmedir label films/\($0) stain=\($0)" })
    let ids = try paths.dropLast().map { path in
      try #require(lines.first { $0["path"]?.text == path }?["file_id"]?.text)
    }
    let owner = try Thief(of: cluster.state("mo-1"), in: cluster)
    let keys = try await owner.keys()
    let descriptor = try #require(Descriptor(bytes: .init(repeating: 0, count: 64)))
    var examples: [LabelledPicture] = []
    for record in try await owner.records() {
      guard let patient = ids.firstIndex(of: record.files[0].fileID.hex) else { continue }
      examples += try CaseView(record, keys: keys).embeddings(of: model.id).map {
        LabelledPicture(
          embedding: $0, descriptor: descriptor, patient: UInt64(patient), label: patient % 2)
      }
    }

    // The owner's embeddings are those of the encoder.
    let input = try PictureFile(film(0)).frame(0).encoderImage.fitted(side: 224)
    let tokens = VisionTransformer(model).tokens(of: input)
    let encoded = try #require(EncodedPicture(tokens: tokens, model.configuration))
    let expected = encoded.embedding.values.map { Float($0) }
    let distances = examples.filter { $0.patient == 0 }.map { example -> Float in
      zip(example.embedding.values, expected).map { Float($0) - $1 }.length
    }
    #expect(try #require(distances.min()) < 0.02 * expected.length)
    return (examples, ids[0])
  }

  /// A film of 32 phantoms. Its class is `patient % 2`, and shows only in a faint tint.
  private func film(_ patient: Int) -> [UInt8] {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.77.1.1.1", .instanceUID: "1.4.\(patient)",
      .modality: "ES", .patientID: "ID-\(patient)", .studyUID: "1.2.\(patient)",
      .seriesUID: "1.3.\(patient)", .photometricInterpretation: "RGB",
    ])
    let numbers: [DicomTag: Int] = [
      .samplesPerPixel: 3, .planarConfiguration: 0, .numberOfFrames: 32, .rows: 32, .columns: 32,
      .bitsAllocated: 8, .bitsStored: 8, .highBit: 7, .pixelRepresentation: 0,
    ]
    for (tag, value) in numbers { set.set(tag, value) }
    var pixels: [UInt8] = []
    for index in 32 * patient..<32 * (patient + 1) {
      for value in Phantom.slice(seed: 5, index: index, side: 32).image.reducedTo8Bits.samples {
        let grey = UInt8(min(value, 250))
        pixels.append(patient % 2 == 0 ? grey + 5 : grey)
        pixels.append(grey)
        pixels.append(patient % 2 == 0 ? grey : grey + 5)
      }
    }
    set.set(.pixelData, bytes: pixels)
    return set.file()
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
