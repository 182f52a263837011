import ArgumentParser
import Base
import DeepHash
import HashTraining
import Imaging
import ModelCommands
import Terminal
import TrainingSteps

struct ModelAttackCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "attack",
    abstract:
      "Attack a picture, and show its search results before and after.",
    discussion: """
      The training pictures of --data are the database. With --towards, the attack moves the \
      picture's code towards that class. Otherwise it moves it away from the picture's own class: \
      --label, or the class in --data, or else the picture's own code.

      EXAMPLE
        sfmedir-lab model attack case.png --model run/adversarial-16.safetensors --data tmri/ \
      --towards glioma --montage attack.png

      JSON: one line {"type":"attack"} with model, image, towards, code, attacked_code, \
      bits_changed, linf, l2, mse, remarks (reasons why the model may not match --data), before \
      and after, lists of {rank, path, class, distance}.

      Exit codes: 0 done; 65 invalid pictures or model.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Argument(help: "The query picture.", completion: .file()) var image: String
  @Option(help: ArgumentHelp("The model.", valueName: "file")) var model: String
  @Option(help: ArgumentHelp("The folder of pictures.", valueName: "dir"), completion: .directory)
  var data: String
  @Option(
    help: ArgumentHelp("Code length, if the model supports several.", valueName: "count"))
  var bits: Int?
  @Option(help: ArgumentHelp("The class that the search should find instead.", valueName: "class"))
  var towards: String?
  @Option(help: ArgumentHelp("The picture's own class.", valueName: "class")) var label: String?
  @Option(
    help: "How to split --data: group or random (default: as in training).")
  var split: SplitProtocol?
  @Option(name: .customShort("k"), help: "Number of results.") var k = 5
  @Option(help: "Number of attack steps.") var steps = 100
  @Option(help: ArgumentHelp("Largest change of a pixel value.", valueName: "255ths")) var radius =
    8.0
  @Option(help: ArgumentHelp("Draw the results before and after as PNG.", valueName: "file"))
  var montage: String?
  @Option(
    help: ArgumentHelp(
      "Write the attacked picture as PNG, in the network's input size and rounded to 8 bits.",
      valueName: "file"))
  var out: String?
  @Option(help: "Seed for the starting point.") var seed: UInt64 = 5

  func validate() throws {
    guard towards == nil || label == nil else {
      throw ValidationError("--label and --towards exclude each other")
    }
    guard (1...50).contains(k), (1...10_000).contains(steps),
      RecipeSettings.pixelChanges.contains(radius)
    else {
      throw ValidationError("-k must be 1 to 50, --steps 1 to 10000, --radius 0.001 to 255")
    }
  }

  /// The hash code of a query, and the results of the search with it.
  private struct Found: Sendable {
    var code: HashCode
    /// The nearest pictures, with their classes.
    var results: [(path: String, name: String, distance: Int)]
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await runLongJob { try attack(output) }
    return .success
  }

  private func attack(_ output: Output) throws {
    try OutputPaths.check([montage, out], inputs: [image, model])
    let file = try ModelFile.read(model, bits: bits)
    try file.checkMakesCodes()
    guard let split = split ?? file.split else {
      throw CommandFailure(
        .badInput, "\(model) does not name its split", advice: "set it with --split")
    }
    let folder = try PictureFolder(directory: data, split: split, seed: file.splitSeed)
    let remarks = file.remarks(
      split: split, of: folder, dataset: data.absolutePath.lastPathPart)
    for remark in remarks { output.remark("\(model): \(printable(remark))") }
    let set = try folder.load(side: file.side, isCancelled: { Interruption.happened })
    let query = try PictureFiles.frame(ofFile: image).measured
    let pixels = ModelInput.pixels(query, side: file.side)
    let network = try TrainableNetwork(
      configuration: file.configuration, parameters: file.parameters, height: file.side,
      width: file.side, lanes: NetworkThreads.count())
    let stored = network.outputs(
      of: set, images: folder.trainingImages, isCancelled: { Interruption.happened })
    try ModelFile.checkAreNumbers(stored)
    let single = TrainingSet(
      labels: [0], classes: folder.classes, side: file.side
    ) { _, out in _ = out.initialize(from: pixels) }
    let before = try found(network.outputs(of: pixels), stored, folder)
    let (goal, direction) = try goal(before.code, folder, stored)
    var attack = HashAttack()
    attack.steps = steps
    attack.radius = Float(radius / 255)
    let moved = attack.run(
      against: network, on: single, images: [0], codes: [goal], direction: direction, seed: seed,
      isCancelled: { Interruption.happened })
    if Interruption.happened { throw CancellationError() }
    let after = try found(network.outputs(of: moved), stored, folder)
    try report(before, after, pixels: pixels, moved: moved, query, file.side, remarks, output)
  }

  private func found(
    _ outputs: [Float], _ stored: [Float], _ folder: PictureFolder
  ) throws -> Found {
    try ModelFile.checkAreNumbers(outputs)
    let code = HashCode(outputs: outputs)
    let distances = folder.trainingImages.enumerated().map { at, picture in
      let other = HashCode(outputs: stored[at * code.length..<(at + 1) * code.length])
      return (code.hammingDistance(to: other), picture)
    }
    return Found(
      code: code,
      results: distances.sorted { $0 < $1 }.prefix(k).map { distance, number in
        let picture = folder.pictures[number]
        return (picture.path, folder.classes[picture.label], distance)
      })
  }

  /// The target code, and whether to move towards it or away from it.
  private func goal(
    _ own: HashCode, _ folder: PictureFolder, _ stored: [Float]
  ) throws -> ([Float], HashAttack.Direction) {
    let labels = folder.trainingImages.map { folder.pictures[$0].label }
    func code(of name: String) throws -> [Float] {
      guard let number = folder.classes.firstIndex(of: name) else {
        throw CommandFailure(
          .badInput, "there is no class \(name)",
          advice: "the classes are " + folder.classes.joined(separator: ", "))
      }
      guard labels.contains(number) else {
        throw CommandFailure(
          .badInput, "the database has no picture of the class \(name), so the class has no code")
      }
      return CodeBuffer(
        values: stored.map { min(max($0, -1), 1) }, bits: own.length, labels: labels,
        classes: folder.classes.count
      ).mainstay[number]
    }
    if let towards { return (try code(of: towards), .towards) }
    if let label = label ?? knownClass(folder) { return (try code(of: label), .away) }
    return ((0..<own.length).map { own.bits >> UInt64($0) & 1 == 1 ? 1 : -1 }, .away)
  }

  /// Returns the class of the query if it is one of the folder's files, and nil otherwise.
  private func knownClass(_ folder: PictureFolder) -> String? {
    let name = image.lastPathPart
    return folder.pictures.first {
      $0.path.lastPathPart == name
        && Runtime.disk.isSame("\(folder.directory)/\($0.path)", image)
    }.map { folder.classes[$0.label] }
  }

  private func report(
    _ before: Found, _ after: Found, pixels: [Float], moved: [Float], _ query: GrayImage,
    _ side: Int, _ remarks: [String], _ output: Output
  ) throws {
    let differences = zip(moved, pixels).map { Double($0) - Double($1) }
    let square = differences.reduce(0) { $0 + $1 * $1 }
    let largest = differences.reduce(0) { max($0, abs($1)) }
    let changed = before.code.hammingDistance(to: after.code)
    func json(_ found: Found) -> JSONValue {
      .array(
        found.results.enumerated().map { rank, result in
          .object([
            "rank": JSONValue(rank + 1), "path": .string(result.path),
            "class": .string(result.name), "distance": JSONValue(result.distance),
          ])
        })
    }
    output.emit([
      "type": "attack", "model": .string(model), "image": .string(image),
      "towards": .string(towards ?? ""),
      "code": .string(before.code.description), "attacked_code": .string(after.code.description),
      "bits_changed": JSONValue(changed), "linf": .number(largest),
      "l2": .number(square.squareRoot()), "mse": .number(square / Double(differences.count)),
      "before": json(before), "after": json(after),
      "remarks": .array(remarks.map { .string($0) }),
    ])
    var table = Table([
      .init("rank", .right), .init("before"), .init("distance", .right), .init("after"),
      .init("distance", .right),
    ])
    func cell(_ found: Found, _ rank: Int) -> [String] {
      guard rank < found.results.count else { return ["", ""] }
      let result = found.results[rank]
      return ["\(result.name)  \(result.path)", "\(result.distance)"]
    }
    for rank in 0..<max(before.results.count, after.results.count) {
      table.add(["\(rank + 1)"] + cell(before, rank) + cell(after, rank))
    }
    output.print(table)
    output.print(
      "code \(before.code) became \(after.code): \(Units.count(changed, "bit")) changed; "
        + "largest pixel change "
        + "\(Units.fixed(largest * 255, digits: 1)) of 255, mean square "
        + "\(Units.fixed(square / Double(differences.count) * 255 * 255, digits: 1))"
    )
    let changedPicture = Self.image(moved, side)
    if let out { try Runtime.disk.write(PngEncoder.encode(changedPicture), to: out) }
    guard let montage else { return }
    try Runtime.disk.write(
      try sheet(before, after, differences, changedPicture, query, side), to: montage)
  }

  /// Draws a row for the query, one for the attacked picture, and their difference.
  private func sheet(
    _ before: Found, _ after: Found, _ differences: [Double], _ changed: GrayImage,
    _ query: GrayImage, _ side: Int
  ) throws -> [UInt8] {
    func card(_ picture: ShownImage?, band: String, title: String, note: String = "")
      -> CaseSheet.Card
    {
      var card = CaseSheet.Card(image: picture, title: title, note: note, detail: "")
      card.band = band
      card.placeholder = "Not available"
      return card
    }
    func cards(_ found: Found, band: String) -> [CaseSheet.Card] {
      found.results.prefix(CaseSheet.columns - 1).enumerated().map { rank, result in
        let bytes = try? Runtime.disk.read("\(data)/\(result.path)", maximumBytes: 256 << 20)
        return card(
          bytes.flatMap { PictureFiles.picture(of: $0) }, band: "RESULT \(rank + 1) \(band)",
          title: result.name, note: "distance \(result.distance)")
      }
    }
    let bits = Units.count(before.code.hammingDistance(to: after.code), "bit")
    let change = Self.image(differences.map { Float(0.5 + $0 * 255 / (2 * radius)) }, side)
    var cases = cards(before, band: "BEFORE")
    cases.append(
      card(
        ShownImage(changed), band: "ATTACKED QUERY",
        title: "\(bits) of \(before.code.length) changed"))
    cases += cards(after, band: "AFTER")
    cases.append(
      card(
        ShownImage(change), band: "THE CHANGE",
        title: "white: +\(Units.fixed(radius, digits: 0)) of 255"))
    return CaseSheet(
      query: card(ShownImage(query), band: "QUERY", title: image.lastPathPart),
      cases: cases,
      notes: [towards.map { "Attack towards \($0)." } ?? "Attack away from the query's code."]
    ).pngFile
  }

  private static func image(_ values: [Float], _ side: Int) -> GrayImage {
    GrayImage(
      width: side, height: side, bitsPerSample: 8,
      samples: values.map { UInt16((min(max($0, 0), 1) * 255).rounded()) })
  }
}
