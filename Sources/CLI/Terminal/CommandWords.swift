import ArgumentParser
import Base

/// The arguments of the command line as a person has typed them, prepared for the parser.
package struct CommandWords {
  /// The command-line arguments as the parser needs them. Options that all commands share are moved
  /// behind the command, so that 'sfmedir --config FILE status' works. If a subcommand of 'admin'
  /// was typed without 'admin', that word is inserted.
  package let arguments: [String]
  private let root: any ParsableCommand.Type

  package init(_ typed: [String], for root: any ParsableCommand.Type) {
    self.root = root
    let flags: Set = ["--json", "--verbose"]
    let withValue: Set = ["--config", "--timeout", "--purpose"]
    var leading: [String] = []
    var rest = typed[...]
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
    let place = rest.startIndex + (rest.first == "help" ? 1 : 0)
    if rest.indices.contains(place), root.children["admin"]?.children[rest[place]] != nil {
      rest.insert("admin", at: place)
    }
    // Arguments after "--" are not options.
    let end = rest.firstIndex(of: "--") ?? rest.endIndex
    arguments = rest[..<end] + leading + rest[end...]
  }

  /// Returns the command that the arguments select, or throws the parser's error.
  ///
  /// The parser reflects on a command's options again for each group above it, so the command is
  /// first parsed alone. Help and errors need the whole tree, because they name the groups.
  package func parse() throws -> any ParsableCommand {
    var named: any ParsableCommand.Type = root
    var rest = arguments[...]
    while let word = rest.first, let child = named.children[word] {
      named = child
      rest.removeFirst()
    }
    let needsRoot = rest.contains { ["--help", "-h", "--version"].contains($0) }
    if !needsRoot, rest.count < arguments.count,
      let command = try? named.parseAsRoot(Array(rest)), command is any ToolCommand
    {
      return command
    }
    return try root.parseAsRoot(arguments)
  }

  /// A correction for a mistyped command: the first word that is no command, and the whole command
  /// that it resembles most. Nil if no command is close.
  package var suggestion: (typed: String, meant: String)? {
    var command: any ParsableCommand.Type = root
    var path: String = root._commandName
    for word in arguments.prefix(while: { !$0.hasPrefix("-") && $0 != "help" }) {
      if let child = command.children[word] {
        command = child
        path = "\(path) \(word)"
        continue
      }
      // The word may also name a command one level further down.
      let candidates = command.children.flatMap { name, child in
        [(0, name, "\(path) \(name)")]
          + child.children.keys.map { (1, $0, "\(path) \(name) \($0)") }
      }
      let best = candidates.map { (Self.distance(word, $1), $0, $2) }.min { $0 < $1 }
      return best.flatMap { $0.0 <= (word.count + 1) / 3 ? (word, $0.2) : nil }
    }
    return nil
  }

  /// The number of letters that must be added, removed, replaced or swapped with a neighbour.
  private static func distance(_ first: String, _ second: String) -> Int {
    let a = Array(first.utf8.prefix(40))
    let b = Array(second.utf8)
    var table = (0...a.count).map { row in (0...b.count).map { max(row, $0) } }
    for i in a.indices {
      for j in b.indices {
        var best = min(
          table[i][j + 1] + 1, table[i + 1][j] + 1, table[i][j] + (a[i] == b[j] ? 0 : 1))
        if i > 0, j > 0, a[i] == b[j - 1], a[i - 1] == b[j] {
          best = min(best, table[i - 1][j - 1] + 1)
        }
        table[i + 1][j + 1] = best
      }
    }
    return table[a.count][b.count]
  }
}

extension ParsableCommand {
  fileprivate static var children: [String: any ParsableCommand.Type] {
    Dictionary(configuration.subcommands.map { ($0._commandName, $0) }) { first, _ in first }
  }
}

extension AsyncParsableCommand {
  /// Runs the command in the process's arguments, and exits with its exit code.
  package static func start() async {
    // The validation of arguments examines files.
    await BlockingQueue().host { await parseAndRun() }
  }

  private static func parseAndRun() async {
    // `CommandLine.arguments` loses the bytes of a path that are not UTF-8.
    let given = (0..<Int(CommandLine.argc)).dropFirst().compactMap { CommandLine.unsafeArgv[$0] }
    let words = CommandWords(given.map { String(systemPath: $0) }, for: self)
    let parsed = Result { try words.parse() }
    // A default subcommand may take a word that only resembles a command.
    if case .failure = parsed, let (typed, meant) = words.suggestion {
      Output(json: false).fail(
        CommandFailure(.usage, "there is no command '\(typed)'", advice: "did you mean '\(meant)'?")
      )
      exit(withError: ExitCode(ExitStatus.usage.rawValue))
    }
    do {
      var command = try parsed.get()
      if var asynchronous = command as? any AsyncParsableCommand {
        try await asynchronous.run()
      } else {
        try command.run()
      }
    } catch {
      exit(withError: error)
    }
  }
}
