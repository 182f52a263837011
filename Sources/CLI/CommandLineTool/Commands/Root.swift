import ArgumentParser
import Base
import Terminal

/// The command `sfmedir`.
public struct SFMedIR: AsyncParsableCommand {
  public static let configuration = CommandConfiguration(
    commandName: "sfmedir",
    abstract: "Store medical images encrypted on untrusted clouds, and find similar cases.",
    discussion: """
      EXAMPLE
        sfmedir dev up                                  start a cluster on this machine
        sfmedir upload scans/ --recursive
        sfmedir query case.dcm -k 5 --montage similar.png
        sfmedir dev down

      Every command has --json and --help. Exit codes: 0 done; 1 some items failed; 64 usage; 65 \
      invalid input; 66 not found; 69 unavailable; 70 internal error; 74 input or output; 75 try \
      again; 77 not permitted; 78 configuration; 130 interrupted.
      """,
    version: "sfmedir \(Build.version) (\(Build.kind))",
    groupedSubcommands: [
      CommandGroup(
        name: "Image",
        subcommands: [
          UploadCommand.self, QueryCommand.self, GetCommand.self, ListCommand.self,
          LabelCommand.self, RemoveCommand.self, CollectionCommand.self, StudyCommand.self,
          PacsCommand.self,
        ]),
      CommandGroup(
        name: "Trust",
        subcommands: [
          LoginCommand.self, LogoutCommand.self, MemberCommand.self, DecisionCommand.self,
          GrantCommand.self, KeysCommand.self, ErasureCommand.self, AuditCommand.self,
          EmergencyCommand.self,
        ]),
      CommandGroup(
        name: "Operation",
        subcommands: [
          StatusCommand.self, WhyCommand.self, EndangeredCommand.self, NodeCommand.self,
          ClusterCommand.self, QuotaCommand.self, BackupCommand.self, RestoreCommand.self,
          RPCCommand.self, SegmentsCommand.self, VersionCommand.self,
        ]),
      CommandGroup(
        name: "Development",
        subcommands: [
          DevCommand.self, ModelCommand.self, CampaignCommand.self, FederationCommand.self,
          BenchCommand.self, PhantomCommand.self,
        ]),
    ])

  public init() {}
}

extension SFMedIR {
  /// Runs the command in the process's arguments, and exits with its exit code.
  public static func start() async {
    await main(reordered(Array(CommandLine.arguments.dropFirst())))
  }

  /// Moves options that all commands have behind the command, so that 'sfmedir --config FILE
  /// status' works.
  static func reordered(_ arguments: [String]) -> [String] {
    let flags: Set = ["--json", "--verbose"]
    let withValue: Set = ["--config", "--timeout", "--purpose"]
    var leading: [String] = []
    var rest = arguments[...]
    while let first = rest.first {
      let name = keyAndValue(first)?.key ?? first
      if flags.contains(first) || (withValue.contains(name) && name != first) {
        leading.append(rest.removeFirst())
      } else if withValue.contains(first), rest.count > 1 {
        leading += [rest.removeFirst(), rest.removeFirst()]
      } else {
        break
      }
    }
    // Arguments after "--" are not options.
    let end = rest.firstIndex(of: "--") ?? rest.endIndex
    return rest[..<end] + leading + rest[end...]
  }
}
