import ArgumentParser
import Base
import ClusterClient
import Imaging
import Terminal

struct PhantomCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "phantom",
    abstract: "Create synthetic brain-like pictures of four classes for tests and demos.",
    discussion: """
      Alternates between 8-bit PNG and 16-bit DICOM. The same seed gives identical files.

      --archive makes a DICOM series for each patient instead, and labels.csv with diagnoses and \
      reports for 'sfmedir label --import'.

      EXAMPLE
        sfmedir dev phantom --out phantoms/ --count 24 --seed 1
        sfmedir dev phantom --out archive/ --archive

      JSON: a line {"type":"file"} for each file with path, class, format, bytes.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(
    help: ArgumentHelp("Output folder; created if it does not exist.", valueName: "folder"))
  var out: String

  @Option(help: "Number of pictures, or of patients.") var count = 24

  @Flag(help: "Make series with patients, reports and diagnoses.") var archive = false

  @Option(help: "Seed for the pictures.") var seed: UInt64 = 1

  @Option(help: ArgumentHelp("Width and height.", valueName: "pixels"))
  var side = Phantom.defaultSide

  func validate() throws {
    try (1...100_000).check(count, of: "--count")
    try (16...4096).check(side, of: "--side", unit: " pixels")
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try Runtime.disk.createDirectories(out, mode: 0o755)
    var files = 0
    var bytes = 0
    var labels = CSVWriter.line(["accession", "diagnosis", "report"])
    func write(_ file: [UInt8], as name: String, _ index: Int, _ format: ImageFormat) throws {
      try Task.checkCancellation()
      try Runtime.disk.write(file, to: "\(out)/\(name)", mode: AtomicFile.sharedMode)
      files = files + 1
      bytes = bytes + file.count
      output.emit([
        "type": "file", "path": .string("\(out)/\(name)"),
        "class": .string(Phantom.phantomClass(index: index).rawValue),
        "format": .string(format.rawValue), "bytes": JSONValue(file.count),
      ])
    }
    for index in 0..<count {
      guard archive else {
        let (name, file) = Phantom.file(seed: seed, index: index, side: side)
        try write(file, as: name, index, Phantom.format(index: index))
        continue
      }
      let patient = PhantomCase(seed: seed, index: index)
      try Runtime.disk.createDirectories("\(out)/\(patient.accession)", mode: 0o755)
      for slice in 0..<PhantomCase.sliceCount {
        try write(
          patient.file(slice: slice, side: side), as: "\(patient.accession)/\(slice + 1).dcm",
          index, .dicom)
      }
      labels += CSVWriter.line([patient.accession, patient.diagnosis, patient.report])
    }
    if archive {
      try Runtime.disk.write(
        labels, to: "\(out)/labels.csv", mode: AtomicFile.sharedMode)
    }
    let patients = archive ? " of \(Units.count(count, "patient"))" : ""
    let pictures = Units.count(files, "picture") + patients
    output.print("\(out): \(pictures), \(Units.bytes(UInt64(bytes))), seed \(seed)")
    return .success
  }
}
