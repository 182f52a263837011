import ArgumentParser
import Base
import ClusterClient
import Messages
import Terminal

struct UpgradeCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "upgrade",
    abstract: "Finish an upgrade: let the cluster use the new version's commands and formats.",
    discussion: """
      Run this when all daemons run the new version; 'sfmedir status' then asks for it. Until then \
      the cluster stays at its level, and you can go back to the old version. Afterwards a master \
      of the old version refuses to start, and the old 'sfmedir restore' refuses the archive.

      EXAMPLE
        sfmedir admin upgrade

      JSON: one line {"type":"upgrade"} with \(UpgradeClusterReply.keys).

      Exit codes: 0, also if there is nothing to raise; 69 a daemon is silent or runs an older \
      version.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let reply = try await master.call(
      MasterCloudMethods.upgradeCluster, Empty(), during: "raising the cluster's level")
    // Voters that are all older find nothing to raise.
    guard reply.level >= ClusterLevel.highest else {
      throw CommandFailure(
        .unavailable,
        "the cluster stays at level \(reply.level), because its masters run an older version",
        advice: "install this version on all machines, and restart the voters in turn")
    }
    output.emit("upgrade", reply)
    output.print(
      reply.level == reply.previousLevel
        ? "the cluster is at level \(reply.level), the highest that its version supports"
        : "the cluster's level was raised from \(reply.previousLevel) to \(reply.level)")
    return .success
  }
}
