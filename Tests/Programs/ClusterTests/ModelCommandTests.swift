import Foundation
import Glibc
import Imaging
import TestScheduling
import TestSupport
import Testing

/// The model commands on a folder of pictures, as a user runs them.
@Suite(.calls, .serialized) struct ModelCommandTests {
  private let directory: TemporaryDirectory
  private let sfmedir: String
  private var learn: String { sfmedir + "-learn" }
  private var pictures: String { directory.path("pictures") }

  /// Synthetic images of four classes: six training and two test images each.
  init() throws {
    directory = try TemporaryDirectory("model")
    sfmedir = try TestCluster.program("sfmedir")
    for index in 0..<32 {
      let name = Phantom.phantomClass(index: index).rawValue
      let folder = "\(pictures)/\(index < 24 ? "train" : "test")/\(name)"
      try FileManager.default.createDirectory(
        atPath: folder, withIntermediateDirectories: true)
      try Data(Phantom.pngFile(seed: 7, index: index, side: 32)).write(
        to: URL(filePath: "\(folder)/\(index).png"))
    }
  }

  /// - Parameter status: The expected exit statuses.
  @discardableResult
  private func run(
    _ arguments: [String], status: Set<Int32> = [0]
  ) async throws -> TestCluster.Outcome {
    let program = ["eval", "attack"].contains(arguments[0]) ? sfmedir + "-lab" : learn
    let outcome = TestCluster.Outcome(
      try await runProgram(program, ["model"] + arguments + ["--json"]))
    #expect(status.contains(outcome.status), "\(arguments): \(outcome.errors)")
    return outcome
  }

  private static let options = [
    "--split", "group", "--bits", "8,16", "--size", "32", "--depths", "1,1,1,1", "--dims",
    "8,8,8,8", "--epochs", "3", "--adversarial-epochs", "1", "--batch", "8", "--seed", "3",
  ]

  /// - Parameter more: Additional options; the last value of an option wins.
  @discardableResult
  private func train(
    _ more: [String] = [], status: Set<Int32> = [0]
  ) async throws -> TestCluster.Outcome {
    try await run(
      ["train", "--data", pictures] + Self.options + ["--out", directory.path("run")] + more,
      status: status)
  }

  /// Trains until the first epoch is reported, then sends a signal.
  /// - Parameter readsOn: If false, the reader closes the pipe first, like a closed terminal.
  /// - Returns: The exit status.
  private func trainUntil(_ signal: Int32, readsOn: Bool, _ more: [String]) throws -> Int32 {
    let process = Process()
    // Reset ignored signals, which a program would inherit, for example from nohup.
    process.executableURL = URL(filePath: "/usr/bin/env")
    process.arguments =
      ["--default-signal", learn, "model", "train", "--data", pictures] + Self.options + more
    let said = Pipe()
    process.standardOutput = said
    process.standardError = said
    // Limit the pipe to one page, so that the program blocks and cannot finish before the signal.
    let sizeOfPipe: Int32 = 1031  // F_SETPIPE_SZ, a macro that Swift does not import
    #expect(fcntl(said.fileHandleForWriting.fileDescriptor, sizeOfPipe, 4096) == 4096)
    try process.run()
    // Foundation may have closed it in `run`; closing it twice is harmless.
    try? said.fileHandleForWriting.close()
    let wait = Wait(for: "the training to report an epoch and to end", limit: Wait.programLimit)
    defer { wait.end() }
    let reader = said.fileHandleForReading
    var text = Data()
    while text.firstRange(of: Data("clean   1/200".utf8)) == nil {
      let more = reader.availableData
      if more.isEmpty { break }
      text += more
    }
    #expect(kill(process.processIdentifier, signal) == 0)
    if readsOn { _ = reader.readDataToEndOfFile() } else { try reader.close() }
    process.waitUntilExit()
    return process.terminationReason == .exit ? process.terminationStatus : -1
  }

  private func sizeBytes(_ name: String) throws -> Int { try directory.read(name).count }

