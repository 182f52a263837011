import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Glibc
import Installation
import KeyControl
import Messages
import RPC
import Terminal

struct MemberCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "member",
    abstract: "Add, list and revoke people and nodes.",
    discussion: """
      A name without SITE/ is at your own site. An officer alone adds readers and uploaders \
      there, and also revokes its auditors, owners and users. Everything else takes several \
      officers.

      EXAMPLE
        sfmedir admin member add anna --role reader --out anna.join
        sfmedir admin member revoke anna
      """,
    subcommands: [
      MemberListCommand.self, MemberAddCommand.self,
      MemberRevokeCommand.self,
    ], defaultSubcommand: MemberListCommand.self)
}

/// A member's name as an argument: NAME at the caller's site, or SITE/NAME.
struct MemberName: ExpressibleByArgument, Sendable {
  private let parts: [String]

  init?(argument: String) {
    parts = argument.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    guard parts.count <= 2, parts.allSatisfy(Identity.isName) else { return nil }
  }

  /// The name in the register.
  func resolved(_ calls: TrustCalls) -> String {
    let (site, name) =
      parts.count == 2 ? (parts[0], parts[1]) : (calls.cluster.person.site, parts[0])
    return site == Identity.mainSite ? name : "\(site)/\(name)"
  }

  static var help: ArgumentHelp { "NAME or SITE/NAME, of a-z, 0-9 and hyphens." }
}

extension MemberRecord {
  fileprivate var state: String { revokedAtMilliseconds > 0 ? "revoked" : "active" }

  fileprivate var line: JSONObject {
    [
      "type": "member", "name": .string(name), "site": .string(Identity.site(of: name)),
      "roles": .array(roles.split(separator: "+").map { .string(String($0)) }),
      "state": .string(state), "key_sha256": .string(keyDigest.hex),
      "serials": .array(serials.map { .string($0.hex) }),
      "joined_at_milliseconds": JSONValue(joinedAtMilliseconds), "added_by": .string(addedBy),
      "expires_at_milliseconds": JSONValue(expiresAtMilliseconds),
      "revoked_at_milliseconds": JSONValue(revokedAtMilliseconds), "revoked_by": .string(revokedBy),
    ]
  }
}

