import ArgumentParser
import Base
import DeepHash
import HashTraining
import Terminal

struct ModelCompactCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "compact",
    abstract: "Write a model in half precision if its codes stay the same.",
    discussion: """
      Computes the codes of all pictures in --data with both models. If some codes differ, writes \
      nothing, because codes of the two models would not be comparable.

      Models with different code lengths from the same training share all layers except for the \
      last. Given together, they become one file. --bits extracts one length from such a file, as \
      daemons need it.

      EXAMPLE
        sfmedir-learn model compact run/clean-16.safetensors --data tmri/ --out small.safetensors
        sfmedir-learn model compact run/adversarial-*.safetensors --data tmri/ --out all.safetensors
        sfmedir-learn model compact all.safetensors --bits 32 --data tmri/ --out 32.safetensors

      JSON: one line {"type":"compact"} with models, heads, path, size_bytes, compact_size_bytes, \
      pictures, changed (number of pictures whose code changes), largest_output_change, written, \
      remarks (reasons why the model may not match --data).

      Exit codes: 0 written; 1 codes would change; 65 invalid pictures or model.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Argument(help: "Model files.", completion: .file(extensions: ["safetensors"]))
  var models: [String]
  @Option(help: ArgumentHelp("The folder of pictures.", valueName: "dir"), completion: .directory)
  var data: String
  @Option(
    help: "How to split --data; all pictures are compared anyway (default: as in training).")
  var split: SplitProtocol?
  @Option(help: ArgumentHelp("The file to write.", valueName: "file")) var out: String
  @Option(help: ArgumentHelp("Extract this code length.", valueName: "count"))
  var bits: Int?
  @Flag(help: "Keep single precision, to join or split models.")
  var single = false
  @Option(
    help: ArgumentHelp("Write the model even if up to this many codes change.", valueName: "count"))
  var allow = 0

  func validate() throws {
    guard allow >= 0 else { throw ValidationError("--allow must be 0 or more") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await runLongJob { try compact(output) }
  }

  private func compact(_ output: Output) throws -> ExitStatus {
    // The output may replace an input: models are read completely first.
    try OutputPaths.check([out])
    var sizeBytes = 0
    let file = try ModelFile.joined(
      models.map { path in
        let (model, bytes) = try ModelFile.read(path)
        sizeBytes += bytes.count
        let chosen = try bits.map { try model.only(bits: $0, path) } ?? model
        try chosen.withProjection(0).checkMakesCodes()
        return chosen
      })
    let division = split ?? file.split ?? .random
    let folder = try PictureFolder(directory: data, split: division, seed: file.splitSeed)
    let remarks = file.remarks(
      split: division, of: folder, dataset: data.absolutePath.lastPathPart)
    for remark in remarks { output.remark("\(models[0]): \(printable(remark))") }
    let set = try folder.load(side: file.side, isCancelled: { Interruption.happened })
    let compact = try CompactModel(
      file, precision: single ? .single : .half, comparedOn: set, lanes: NetworkThreads.count(),
      isCancelled: { Interruption.happened })
    let isWritten = compact.changed.count <= allow
    if isWritten { try Runtime.disk.write(compact.bytes, to: out, mode: AtomicFile.sharedMode) }
    output.emit([
      "type": "compact", "models": JSONValue(models),
      "heads": .array(file.codeLengths.map { JSONValue($0) }), "path": .string(out),
      "size_bytes": JSONValue(sizeBytes),
      "compact_size_bytes": JSONValue(compact.bytes.count),
      "pictures": JSONValue(compact.pictures), "changed": JSONValue(compact.changed.count),
      "largest_output_change": .number(Double(compact.largestChange)),
      "written": .bool(isWritten), "remarks": JSONValue(remarks),
    ])
    output.print(
      "\(Units.bytes(UInt64(sizeBytes))) -> \(Units.bytes(UInt64(compact.bytes.count))); "
        + "of \(Units.count(compact.pictures, "picture")) \(compact.changed.count) codes changed, "
        + "the largest change of an output is "
        + "\(Units.fixed(Double(compact.largestChange), digits: 4))"
    )
    guard !isWritten else { return .success }
    for image in compact.changed.prefix(5) {
      output.print("  \(printable(folder.pictures[image].path))")
    }
    throw CommandFailure(
      .someFailed,
      "\(Units.count(compact.changed.count, "code")) would change; nothing was written",
      advice:
        "keep single precision with --single, or allow changes with --allow")
  }
}