  @Test func modelsAreJoinedAndSplit() async throws {
    let models = try await train().lines.filter { $0["type"]?.text == "model" }
    #expect(models.count == 4)
    // Each figure has its baselines: chance and pixels.
    for line in models {
      for key in ["map_at_100", "pixel_map_at_100", "shuffled_map_at_100"] {
        #expect(line[key]?.number.map { $0 > 0 && $0 <= 1 } == true, "\(key)")
      }
    }
    let parts = ["run/adversarial-8.safetensors", "run/adversarial-16.safetensors"]
    let joined = directory.path("all")
    let single = directory.path("one")
    let data = ["--data", pictures]

    let made = try await run(
      ["compact"] + parts.map { directory.path($0) } + data
        + ["--single", "--out", joined])
    #expect(made.lines.first?["pictures"]?.number == 32)
    #expect(made.lines.first?["changed"]?.number == 0)
    // The shared layers are stored once.
    #expect(try sizeBytes("all") < 2 * sizeBytes(parts[0]) * 3 / 4)

    // Extract one length in single precision: its codes must equal those of the trained network.
    try await run(["compact", joined, "--bits", "16"] + data + ["--single", "--out", single])
    func codes(_ model: String) async throws -> [String?] {
      var codes: [String?] = []
      for index in 24..<32 {
        let name = Phantom.phantomClass(index: index).rawValue
        let found = try await run(
          ["attack", "\(pictures)/test/\(name)/\(index).png", "--model", model]
            + data + ["--steps", "1"])
        codes.append(found.lines.first?["code"]?.text)
      }
      return codes
    }
    let expected = try await codes(directory.path(parts[1]))
    #expect(expected.allSatisfy { $0?.isEmpty == false })
    #expect(try await codes(single) == expected)

    // Half precision halves the size, which is reported.
    let half = try await run(
      ["compact", joined, "--bits", "16"] + data + ["--allow", "32", "--out", single])
    #expect(
      half.lines.first?["compact_size_bytes"]?.number == Double(try sizeBytes("one")))
    #expect(try sizeBytes("one") < sizeBytes(parts[1]) * 3 / 4)

