import ArgumentParser
import Base
import Installation
import RPC
import Terminal

struct InitCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "init",
    abstract: "Install a new archive on this server.",
    discussion: """
      It tests three or more stores, starts all daemons under systemd, and prints the recovery \
      sheet and a link to the page. Each store must be on another disk or at another provider. \
      It says which buckets lack Object Lock. It overwrites nothing. After an interruption, run \
      the same command again.

      Root gets all powers as the person admin, until two officers have joined.

      EXAMPLE
        sudo sfmedir init /mnt/a /mnt/b /mnt/c
        sudo sfmedir init https://s3.{a,b,c}.example/cases --credentials={a,b,c}.key

      JSON: a line {"type":"daemon"} for each daemon with node, role, address, config; one \
      {"type":"sheet"} with path; one {"type":"survival"} with lines; one {"type":"page"} with link.

      Exit codes: 0; 64 it is installed, a store is named twice, or stores share a disk or a \
      provider; 65 a store has an archive; 69 a bucket or a daemon fails; 77 you are not root.
      """)

  static let storeCounts = 3...16

  @Argument(help: ArgumentHelp("Folders, or URLs of S3 buckets.", valueName: "store"))
  var stores: [String] = []
  @OptionGroup var buckets: StoreOptions
  @OptionGroup var machine: MachineOptions
  @Option(help: "The cluster's name in all certificates.") var name = "hospital"
  @Flag(help: "Accept stores on one disk or at one provider, which can be lost together.")
  var trial = false
  @Flag(help: "Install only the key control entity. All other machines join.") var keysOnly = false
  @Option(help: ArgumentHelp("For Compose: prepare these volumes instead.", valueName: "folder"))
  var volumes: String?
  @OptionGroup var outputOptions: OutputOptions

  func validate() throws {
    guard Identity.isName(name) else { throw ValidationError("--name takes a-z, 0-9 and hyphens") }
    guard [!stores.isEmpty, keysOnly, volumes != nil].count(where: { $0 }) <= 1 else {
      throw ValidationError("stores, --keys-only and --volumes exclude each other")
    }
    guard keysOnly || volumes != nil || Self.storeCounts.contains(stores.count) else {
      throw ValidationError("name 3 to 16 folders or buckets; with three, one of them may be lost")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await ArchiveOptions.reporting {
      if let volumes {
        // The output of a container goes into a log, so it must not have the sheet.
        let sheet = try await ContainerVolumes(in: volumes, cluster: name).prepare(for: "sfmedir")
        output.emit(["type": "sheet", "path": .string(sheet)])
        output.print("the volumes are ready; the recovery sheet is \(sheet)")
        return .success
      }
      let stores = try buckets.stores(stores)
      if !trial { try SharedCarrier.refuse(among: stores) }
      var server = try await FirstServer(on: machine.open(output), stores: stores, cluster: name)
      let keyControl = try await server.begin()
      try keyControl.initializeOnce()
      try await Commissioning(server, stores: stores, output: output).run(
        sheet: keyControl.sheetPath)
      try await server.finish()
      return .success
    }
  }
}
