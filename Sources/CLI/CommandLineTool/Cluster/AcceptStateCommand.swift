import ArgumentParser
import Base
import ClusterClient
import Messages
import Terminal

struct NodeAcceptStateCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "accept-state",
    abstract:
      "Accept masters that were restored from an older backup; later changes are lost.",
    discussion: """
      Masters that were restored from an older backup refuse all calls, and 'sfmedir status' \
      reports that. If a newer backup exists, restore that one instead. This command loses all \
      files that were stored after the backup was made; upload them again.

      EXAMPLE
        sfmedir admin node accept-state --yes

      JSON: one line {"type":"accepted"}.

      Exit codes: 0; 64 without --yes; 69 the state is not an older backup, or no master leads.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Flag(help: "Confirm the loss of everything stored after the backup.") var yes = false

  func validate() throws {
    guard yes else {
      throw ValidationError(
        "This loses all files that were stored after the backup was made. Confirm with --yes.")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    _ = try await master.call(
      MasterCloudMethods.acceptState, Empty(), during: "accepting the restored state")
    output.emit(["type": "accepted"])
    output.print("the masters serve again with the restored state")
    return .success
  }
}