    // A missing length, files from different trainings, and a file that is not a model.
    for inputs in [
      [joined, "--bits", "12"],
      [directory.path("run/clean-8.safetensors"), directory.path(parts[1])],
      ["\(pictures)/train/no-lesion/3.png"],
    ] { try await run(["compact"] + inputs + data + ["--out", single], status: [65]) }
  }

  /// Ctrl-C, `kill`, and a closed terminal.
  @Test func interruptedTrainingsContinueIdentically() async throws {
    // More lines than fit into the pipe.
    let epochs = ["--epochs", "200"]
    try await train(epochs)
    for (signal, readsOn) in [(SIGINT, true), (SIGTERM, true), (SIGINT, false), (SIGHUP, false)] {
      let name = "broken-\(signal)-\(readsOn)"
      let broken = epochs + ["--out", directory.path(name)]
      #expect(try trainUntil(signal, readsOn: readsOn, broken) == 130, "\(name)")
      #expect(throws: (any Error).self, "\(name)") {
        try directory.read("\(name)/clean-16.safetensors")
      }
      try await train(broken + ["--resume"])
      for model in ["clean-8", "clean-16", "adversarial-8", "adversarial-16"] {
        #expect(
          try directory.read("\(name)/\(model).safetensors")
            == directory.read("run/\(model).safetensors"), "\(name), \(model)")
      }
    }
  }

  @Test func attacksAreReported() async throws {
    try await train()
    let picture = "\(pictures)/test/no-lesion/27.png"
    let command = [
      "attack", picture, "--model", directory.path("run/clean-16.safetensors"), "--data",
      pictures, "-k", "3", "--steps", "20",
    ]
    let towards = try await run(
      command + [
        "--towards", "ring-lesion", "--montage", directory.path("attack.png"), "--out",
        directory.path("changed.png"),
      ])
    let line = try #require(towards.lines.first)
    #expect(line["type"]?.text == "attack")
    #expect(line["towards"]?.text == "ring-lesion")
    let largest = try #require(line["linf"]?.number)
    #expect(largest > 0.9 * 8 / 255 && largest < 8 / 255 + 1e-6)
    let before = line["code"]?.text
    let after = line["attacked_code"]?.text
    #expect((line["bits_changed"]?.number == 0) == (before == after))
    for name in ["attack.png", "changed.png"] {
      #expect(try directory.read(name).starts(with: [0x89, 0x50, 0x4E, 0x47]), "\(name)")
    }

    // The same seed gives the same result; an unknown class is refused.
    let again = try await run(command + ["--towards", "ring-lesion"])
    #expect(again.lines.first?["attacked_code"]?.text == after)
    #expect(again.lines.first?["linf"]?.number == largest)
    let unknown = try await run(command + ["--towards", "elbow"], status: [65])
    #expect(unknown.errors.contains("there is no class elbow"))
    // The folder knows the picture's class, so --label changes nothing.
    let away = try await run(command)
    let own = try await run(command + ["--label", "no-lesion"])
    #expect(away.lines.first?["l2"]?.number == own.lines.first?["l2"]?.number)
    let other = try await run(command + ["--label", "ring-lesion"])
    #expect(other.lines.first?["l2"]?.number != own.lines.first?["l2"]?.number)
  }

  /// Reasons why figures may be misleading are part of the results, not only on standard error.
  @Test func figuresForOtherPicturesHaveRemarks() async throws {
    try await train()
    let model = directory.path("run/clean-16.safetensors")
    let command = ["eval", model, "--attack-steps", "0", "--data"]
    func remarks(_ outcome: TestCluster.Outcome) -> [String] {
      outcome.lines.first?["remarks"]?.texts ?? []
    }
    let right = try await run(command + [pictures])
    #expect(right.lines.first?["map_at_100"]?.number != nil)
    #expect(
      !remarks(right).contains {
        $0.contains("trained on") || $0.contains("initial network")
      })

    let other = directory.path("others")
    try FileManager.default.copyItem(atPath: pictures, toPath: other)
    try FileManager.default.moveItem(
      atPath: "\(other)/train/no-lesion/3.png", toPath: "\(other)/test/no-lesion/3.png")
    let wrong = try await run(
      command + [other, "--markdown", directory.path("wrong.md")])
    #expect(remarks(wrong).contains { $0.contains("another split") })
    #expect(remarks(wrong).contains { $0.contains("this is 'others'") })
    #expect(try directory.text("wrong.md").contains("this is 'others'"))
    let image = "\(pictures)/test/no-lesion/27.png"
    for command in [
      ["compact", model, "--data", other, "--single", "--out", directory.path("c")],
      ["attack", image, "--model", model, "--data", other, "--steps", "1"],
    ] {
      #expect(try await remarks(run(command)).contains { $0.contains("others") })
    }

    // A network that learned test pictures of this split passes that on to its successors.
    try await train(["--split", "random", "--out", directory.path("leak")])
    let begin = directory.path("leak/clean-16.safetensors")
    try await train(["--bits", "16", "--init", begin, "--out", directory.path("heir")])
    let heir = try await run(
      ["eval", directory.path("heir/adversarial-16.safetensors")] + command.dropFirst(2)
        + [pictures])
    #expect(
      remarks(heir).contains { $0.contains("trained on 'pictures' with another split") })
  }

  @Test func neededFilesAreNotOverwritten() async throws {
    try await train()
    let model = directory.path("run/clean-16.safetensors")
    let before = try directory.read("run/clean-16.safetensors")
    let image = "\(pictures)/test/no-lesion/27.png"
    let both = directory.path("both")
    for command in [
      ["eval", model, "--data", pictures, "--figures", model],
      ["eval", model, "--data", pictures, "--markdown", both, "--plot", both],
      ["attack", image, "--model", model, "--data", pictures, "--out", image],
      [
        "attack", image, "--model", model, "--data", pictures, "--out", both, "--montage",
        both,
      ],
    ] { try await run(command, status: [64]) }
    #expect(try directory.read("run/clean-16.safetensors") == before)
    // The check comes before the work and before any result.
    let nowhere = try await run(
      [
        "attack", image, "--model", model, "--data", pictures, "--out",
        directory.path("nowhere/x.png"),
      ], status: [66, 74])
    #expect(nowhere.lines.isEmpty)

    // A finished training rewrites missing models of its last stage with identical bytes. Models of
    // the first stage are lost.
    let last = try directory.read("run/adversarial-8.safetensors")
    try FileManager.default.removeItem(
      atPath: directory.path("run/adversarial-8.safetensors"))
    try await train(["--resume"])
    #expect(try directory.read("run/adversarial-8.safetensors") == last)
    try FileManager.default.removeItem(atPath: model)
    #expect(try await train(["--resume"], status: [66]).errors.contains("train again"))
  }
}
