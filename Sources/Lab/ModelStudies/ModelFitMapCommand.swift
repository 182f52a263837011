import ArgumentParser
import Base
import HashTraining
import ModelCommands
import Similarity
import Terminal

struct ModelFitMapCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "fit-map",
    abstract: "Fit the map that computes the descriptors of pictures.",
    discussion: """
      For contributors. The map is a constant of the descriptor format: after a change, stored \
      descriptors cannot be compared with new ones. The command fits it to the training pictures \
      of DIR. The build embeds the file of the example.

      EXAMPLE
        sfmedir-lab model fit-map --data pictures/ --out Sources/Pictures/CThumbnailMap/map.bin

      JSON: one line {"type":"map"} with path, pictures, dimensions, step, eigenvalues.

      Exit codes: 0 done; 65 invalid or too few pictures; 66 no such folder.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(help: ArgumentHelp("The folder of pictures.", valueName: "dir"), completion: .directory)
  var data: String

  @Option(help: ArgumentHelp("The file to write.", valueName: "file"))
  var out: String

  @Option(help: "Number of random pictures for the fit.") var pictures = 4000

  @Option(help: "Seed for the choice of pictures and their changes.") var seed: UInt64 = 1

  func validate() throws {
    guard (300...100_000).contains(pictures) else {
      throw ValidationError("--pictures must be 300 to 100000, not \(pictures)")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await runLongJob { try fit(output) }
  }

  private func fit(_ output: Output) throws -> ExitStatus {
    try OutputPaths.check([out])
    let folder = try PictureFolder(directory: data, split: .group, seed: seed)
    let set = try folder.load(
      side: Thumbnail.canvasSide, isCancelled: { Interruption.happened })
    let fit = try ThumbnailMap.fit(
      to: set, images: folder.trainingImages, limit: pictures, seed: seed)
    try Runtime.disk.write(fit.map.encoded, to: out, mode: AtomicFile.sharedMode)
    let count = min(pictures, folder.trainingImages.count)
    output.print(
      "\(out): \(fit.map.dimensions) dimensions, fitted to \(Units.count(count, "picture"))")
    output.emit([
      "type": "map", "path": .string(out), "pictures": JSONValue(count),
      "dimensions": JSONValue(fit.map.dimensions), "step": JSONValue(Double(fit.map.step)),
      "eigenvalues": .array(fit.eigenvalues.map { JSONValue(Double($0)) }),
    ])
    return .success
  }
}
