import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Messages
import RPC
import Terminal

/// The kinds of keys that can be rotated, as command line arguments.
enum KeyKindArgument: String, ExpressibleByArgument, CaseIterable, Sendable {
  case image, threshold, index, authority

  var kind: KeyKind {
    switch self {
    case .image: .image
    case .threshold: .threshold
    case .index: .index
    case .authority: .authority
    }
  }

  func checkWrapsData() throws {
    if self == .authority {
      throw ValidationError(
        "an authority needs no rewrapping, and retires by itself after its succession")
    }
  }
}

struct CollectionOption: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp("Only this collection (default: all of your site).", valueName: "name"))
  var collection: String?

  func request(_ kind: KeyKindArgument?, version: UInt32 = 0) throws
    -> KeysRequest
  {
    guard collection == nil || kind == nil || kind == .image else {
      throw CommandFailure(.usage, "only image keys belong to a collection")
    }
    return KeysRequest(
      kind: kind?.kind ?? .unspecified,
      collection: collection ?? "", version: version)
  }
}

struct KeysCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "keys",
    abstract: "List, rotate and retire keys.",
    discussion: """
      Each collection has an image key (K_QIE), which seals the keys of its files. Each site \
      has an identity key, which names its files and patients. The index key (K_IDX) masks hash \
      codes, the threshold key (K_rEK) encrypts thresholds, and the authority signs \
      certificates.

      EXAMPLE
        sfmedir admin keys rotate image
        sfmedir admin keys rewrap --wait
        sfmedir admin keys retire image 1
      """,
    subcommands: [
      KeysListCommand.self, KeysRotateCommand.self, KeysRewrapCommand.self, KeysRetireCommand.self,
    ], defaultSubcommand: KeysListCommand.self)
}

struct KeysListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the versions of all keys, without the keys themselves.",
    discussion: """
      EXAMPLE
        sfmedir admin keys list

      JSON: a line {"type":"key"} for each version with \(KnownKey.keys), current.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let keys = try await calls.call(KeyControlMethods.listKeys, Empty(), during: "listing the keys")
      .keys
    var table = Table([
      .init("key"), .init("of"), .init("version", .right), .init("fingerprint"), .init("since"),
      .init("state"),
    ])
    for entry in keys {
      guard let key = entry.key else { continue }
      let other =
        key.state == .retired
        ? "destroyed"
        : key.state == .closed ? "closed" : key.kind == .authority ? "trusted" : "for older files"
      table.add([
        key.kind.name, key.scope.isEmpty ? "the cluster" : key.scope, "\(key.version)",
        key.fingerprint.hex, Units.time(milliseconds: key.createdAtMilliseconds),
        entry.current ? "current" : other,
      ])
      var line = JSONObject("key", of: key)
      line["current"] = .bool(entry.current)
      output.emit(line)
    }
    output.print(table)
    return .success
  }
}

struct KeysRotateCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "rotate",
    abstract: "Add a new version of a key.",
    discussion: """
      New files use it at once. Older ones keep their version until 'sfmedir admin keys rewrap'. \
      A new authority takes several officers; it is trusted at once and used after a day.

      EXAMPLE
        sfmedir admin keys rotate image

      JSON: a line {"type":"key"} for each version with \(KnownKey.keys).
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The key.") var kind: KeyKindArgument
  @OptionGroup var scope: CollectionOption

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let reply = try await calls.call(
      KeyControlMethods.rotateKeys, scope.request(kind),
      during: "rotating the key '\(kind.rawValue)'")
    for key in reply.keys {
      output.emit("key", key)
      output.print(
        printable("\(key.id) ")
          + (kind == .authority ? "is trusted, and signs from tomorrow on" : "is now current"))
    }
    try await calls.waitForDaemons()
    return .success
  }
}

