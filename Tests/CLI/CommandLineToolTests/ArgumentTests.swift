import ArgumentParser
import Messages
import RPC
import SiteClient
import Terminal
import TestScheduling
import Testing

@testable import ClusterClient
@testable import CommandLineTool
@testable import DevCluster

@Suite(.computes) struct ArgumentTests {
  @Test(arguments: [
    ("--config c.toml status", "status --config c.toml"), ("--json ls -a", "ls -a --json"),
    ("--timeout=5 --config c get x -- -y", "get x --timeout=5 --config c -- -y"),
    ("status --json", "status --json"), ("--help", "--help"), ("--config", "--config"), ("", ""),
    ("--json node list", "admin node list --json"), ("help keys", "help admin keys"),
  ]) func commonOptionsMayPrecedeTheCommand(_ given: String, _ expected: String) {
    func words(_ text: String) -> [String] { text.split(separator: " ").map(String.init) }
    #expect(CommandWords(words(given), for: SFMedIR.self).arguments == words(expected))
  }

  @Test(arguments: [
    ("uplaod x", "sfmedir upload"), ("stauts", "sfmedir status"), ("nod", "sfmedir admin node"),
    ("keys rotat image", "sfmedir admin keys rotate"), ("phantom", "sfmedir dev phantom"),
    ("admin drain x", "sfmedir admin node drain"), ("xylophone", nil), ("upload ls", nil),
  ]) func aMistypedCommandGetsASuggestion(_ line: String, _ meant: String?) {
    #expect(words(line).suggestion?.meant == meant)
  }

