import ArgumentParser
import Base
import DaemonSupport
import MasterCloud

@main
struct MasterCommand: AsyncParsableCommand {
  static func main() async {
    ProcessProtection.begin()
    await main(nil)
  }

  static let configuration = CommandConfiguration(
    commandName: "sfmedir-mcs",
    abstract:
      "Run a master cloud server: it places shadows, searches masked codes and rebuilds files.",
    discussion: """
      Two masters need a witness, which stores their log but serves no clients. Initialize each \
      node once, before its first start, with --initialize. If a node's disk is lost, never \
      initialize that node again. Replace it ('sfmedir admin node replace') with a node that has \
      another name, and initialize the new one with --initialize --join. If most voters are lost, \
      'sfmedir restore' rebuilds a master from the slaves.

      Example:
        sfmedir-mcs --config /etc/sfmedir/mcs.toml --initialize
        sfmedir-mcs --config /etc/sfmedir/mcs.toml
        sfmedir-mcs --config /etc/sfmedir/witness.toml --witness

      \(ExitStatus.help)
      """,
    version: Build.version)

  @Option(name: .long, help: "The configuration file, TOML.")
  var config: String

  @Flag(name: .long, help: "Check the configuration, and exit.")
  var check = false

  @Flag(name: .long, help: "Run as the witness in the configuration.")
  var witness = false

  @Flag(name: .long, help: "Create this node's log and exit. Do this once for each node.")
  var initialize = false

  @Flag(
    name: .long, help: "With --initialize: join an existing cluster ('sfmedir admin node add').")
  var join = false

  @Option(
    name: .long,
    help: ArgumentHelp(
      "Set the term of this node's log and exit. All voters must be stopped and get the same term.",
      valueName: "term"))
  var setTerm: UInt64?

  func validate() throws {
    guard setTerm == nil || !(initialize || check) else {
      throw ValidationError("--set-term cannot be combined with --initialize or --check")
    }
    guard initialize || !join else { throw ValidationError("--join requires --initialize") }
    guard !(initialize && check) else {
      throw ValidationError("--check cannot be combined with --initialize")
    }
  }

  func run() async throws {
    let status = await NodeDaemon.main(config, check: check) {
      let settings = try MasterSettings(path: config, isWitness: witness)
      let common = settings.common
      // Nothing but the log's files is written below.
      let owner = initialize || setTerm != nil ? FolderOwner.act(in: common.stateDirectory) : nil
      defer { owner?.stop() }
      if initialize {
        try await settings.initialize(joins: join)
        print("\(common.node): log initialized")
        return nil
      }
      if let setTerm {
        let (before, last) = try await ConsensusFolder.setTerm(
          setTerm, in: common.stateDirectory, cluster: common.cluster, node: common.node)
        print(
          "\(common.node): term set from \(before) to \(setTerm); the log ends in term \(last)")
        return nil
      }
      return NodeDaemon(witness ? .witness : .master, common) { node, router in
        try await settings.makeVoter(node, &router)
      }
    }
    throw ExitCode(status.rawValue)
  }
}
