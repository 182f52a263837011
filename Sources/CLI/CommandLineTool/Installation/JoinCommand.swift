import ArgumentParser
import Base
import Installation
import Terminal

struct JoinCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "join",
    abstract: "Add this machine to a running cluster.",
    discussion: """
      It starts the daemons that an officer has admitted with 'sfmedir admin member add', and \
      deletes the join file. The other machines learn their addresses, and need no change. After \
      an interruption, run the same command again.

      EXAMPLE
        sudo sfmedir join b.join
        sudo sfmedir join c.join --store /mnt/cases --address c.hospital.example

      JSON: a line {"type":"daemon"} for each daemon with node, role, address, config.

      Exit codes: 0; 64 the machine has such a daemon; 65 the store is in use; 69 the cluster, the \
      bucket or a daemon fails; 77 the token is used or has expired, or you are not root.
      """)

  @Argument(help: "The join file of this machine.") var joinFile: String
  @Option(help: "The folder or the bucket of its slave (default: the slave's state folder).")
  var store: String?
  @Flag(help: "Use the store of a lost slave that had the same name.") var takeOver = false
  @OptionGroup var buckets: StoreOptions
  @OptionGroup var machine: MachineOptions
  @OptionGroup var outputOptions: OutputOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    try await ArchiveOptions.reporting {
      let store = try buckets.stores(store.map { [$0] } ?? []).first
      for remark in try await machine.open(output).join(joinFile, store: store, takesOver: takeOver)
      {
        output.print(remark)
      }
      return .success
    }
  }
}