struct MemberListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List all keys in the register, revoked ones too, or show those of one member.",
    discussion: """
      EXAMPLE
        sfmedir admin member list
        sfmedir admin member list north/mo-1

      JSON: a line {"type":"member"} for each key with name, site, roles, state (active, \
      revoked), key_sha256, serials, joined_at_milliseconds, added_by, expires_at_milliseconds, \
      revoked_at_milliseconds, revoked_by.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: MemberName.help) var name: MemberName?

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    if let name { return try await show(name.resolved(calls), calls, output) }
    let members = try await calls.list(
      TrustMethods.listMembers, MemberRequest(), during: "listing the members")
    var table = Table([
      .init("site"), .init("name"), .init("state"), .init("key"), .init("certificate until"),
      .init("roles"),
    ])
    for member in members.sorted(by: {
      (Identity.site(of: $0.name), $0.name) < (Identity.site(of: $1.name), $1.name)
    }) {
      output.emit(member.line)
      table.add([
        Identity.site(of: member.name), member.name.lastPathPart, member.state,
        String(member.keyDigest.hex.prefix(16)),
        member.revokedAtMilliseconds > 0
          ? "-" : Units.time(milliseconds: member.expiresAtMilliseconds),
        member.roles.replacing("+", with: ", "),
      ])
    }
    output.print(table)
    return .success
  }

  private func show(_ name: String, _ calls: TrustCalls, _ output: Output) async throws
    -> ExitStatus
  {
    let keys = try await calls.list(
      TrustMethods.listMembers, MemberRequest(name: name), during: "looking up \(name)")
    guard !keys.isEmpty else {
      throw CommandFailure(
        RPCError(.noSuchMember, "the register has no such member"),
        during: "looking up \(name)")
    }
    for key in keys {
      output.emit(key.line)
      output.print(printable("\(key.name): \(key.roles.replacing("+", with: ", ")), \(key.state)"))
      var facts = [
        "key        \(key.keyDigest.hex)",
        "joined     \(Units.time(milliseconds: key.joinedAtMilliseconds)) "
          + "(\(key.addedBy.isEmpty ? "with the seal key" : key.addedBy))",
        "expires    \(Units.time(milliseconds: key.expiresAtMilliseconds))",
      ]
      if key.revokedAtMilliseconds > 0 {
        facts.append(
          "revoked    \(Units.time(milliseconds: key.revokedAtMilliseconds)) (\(key.revokedBy))")
      }
      facts +=
        key.serials.map { "serial     \($0.hex)" }
      for fact in facts { output.print("  " + printable(fact)) }
    }
    return .success
  }
}

struct MemberAddCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Make a one-time join file for a person or a machine.",
    discussion: """
      A person uses the file with 'sfmedir login', and a machine with 'sfmedir join'. \
      To change a person's roles, revoke the person and add them again.

      Roles of people: reader (searches and opens files), researcher (the same, but only \
      pseudonymised), uploader (stores, lists and removes \
      them), operator (maintains slaves and masters), officer (decides about keys, members and \
      erasure), auditor (reads the audit). Roles of nodes: mo, mu, web, gateway, mcs, witness, \
      scs, kce (a standby). With several of them, the nodes are named ROLE-NAME.

      EXAMPLE
        sfmedir admin member add anna --role reader,uploader --out anna.join
        sfmedir admin member add north/a --role mo,mu,web --out a.join

      JSON: one line {"type":"token"} with name, path, expires_at_milliseconds.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: MemberName.help) var name: MemberName
  @Option(help: "A role, or several with commas between them; repeatable.") var role: [String]
  @Option(help: ArgumentHelp("The join file to write; it must not exist.", valueName: "file"))
  var out: String
  @Option(help: "Hours until the join file expires.") var hours = 24

  func validate() throws {
    try (1...720).check(hours, of: "--hours")
    for name in role where Role.parse(name) == nil {
      throw ValidationError(
        "--role takes \(Role.allCases.map(\.rawValue).joined(separator: ", ")), not '\(name)'")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    guard !Runtime.disk.exists(out) else { throw CommandFailure.taken(out) }
    // Open the file first, so that signatures are not used up for a token that cannot be stored.
    let writer = try AtomicFile(out, mode: 0o600)
    let calls = try await connection.trustCalls(output)
    let configuration = calls.cluster.configuration
    let name = name.resolved(calls)
    let request = CreateTokenRequest(
      roles: role.joined(separator: ","), name: name, lifetimeSeconds: UInt64(hours) * 3600)
    var reply = try await calls.call(TrustMethods.createToken, request, during: "adding \(name)")
    defer { zero(&reply.token) }
    guard let authority = Certificate(der: reply.authority),
      let members = Identity.members(
        cluster: configuration.cluster, roles: Role.parse(request.roles) ?? [], name: name),
      reply.token.count == members.count * JoinFile.tokenBytes
    else { throw EnrollmentError.malformedReply("it has no token") }
    let identity = members[0]
    let primary = calls.cluster.keyControls[0]
    var settings = "key_control = \"\(primary.address)\"\n"
    if identity.role.isPerson {
      settings += configuration.sharedSettings(
        isOwnSite: identity.site == calls.cluster.person.site)
    }
    for (place, member) in members.enumerated() {
      var token = Array(
        reply.token.dropFirst(place * JoinFile.tokenBytes).prefix(JoinFile.tokenBytes))
      defer { zero(&token) }
      try writer.write(
        JoinFile(
          identity: member, token: SecretBytes(token), authorityPEM: authority.pem,
          settings: settings
        ).encoded())
    }
    try writer.commit(replacing: false)
    output.emit([
      "type": "token", "name": .string(name), "path": .string(out),
      "expires_at_milliseconds": JSONValue(reply.expiresAtMilliseconds),
    ])
    output.print(
      "\(out) admits \(members.map(\.node).joined(separator: ", ")) once, until "
        + "\(Units.time(milliseconds: reply.expiresAtMilliseconds)); keep it secret"
    )
    output.print(
      identity.role.isPerson
        ? "\(identity.name) runs: sfmedir login \(out.lastPathPart)"
        : "on that machine, run as root: sfmedir join \(out.lastPathPart)"
          + (members.contains { $0.role == .slave } ? " --store FOLDER_OR_BUCKET" : ""))
    let caller = calls.cluster.person
    if identity.roles.contains(.officer), caller.node == FirstPerson.name,
      Set(caller.roles) == FirstPerson.roles
    {
      output.remark(
        "when two officers have logged in, they get your powers, and your key ends. Afterwards, "
          + FirstServer.maintenanceAdvice)
    }
    return .success
  }
}

