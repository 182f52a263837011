import ArgumentParser
import Base

/// The command `sfmedir`.
public struct SFMedIR: AsyncParsableCommand {
  public static let configuration = CommandConfiguration(
    commandName: "sfmedir",
    abstract: "Store medical images on untrusted clouds, and find similar cases.",
    // The help must fit on one screen.
    usage: "",
    discussion: "Servers: 'sfmedir init', 'join', 'restore'. Training: 'dataset', sfmedir-learn.",
    version: "sfmedir \(Build.version) (\(Build.kind))",
    subcommands: [
      UploadCommand.self, QueryCommand.self, ListCommand.self, GetCommand.self, RemoveCommand.self,
      LabelCommand.self, ListsCommand.self, FindingsCommand.self, PatientCommand.self,
      HistoryCommand.self, UndoCommand.self, ExportCommand.self, ImportCommand.self,
      LoginCommand.self, LogoutCommand.self, StatusCommand.self,
      DevCommand.self, AdminCommand.self,
    ])

  public init() {}
}

struct AdminCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "admin",
    abstract: "Manage studies, people, keys, nodes and models.",
    discussion: "You may leave out 'admin' before these commands.",
    groupedSubcommands: [
      CommandGroup(
        name: "Archive",
        subcommands: [
          StudyCommand.self, CollectionCommand.self, GrantCommand.self, PacsCommand.self,
          ReviewCommand.self, DatasetCommand.self, CheckCommand.self, RestoreCommand.self,
        ]),
      CommandGroup(
        name: "Trust",
        subcommands: [
          MemberCommand.self, DecisionCommand.self, KeysCommand.self, ErasureCommand.self,
          RetentionCommand.self, HoldCommand.self,
          AuditCommand.self, WebCommand.self, EmergencyCommand.self,
        ]),
      CommandGroup(
        name: "Cluster",
        subcommands: [
          InitCommand.self, JoinCommand.self, AcknowledgeCommand.self, NodeCommand.self,
          WhyCommand.self,
          QuotaCommand.self,
          UpgradeCommand.self,
          SegmentsCommand.self,
          RPCCommand.self,
        ]),
      CommandGroup(name: "Model", subcommands: [ModelCommand.self]),
    ])
}