struct KeysRewrapCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "rewrap",
    abstract: "Move all records to the current keys.",
    discussion: """
      Closes the older versions. Owners and the leading master then reseal their records in the \
      background; no file is read or written. The command can be repeated at any time.

      EXAMPLE
        sfmedir admin keys rewrap --wait

      JSON: a line {"type":"key"} for each version with \(KnownKey.keys); with --wait then one \
      {"type":"summary"} with seconds.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The key (default: all).") var kind: KeyKindArgument?
  @OptionGroup var scope: CollectionOption
  @Flag(help: "Show the progress until no record needs an older version.") var wait = false

  var waitsForEvents: Bool { wait }

  func validate() throws { try kind?.checkWrapsData() }

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let began = Instant.now
    let keys = try await calls.call(
      KeyControlMethods.rewrapKeys, scope.request(kind), during: "closing older keys"
    ).keys
    for key in keys { output.emit("key", key) }
    output.print(
      keys.isEmpty
        ? "there is no older version of a key"
        : "rewrapping the records under \(printable(keys.names))")
    guard wait else { return .success }
    let ids = Set(keys.map(\.id))
    try await calls.wait(
      advice: "the work continues; check that an owner's daemon of the site runs, and read its log"
    ) {
      let usage = try await calls.progress().usage.filter {
        $0.key.map { ids.contains($0.id) } ?? false
      }
      guard usage.count == ids.count else { return "waiting for the leading master" }
      let left = usage.filter { $0.records > 0 }
      let count = left.reduce(UInt64(0)) { $0.addingClamped($1.records) }
      return left.isEmpty
        ? nil
        : "\(count) records left, of \(Set(left.map(\.site)).sorted().joined(separator: ", "))"
    }
    output.emit(["type": "summary", "seconds": JSONValue(began.secondsAgo)])
    if !keys.isEmpty {
      output.print(
        "done after \(Units.duration(seconds: began.secondsAgo)); now "
          + "'sfmedir admin keys retire' destroys the older versions"
      )
    }
    return .success
  }
}

struct KeysRetireCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "retire",
    abstract: "Destroy a version of a key that no record needs.",
    discussion: """
      Takes several officers. Returns when the daemons have purged everything under this version \
      from their files. The slaves keep the roots that have it for their undo_days.

      Retiring an image key ends the undo of all changes whose former values are sealed under it. \
      Unless the key is stolen, wait for undo_days after the rewrap. While an alarm about loss is \
      open, the masters keep those values, and the command exits with 75 after a minute \
      or after --timeout.

      EXAMPLE
        sfmedir admin keys retire image 1

      JSON: a line {"type":"key"} for each version with \(KnownKey.keys).
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The key.") var kind: KeyKindArgument
  @Argument(help: "The version.") var version: UInt32
  @OptionGroup var scope: CollectionOption

  var waitsForEvents: Bool { true }

  func validate() throws { try kind.checkWrapsData() }

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let reply = try await calls.call(
      KeyControlMethods.retireKeys, scope.request(kind, version: version),
      during: "retiring \(kind.rawValue)/\(version)")
    for key in reply.keys {
      output.emit("key", key)
      output.print(printable("\(key.id) is destroyed"))
    }
    if kind == .image { output.print("changes under this version can no longer be undone") }
    if kind == .image, scope.collection == nil { await warnOfCurrentKeys(calls, output) }
    try await calls.wait(
      advice: "the key is destroyed; these nodes purge their files when they can",
      lastStep: "repeat this command to wait for the purge"
    ) {
      let awaited = try await calls.progress().awaited
      return awaited.isEmpty ? nil : "waiting for \(awaited.joined(separator: ", "))"
    }
    output.print("all daemons have purged their files")
    return .success
  }

  /// Names the collections that keep this version, because it is their current one. The retirement
  /// is done, so a failure to list the keys is ignored.
  private func warnOfCurrentKeys(_ calls: TrustCalls, _ output: Output) async {
    let listed = try? await calls.remote.call(KeyControlMethods.listKeys, Empty())
    for entry in listed?.keys ?? [] where entry.current {
      guard let key = entry.key, key.kind == .image, key.version == version,
        key.name.site == calls.cluster.person.site
      else { continue }
      output.remark(printable("\(key.id) is current, and stays; to retire it, rotate it first"))
    }
  }
}

extension Instant {
  var secondsAgo: Double { (.now - self) / .seconds(1) }
}