struct MemberRevokeCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "revoke",
    abstract: "Revoke a member's key, or a join file that is not used yet.",
    discussion: """
      Every daemon refuses the key within seconds and closes its connections. The name can then \
      be added again with a new key; a node must lose its folder 'identity' for that. \
      docs/runbooks/key-stolen.md has all steps.

      EXAMPLE
        sfmedir admin member revoke mo-1

      JSON: one line {"type":"member"} with the keys of 'sfmedir admin member list'; then one \
      {"type":"summary"} with daemons, seconds.

      Exit codes: 0 the slaves have the revocation, so a restore keeps it, also if the key was \
      revoked already; 66 no such member; 75 the key is revoked, but no master or too few daemons \
      have confirmed it, so repeat the command.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: MemberName.help) var name: MemberName

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let name = name.resolved(calls)
    let began = Instant.now
    let member = try await calls.call(
      TrustMethods.revokeMember, MemberRequest(name: name), during: "revoking \(name)")
    output.emit(member.line)
    guard !member.keyDigest.isEmpty else {
      output.print("\(name) has not joined yet; the join file is void")
      // This may repeat the revocation of an earlier key with that name.
      try await calls.waitForDaemons(.durable)
      return .success
    }
    output.print("the key \(member.keyDigest.hex.prefix(16)) of \(name) is revoked")
    let isOwn = member.name == calls.cluster.person.node
    if !isOwn { await calls.cluster.enrollment.refreshBulletin(isUrgent: true) }
    let daemons = try await isOwn ? confirmOwn(name, calls) : calls.waitForDaemons(.durable)
    output.emit([
      "type": "summary", "daemons": JSONValue(daemons), "seconds": JSONValue(began.secondsAgo),
    ])
    output.print("\(daemons) daemons refuse it after \(Units.fixed(began.secondsAgo, digits: 1)) s")
    if isOwn { return .success }
    let added = try await calls.list(
      TrustMethods.listMembers, MemberRequest(), during: "listing the members"
    )
    .filter {
      $0.revokedAtMilliseconds == 0 && member.name == $0.addedBy
    }.map(\.name)
    if !added.isEmpty {
      output.print(
        printable(
          "check the grants, and the members that \(name) added: \(added.joined(separator: ", "))"))
    }
    if member.roles == Role.imageOwner.rawValue {
      output.print("files and keys belong to the site; any other owner of the site serves them")
    }
    let kinds = (Role(rawValue: member.roles)?.profile.keys ?? []).filter { $0 != .identity }.map(
      \.name)
    if !kinds.isEmpty {
      output.print(
        "if it was stolen, rotate, rewrap and retire the keys it held: "
          + "\(kinds.joined(separator: ", "))"
      )
    }
    return .success
  }

  /// Waits until the slaves have the revocation of the caller's own key. Returns the number of
  /// daemons that refuse the key.
  private func confirmOwn(_ name: String, _ calls: TrustCalls) async throws -> Int {
    do { return try await calls.waitForDaemons(.durable) } catch let failure as CommandFailure {
      throw CommandFailure(
        .temporary, "the slaves may lack the revocation: \(failure.message)",
        advice: "when a master runs, another officer repeats 'sfmedir admin member revoke \(name)'")
    }
  }
}
