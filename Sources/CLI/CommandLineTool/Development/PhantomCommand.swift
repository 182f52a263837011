import ArgumentParser
import Base
import ClusterClient
import Imaging
import Terminal

struct PhantomCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "phantom",
    abstract: "Create synthetic brain-like images of four classes for tests and demos.",
    discussion: """
      Alternates between 8-bit PNG and 16-bit DICOM. The same seed gives identical files.

      EXAMPLE
        sfmedir dev phantom --out phantoms/ --count 24 --seed 1

      JSON: a line {"type":"file"} for each file with path, class, format, bytes.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(
    help: ArgumentHelp("Output folder; created if it does not exist.", valueName: "folder"))
  var out: String

  @Option(help: "Number of images.") var count = 24

  @Option(help: "Seed for the images.") var seed: UInt64 = 1

  @Option(help: ArgumentHelp("Width and height.", valueName: "pixels"))
  var side = Phantom.defaultSide

  func validate() throws {
    try (1...100_000).check(count, of: "--count")
    try (16...4096).check(side, of: "--side", unit: " pixels")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try Files.createDirectories(out)
    var bytes: UInt64 = 0
    for index in 0..<count {
      try Task.checkCancellation()
      let (name, file) = Phantom.file(seed: seed, index: index, side: side)
      let path = "\(out)/\(name)"
      try Files.write(file, to: path, mode: Files.sharedMode)
      bytes += UInt64(file.count)
      output.emit([
        "type": "file", "path": .string(path),
        "class": .string(Phantom.phantomClass(index: index).rawValue),
        "format": .string(Phantom.format(index: index).rawValue), "bytes": JSONValue(file.count),
      ])
    }
    output.print("\(out): \(Units.count(count, "picture")), \(Units.bytes(bytes)), seed \(seed)")
    return .success
  }
}
