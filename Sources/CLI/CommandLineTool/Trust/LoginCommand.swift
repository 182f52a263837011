import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Glibc
import Messages
import RPC
import Terminal

struct LoginCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "login",
    abstract: "Join the cluster, or open your key for the day.",
    discussion: """
      With a join file from an officer it makes your key, encrypts it with a passphrase, and \
      writes ~/.config/sfmedir/cli.toml if that does not exist. Without a file it asks for the \
      passphrase and shows your roles. Commands renew your certificate; after a pause of 4 to 12 \
      hours you log in again.

      --browser prints a link that logs one browser in as you (docs/use/page.md). It asks for no \
      passphrase.

      EXAMPLE
        sfmedir login anna.join
        sfmedir login
        sfmedir login --browser

      JSON: one line {"type":"login"} with name, site, roles, expires_at_milliseconds, config. \
      With --browser one line {"type":"page"} with link, valid_seconds.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The join file, for the first login.") var joinFile: String?
  @Option(help: ArgumentHelp("Read the passphrase from this file's first line.", valueName: "file"))
  var passphraseFile: String?
  @Flag(help: "For scripts: store the new key without a passphrase.") var noPassphrase = false
  @Flag(help: "Print a one-time link to the page.") var browser = false

  private static let passphraseBytes = 8...1000

  var waitsForEvents: Bool { true }

  func validate() throws {
    guard !noPassphrase || (joinFile != nil && passphraseFile == nil) else {
      throw ValidationError("--no-passphrase requires a join file, and excludes --passphrase-file")
    }
    guard !browser || (joinFile == nil && passphraseFile == nil) else {
      throw ValidationError("log in first, and then use --browser alone")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if browser {
      try await PageLink(connection.connect(output)).show(on: output)
      return .success
    }
    do {
      let file = try joinFile.map { try JoinFile.loadAll($0)[0] }
      let configuration = try ClientConfiguration.load(
        option: try file.map { try configurationPath(for: $0, output) } ?? connection.config)
      let enrollment = configuration.enrollment(
        logger: WarningLog.logger(output: output, verbose: connection.verbose))
      let login: NodeIdentity
      if let joinFile, let file {
        if let present = enrollment.person, present.node != file.identity.node {
          throw CommandFailure(
            .usage, "\(configuration.path) belongs to \(present.node), whose key would be lost",
            advice: "name a new file with --config")
        }
        login = try await enrollment.join(
          joinFile, passphrase: noPassphrase ? nil : passphrase(isNew: true))
      } else {
        login = try await logIn(enrollment, configuration)
      }
      let person = login.identity
      let roles = login.identity.roles.map(\.rawValue)
      output.emit([
        "type": "login", "name": .string(person.node), "site": .string(person.site),
        "roles": JSONValue(roles),
        "expires_at_milliseconds": JSONValue(login.expiresAt.milliseconds),
        "config": .string(configuration.path),
      ])
      output.print(
        "logged in as \(person.name) at the site '\(person.site)': \(roles.joined(separator: ", "))"
      )
      return .success
    } catch let error as EnrollmentError { throw ClusterConnection.failure(error) }
  }

  private func logIn(_ enrollment: Enrollment, _ configuration: ClientConfiguration) async throws
    -> NodeIdentity
  {
    guard enrollment.person != nil else {
      return try await enrollment.loadOrJoin(joinFile: configuration.joinFile)
    }
    if enrollment.hasPassphrase { try enrollment.logIn(passphrase: passphrase(isNew: false)) }
    do { return try await enrollment.renew() } catch {
      // A valid certificate works without the key control entity.
      if CommandFailure(error).isUnanswered,
        let valid = try? await enrollment.loadOrJoin(joinFile: nil)
      {
        return valid
      }
      enrollment.logOut()
      throw error
    }
  }

  /// Returns the path of the person's cli.toml, and writes it from the join file if it does not
  /// exist.
  private func configurationPath(for file: JoinFile, _ output: Output) throws -> String {
    guard file.identity.role.isPerson else {
      throw CommandFailure(
        .usage, "this join file is for a daemon (\(file.identity.role))",
        advice: "run 'sfmedir join FILE' on its machine")
    }
    let path = ClientConfiguration.ownPath(option: connection.config).absolutePath
    if Runtime.disk.exists(path) { return path }
    guard !file.settings.isEmpty else {
      throw CommandFailure(
        .configuration, "\(path) does not exist, and the join file has no addresses",
        advice: "docs/reference/command-line.md lists the settings in cli.toml")
    }
    let state =
      "\(path.parentFolder)/\(file.identity.cluster).\(file.identity.site).\(file.identity.name)"
    let heading =
      "cluster = \"\(file.identity.cluster)\"\nstate_directory = \(JSONValue.string(state).text)\n"
    try Runtime.disk.createDirectories(path.parentFolder, mode: 0o700)
    try Runtime.disk.write(Array((heading + file.settings).utf8), to: path, replacing: false)
    output.print("wrote \(path)")
    return path
  }

  private func passphrase(isNew: Bool) throws -> SecretBytes {
    let given: SecretBytes
    if let passphraseFile {
      var bytes = try Runtime.disk.read(passphraseFile, maximumBytes: 4096)
      var line = Array(bytes.prefix { $0 != 10 })
      given = SecretBytes(line)
      zero(&line)
      zero(&bytes)
    } else {
      given = try Self.ask(isNew ? "New passphrase (8 characters or more): " : "Passphrase: ")
      if isNew, try Self.ask("Repeat it: ") != given {
        throw CommandFailure(.badInput, "the passphrases differ")
      }
    }
    guard !isNew || Self.passphraseBytes.contains(given.count) else {
      throw CommandFailure(
        .badInput,
        "a passphrase has \(Self.passphraseBytes.lowerBound) to "
          + "\(Self.passphraseBytes.upperBound) characters"
      )
    }
    return given
  }

  private static func ask(_ prompt: String) throws -> SecretBytes {
    var normal = termios()
    guard tcgetattr(STDIN_FILENO, &normal) == 0 else {
      throw CommandFailure(
        .usage, "there is no terminal to ask for the passphrase", advice: "use --passphrase-file")
    }
    // Avoid getpass(3), because it ignores Ctrl-C.
    var silent = normal
    silent.c_lflag = silent.c_lflag & ~tcflag_t(ECHO) | tcflag_t(ECHONL)
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent)
    defer { tcsetattr(STDIN_FILENO, TCSANOW, &normal) }
    write(STDERR_FILENO, prompt, prompt.utf8.count)
    var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    while poll(&input, 1, 100) <= 0 { try Task.checkCancellation() }
    var bytes = [UInt8](repeating: 0, count: 4096)
    defer { zero(&bytes) }
    read(STDIN_FILENO, &bytes, bytes.count)
    var line = Array(bytes.prefix { $0 != 10 && $0 != 0 })
    defer { zero(&line) }
    return SecretBytes(line)
  }
}

struct LogoutCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "logout",
    abstract: "Lock your key until the next login.",
    discussion: """
      EXAMPLE
        sfmedir logout

      JSON: one line {"type":"logout"} with locked (false if the key has no passphrase).
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let enrollment = try ClientConfiguration.load(option: connection.config).enrollment(
      logger: WarningLog.logger(output: output, verbose: connection.verbose))
    enrollment.logOut()
    output.emit(["type": "logout", "locked": .bool(enrollment.hasPassphrase)])
    output.print(
      enrollment.hasPassphrase ? "logged out" : "your key has no passphrase, so it stays usable")
    return .success
  }
}

struct EmergencyCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "emergency",
    abstract: "As an officer alone, take the role reader for one hour.",
    discussion: """
      Every daemon writes an alarm with your name and your reason to its audit journal.

      EXAMPLE
        sfmedir admin emergency --reason "stroke unit, no radiologist can log in"

      JSON: one line {"type":"emergency"} with expires_at_milliseconds.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(help: ArgumentHelp("Why you need it.", valueName: "text")) var reason: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let reply = try await calls.call(
      TrustMethods.takeEmergencyAccess, EmergencyRequest(reason: reason),
      during: "taking emergency access")
    let end = try calls.cluster.enrollment.keep(reply).milliseconds
    output.emit(["type": "emergency", "expires_at_milliseconds": JSONValue(end)])
    output.print(
      "you may search and open files until \(Units.time(milliseconds: end)); every "
        + "daemon records an alarm"
    )
    return .success
  }
}