  @Test(arguments: ["node add", "dev down --nothing", "status --version"])
  func aCommandThatIsParsedAloneFailsAsInTheWholeTree(_ line: String) throws {
    let alone = try #require(throws: (any Error).self) { try words(line).parse() }
    let whole = try #require(throws: (any Error).self) {
      try SFMedIR.parseAsRoot(words(line).arguments)
    }
    #expect(SFMedIR.fullMessage(for: alone) == SFMedIR.fullMessage(for: whole))
  }

  @Test func theHelpFitsOnOneScreen() {
    #expect(SFMedIR.helpMessage(columns: 80).split(separator: "\n").count <= 25)
  }

  private func words(_ line: String) -> CommandWords {
    CommandWords(line.split(separator: " ").map(String.init), for: SFMedIR.self)
  }

  private func parse<Command>(_ line: String, _: Command.Type) throws -> Command {
    let command = try words(line).parse()
    return try #require(command as? Command, "\(line) gave \(type(of: command))")
  }

  private func exitCode(_ line: String) -> Int32? {
    do {
      _ = try SFMedIR.parseAsRoot(words(line).arguments)
      return nil
    } catch {
      return SFMedIR.exitCode(for: error).rawValue
    }
  }

  @Test func uploadOptions() throws {
    let command = try parse(
      "upload a b/ --label x=1 --label y=a=b -j 8 --json --config c.toml --timeout 5",
      UploadCommand.self)
    #expect(command.paths == ["a", "b/"])
    #expect(command.recursive && command.outputOptions.json)
    #expect(command.parallel == 8)
    #expect(command.connection.config == "c.toml")
    #expect(command.connection.timeouts == CallTimeouts(chosenSeconds: 5))
    let labels = try LabelCommand.labels(command.label)
    #expect(labels.map(\.key) == ["x", "y"])
    #expect(labels.map(\.value) == ["1", "a=b"])
  }

  /// The owner would refuse them only after it has received the first file.
  @Test func labelsThatTheOwnerWouldRefuseAreUsageErrors() {
    let long = "k=" + String(repeating: "v", count: 1025)
    for labels in [Array(repeating: "a=b", count: 65), [long], ["a=\0"]] {
      #expect(throws: ValidationError.self) { try LabelCommand.labels(labels) }
    }
    #expect(exitCode("upload a --label \(long)") == 64)
  }

  /// "=" and the combining mark after it form one `Character`.
  @Test func valuesMayStartWithACombiningMark() throws {
    let text = "name=\u{301}x"
    let label = try #require(try LabelCommand.labels([text]).first)
    #expect(label.key == "name" && label.value == "\u{301}x")
  }

  @Test func helpListsAllDaemonRoles() throws {
    let help = RPCCallCommand.helpMessage(columns: 400)
    let lines = help.split(separator: "\n").filter { $0.contains("--role <role>") }
    // The usage line may contain it too. The options come last.
    let line = try #require(lines.last)
    for role in Role.allCases where !role.isPerson {
      #expect(line.contains(role.rawValue), "\(role)")
      let list = try parse("rpc call M --address h:1 --role \(role)", RPCCallCommand.self)
      #expect(list.daemon.role == role.rawValue)
    }
  }

  @Test func queryOptions() throws {
    let command = try parse("query i.png -k 7 --out o --montage m.png", QueryCommand.self)
    #expect(command.query == "i.png")
    #expect(command.count == 7)
    #expect(command.out == "o")
    #expect(command.montage == "m.png")
    let plain = try parse("query i.png", QueryCommand.self)
    #expect(plain.count == 5 && plain.region == nil && !plain.byCode)
    #expect(try parse("query i.png --region 120,80,40,40", QueryCommand.self).region != nil)
    #expect(try parse("query i.png --by-code", QueryCommand.self).byCode)
  }

  @Test func devOptions() throws {
    let up = try parse("dev up --dir d --slaves 10 --threshold 6 --shadows 10", DevUpCommand.self)
    #expect(up.dev.dir == "d")
    #expect(up.slaves == 10)
    let sharing = try #require(try up.sharing())
    #expect(sharing.threshold == 6)
    #expect(sharing.shadows == 10)
    #expect(try parse("dev up", DevUpCommand.self).sharing() == nil)
    #expect(try parse("dev up", DevUpCommand.self).repairSettings == DevRepair())
    #expect(try parse("dev up --no-repair", DevUpCommand.self).repairSettings.isOff == true)
    #expect(try parse("dev up --repair", DevUpCommand.self).repairSettings.isOff == false)
    #expect(try parse("dev down --kill scs-3", DevDownCommand.self).kill == "scs-3")
    #expect(try parse("dev up --restart scs-3 --wait 5", DevUpCommand.self).restart == "scs-3")
    #expect(try parse("dev down --wipe", DevDownCommand.self).wipe)
  }

  @Test func otherCommands() throws {
    let id = "00112233445566778899aabbccddeeff"
    #expect(try parse("get \(id) -o f", GetCommand.self).targets.words == [id])
    #expect(try parse("rm \(id) \(id)", RemoveCommand.self).targets.typed.words.count == 2)
    #expect(try parse("ls --all", ListCommand.self).all)
    #expect(try parse("keys rotate index", KeysRotateCommand.self).kind == .index)
    #expect(try parse("keys", KeysListCommand.self).outputOptions.json == false)
    #expect(try parse("dev phantom --out p --seed 9", PhantomCommand.self).seed == 9)
    _ = try parse("status --json", StatusCommand.self)
    #expect(try parse("ls 00112233445A", ListCommand.self).ids[0].digits == "00112233445a")
    #expect(try !parse("upload a --no-recursive", UploadCommand.self).recursive)
  }

  @Test(arguments: [
    "upload", "upload a --label novalue", "upload a --label =x", "upload a -j 0", "query",
    "query i -k 0", "query i -k 1001", "query i --region 1,2,3", "query i --region 1,2,3,0",
    "query i --region 1,2,x,4", "query i --region 70000,2,3,4",
    "query i --region 1,2,3,4 --by-code", "get -o f", "ls 0011",
    "export a --all --pseudonymised", "rm", "undo", "undo e00112233445", "undo --since soon",
    "history a b", "export a --all --media", "export a e00112233445 --pages",
    "export a --list l --pages --media", "export a --list l --notes", "admin web admit",
    "admin web admit --links --client c", "admin web revoke --links --link 1",
    "history --since 2199-01-01", "export d", "export d e00112233445 --all", "import",
    "label a k=v --box 1,2,3", "label a k=v --frame 0", "label a k=v --level ward",
    "label a k=v --frame 1 --level series", "label a patient=1 patient=2",
    "get 00112233445566778899aabbccddeeff -o - --json", "dev up --slaves 2",
    "dev up --threshold 3", "dev up --threshold 3 --shadows 3", "dev up --threshold 3 --shadows 6",
    "dev up --threshold 9 --shadows 10 --slaves 10", "keys rotate master", "nonsense",
    "ls --timeout 0", "ls --sex F --removed", "rm --erase", "rm --whole-site north",
    "rm --undo --erase 00112233445566778899aabbccddeeff",
    "rm --wait 00112233445566778899aabbccddeeff",
    "rm --erase --whole-site north 00112233445566778899aabbccddeeff", "keys retire image",
    "keys retire authority 1", "keys rotate identity",
    "member add anna --role reader --out f --hours 0",
    "emergency", "study withhold", "collection move research", "study send 1.2 --all --to P",
    "label", "label a", "label a=b", "label a b=", "ls --plane up", "ls --age 9-3",
    "ls --since 2026-02-30", "query a --by-code --modality CT", "grant add research",
    "rpc call M --address h:1 --role reader", "rpc call", "rpc call M",
    "rpc call M --node a --address h:1 --role mcs", "rpc call M --address h:1",
    "rpc call M --address h --role mcs", "rpc call M --node A", "dev phantom --out p --count 0",
    "dev phantom", "audit --id 12", "audit --since 2026-02-30",
  ]) func usageErrorsExitWith64(_ line: String) { #expect(exitCode(line) == 64) }

  @Test(arguments: [
    "collection add research", "study withhold --patient 4711",
    "ls --modality CT,MR --age 60- --text a --label b",
    "rm --patient 4", "get 1.2 --out d", "undo a00112233445 --yes", "history --since 2h",
    "label a k=1 k=2 --frame 2 --box 0,0,4,4", "label --import a.csv",
    "decision --sign 5f0c91ab",
    "erasure 1798171200000 --receipt f", "grant add main:research north/mu-2",
    "grant withdraw research north", "keys rewrap --wait", "keys retire image 1", "login",
    "login anna.join", "logout", "emergency --reason stroke",
    "member add anna --role reader,uploader --out f",
    "rm --erase --wait --whole-site north",
  ]) func trustCommandsAreParsed(_ line: String) { #expect(exitCode(line) == nil) }

  @Test func anArgumentSelectsWhatACommandDoes() throws {
    #expect(try parse("decision", DecisionCommand.self).sign == nil)
    #expect(try parse("erasure", ErasureCommand.self).number == nil)
    #expect(try parse("erasure 17 --wait", ErasureCommand.self).number == 17)
    #expect(try parse("why --lost", WhyCommand.self).id?.digits == nil)
    #expect(try parse("grant withdraw main:research", GrantWithdrawCommand.self).receiver == nil)
    #expect(try parse("node add scs-3", NodeAddCommand.self).address == nil)
  }

  /// A forgotten word must not select the other function of a command.
  @Test(arguments: [
    "decision 5f0c91ab", "decision --sign", "decision --sign 5f0c", "erasure --wait",
    "why --verify", "why e00112233445 --lost", "grant withdraw research",
    "node add scs-3 --role scs", "node add scs-3 --address h:1", "node add scs-3 --rack b",
    "dev down scs-3", "dev down --kill", "dev down --kill scs-3 --wipe",
    "dev up --restart scs-3 --slaves 6", "dev up --restart scs-3 --no-repair",
  ]) func incompleteOrMixedFormsAreUsageErrors(_ line: String) { #expect(exitCode(line) == 64) }

  private func commands(
    below type: any ParsableCommand.Type
  ) -> [any ParsableCommand.Type] {
    type.configuration.subcommands.flatMap {
      $0.configuration.subcommands.isEmpty ? [$0] : commands(below: $0)
    }
  }

  @Test func allCommandsHaveJSONAndAnExample() {
    let all = commands(below: SFMedIR.self)
    #expect(all.count == 76)
    for command in all {
      let help = command.helpMessage(columns: 100)
      #expect(help.contains("--json"), "\(command)")
      #expect(help.contains("EXAMPLE"), "\(command)")
      #expect(help.contains("JSON: "), "\(command)")
    }
  }
}
