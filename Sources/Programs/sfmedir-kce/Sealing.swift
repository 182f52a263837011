import ArgumentParser
import Base
import DaemonSupport
import KeyControl

/// The options that give the officers' shares, to open a key store whose seal key is split.
struct ShareOptions: ParsableArguments {
  @Option(
    name: .long,
    help: ArgumentHelp("An officer's share of the present seal key; repeatable.", valueName: "file")
  )
  var share: [String] = []
}

/// The options that split a new seal key into shares.
struct SplitOptions: ParsableArguments {
  @Option(name: .long, help: "Split the new seal key among this many officers.")
  var shares: Int?
  @Option(name: .long, help: "How many of the shares unseal the key store.")
  var needed: Int?
  @Option(
    name: .long,
    help: ArgumentHelp("The folder for the shares (default: ./seal-shares).", valueName: "folder"))
  var out: String?
  @Flag(
    name: .long,
    help: "Also start without officers: with seal_key_file, or with the key of seal_key_command.")
  var unattended = false

  @Option(
    name: .long,
    help: ArgumentHelp("Write the sheet of a new recovery key here.", valueName: "file"))
  var sheet: String?

  func validate() throws {
    if shares == nil, needed == nil, out == nil, !unattended { return }
    guard let shares, let needed else {
      throw ValidationError("To split the seal key, give both --shares and --needed.")
    }
    guard sheet == nil else {
      throw ValidationError("With --shares, the sheets go to --out; leave out --sheet.")
    }
    guard needed >= 2, needed <= shares, shares <= SealSplit.maximumShares else {
      throw ValidationError(
        "--needed must be 2 to --shares, and --shares at most \(SealSplit.maximumShares).")
    }
  }

  private var folder: String { out ?? "./seal-shares" }

  var split: SealSplit? {
    guard let shares, let needed else { return nil }
    return SealSplit(shares: shares, needed: needed, folder: folder, isUnattended: unattended)
  }

  /// Says where the new seal key is.
  func report(_ what: String, _ settings: KeyControlConfiguration, sheet: String?) {
    let file = split == nil || unattended ? ", sealed with \(settings.sealKey)" : ""
    print("\(what) the key store \(settings.storePath)\(file)")
    guard let shares, let needed else {
      if let sheet {
        let end =
          sheet == settings.sheetPath ? "run 'sfmedir-kce confirm-sheet'" : "delete the file"
        print("the recovery sheet is \(sheet): print it, \(end), lock the paper away")
      }
      return
    }
    print("any \(needed) of the \(shares) shares in \(folder) open it")
    print("give each officer one share and one printed recovery sheet, then delete the folder")
  }
}

struct Initialize: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "init",
    abstract: "Make the seal key, the recovery sheet, the authority and the first keys.",
    discussion: """
      Never overwrites a key store. The recovery sheet restores the archive from the slaves. \
      Without --sheet it goes to the state folder: print it, and run 'sfmedir-kce confirm-sheet'. \
      If the keys are split, no single person has them, and the daemon waits for 'sfmedir-kce \
      unseal' at each start.

      Example:
        sfmedir-kce init --config /etc/sfmedir/kce.toml
        sfmedir-kce init --config /etc/sfmedir/kce.toml --shares 5 --needed 3 --out /run/shares
      """)

  @OptionGroup var options: ConfigurationOption
  @OptionGroup var new: SplitOptions

  func run() throws {
    let settings = try options.load()
    try reporting { try settings.initialize(split: new.split, sheet: new.sheet) }
    new.report("created", settings, sheet: new.sheet ?? settings.sheetPath)
  }
}

struct ConfirmSheet: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Delete the recovery sheet from this server, after you have typed its key.",
    discussion: """
      Print the sheet first, and type its six numbered lines from the paper. This proves that \
      you have a correct copy. The command needs a terminal: use 'ssh -t' or 'exec -it'. The \
      daemon may run. While the sheet is in the state folder, 'sfmedir status' is not healthy.

      Example: sfmedir-kce confirm-sheet --config /etc/sfmedir/kce.toml
      """)

  @OptionGroup var options: ConfigurationOption

  func run() throws {
    let settings = try options.load()
    try reporting {
      guard try Runtime.disk.contains(settings.sheetPath) else {
        return print("no recovery sheet is in \(settings.common.stateDirectory)")
      }
      guard TypedSheet.hasTerminal else { throw TypedSheet.Refusal.notTyped }
      print("take your printed copy of \(settings.sheetPath), and \(TypedSheet.prompt)")
      try settings.deleteSheet(provenBy: TypedSheet.read())
      print("your copy is correct; \(settings.sheetPath) is deleted")
    }
  }
}

struct Reseal: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Change the seal key, for example when an officer leaves. Stop the daemon first.",
    discussion: """
      With --sheet or --shares, it also makes a new recovery key. Earlier copies of the slaves \
      still need the old sheet.

      Example:
        sfmedir-kce reseal --config kce.toml --share a --share b --share c --shares 5 --needed 3
      """)

  @OptionGroup var options: ConfigurationOption
  @OptionGroup var present: ShareOptions
  @Option(name: .long, help: "A configuration with the present seal_key_file or seal_key_command.")
  var oldConfig: String?
  @OptionGroup var new: SplitOptions

  func run() throws {
    let settings = try options.load()
    let isPrimary = try reporting {
      let old = try oldConfig.map { try KeyControlConfiguration(path: $0) }
      return try settings.reseal(
        shares: present.share, split: new.split, old: old, sheet: new.sheet)
    }
    guard isPrimary else {
      return print("resealed the standby; hand out any new shares, and keep the recovery sheets")
    }
    new.report("resealed", settings, sheet: new.sheet)
    print("start the daemon")
    guard new.split != nil || new.sheet != nil else { return }
    print("keep the old sheet until 'sfmedir check' has passed with the new one")
  }
}

struct Unseal: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Give an officer's share to the daemon that waits for its seal key.",
    discussion: """
      Officers may come one after another. The daemon serves once it has enough shares.

      Example: sfmedir-kce unseal --config /etc/sfmedir/kce.toml /media/stick/share-2
      """)

  @OptionGroup var options: ConfigurationOption
  @Argument(help: "The files with the shares.") var shares: [String]

  func run() async throws {
    let settings = try options.load()
    do {
      for share in shares {
        guard let (given, needed) = try await settings.unseal(share: share) else {
          return print("unsealed")
        }
        print(
          given < needed
            ? "still sealed: \(given) of \(needed) shares"
            : "still sealed: one of the \(given) shares is forged; add another")
      }
    } catch { throw ExitCode(ExitStatus.report(error).rawValue) }
  }
}
