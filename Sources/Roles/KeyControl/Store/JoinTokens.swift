import Base
import Enrollment
import Glibc
import Messages
import RPC

/// Why a token is refused. Callers without a certificate get the same message for every reason.
enum JoinTokenError: Error, Equatable, Sendable, CustomStringConvertible,
  RPCErrorConvertible
{
  case wrongSize(bytes: Int)
  case unknown
  case used
  case expired(Identity)
  /// The token expires later than any token that is made now.
  case endsTooLate(Identity)
  case unreadable(String)
  case file(DiskError)
  case wrongRoles(String)
  /// The officer who made the token was revoked since.
  case orphaned
  case wrongLifetime(seconds: UInt64)
  case tooMany(maximum: Int)

  var description: String {
    switch self {
    case .wrongSize(let bytes): "a token of \(bytes) bytes has the wrong size"
    case .unknown: "the token is unknown, or was used before"
    case .used: "another caller used the token a moment ago"
    case .expired(let identity): "the token for \(identity) has expired"
    case .endsTooLate(let identity):
      "the token for \(identity) was made while the clock was ahead"
    case .unreadable(let path): "\(path) is not a token"
    case .file(let error): "\(error)"
    case .wrongRoles(let roles):
      "'\(roles.shortened(toBytes: 80))' is neither the role of a daemon, nor those of a "
        + "machine with at most one voter, nor those of a person"
    case .orphaned: "the officer who made the token was revoked"
    case .wrongLifetime(let seconds):
      "a token is valid for 1 minute to \(JoinTokens.maximumLifetimeSeconds / 86_400) days, "
        + "not \(seconds) seconds"
    case .tooMany(let maximum): "there are \(maximum) unused tokens already"
    }
  }

  var rpcError: RPCError {
    switch self {
    case .wrongSize, .unknown, .used, .expired, .endsTooLate, .orphaned:
      RPCError(.badToken, "the token is unknown, used or expired; ask for a new one")
    case .unreadable, .file:
      RPCError(
        .dataLoss, "cannot read the tokens; the log of the key control entity has the reason")
    case .wrongRoles, .wrongLifetime: RPCError(.invalidArgument, description)
    case .tooMany: RPCError(.resourceExhausted, description)
    }
  }
}

/// One-time tokens. Each is a file in the folder `tokens`, so that the command line can make tokens
/// while the daemon runs.
///
/// A file has only the SHA-256 of the secret, and is named after the start of that digest. A caller
/// uses a token by renaming its file, which succeeds for exactly one of several callers.
struct JoinTokens: Sendable {
  static let minimumLifetimeSeconds: UInt64 = 60
  static let maximumLifetimeSeconds: UInt64 = 30 * 86_400
  /// The largest number of unused tokens of one origin. It bounds the disk space that a mistake or
  /// a stolen officer's key can use up.
  static let maximumTokens = 1000
  private static let header = "sfmedir-token-2"
  private static let maximumFileBytes = 1024

  let directory: String
  let cluster: String

  init(stateDirectory: String, cluster: String) {
    directory = "\(stateDirectory)/tokens"
    self.cluster = cluster
  }

  struct Created: Sendable {
    let identity: Identity
    let secret: SecretBytes
    let expiresAt: Timestamp
  }

  /// Who has made a token.
  enum Origin: Equatable, Sendable {
    /// Somebody with the seal key. Such a token may revoke the name's present key.
    case sealKey(replaces: Bool)
    case officer(keyDigest: [UInt8])

    fileprivate var text: String {
      switch self {
      case .sealKey(let replaces): replaces ? "seal-key, replaces" : "seal-key"
      case .officer(let digest): digest.hex
      }
    }

    fileprivate init?(_ text: String) {
      let candidates: [Origin] = [
        .sealKey(replaces: false), .sealKey(replaces: true),
        .officer(keyDigest: [UInt8](hex: text) ?? []),
      ]
      guard let found = candidates.first(where: { $0.text == text }) else { return nil }
      self = found
    }
  }

  /// Splits a request for a machine with several roles into one for each node. Returns other
  /// requests unchanged.
  func split(_ request: CreateTokenRequest) throws(RPCError) -> [CreateTokenRequest] {
    guard let roles = Role.parse(request.roles),
      let members = Identity.members(cluster: cluster, roles: roles, name: request.name),
      members.count > 1
    else { return [request] }
    // One decision has the signature of one site.
    guard members[0].site == Identity.mainSite || roles.allSatisfy(\.servesOneSite) else {
      throw RPCError(.invalidArgument, "the machine of a site has only that site's own roles")
    }
    return members.map {
      CreateTokenRequest(
        roles: $0.roleNames, name: $0.node, lifetimeSeconds: request.lifetimeSeconds)
    }
  }

  /// Returns the identity that a request is for. Throws if no such token can be made.
  func check(_ request: CreateTokenRequest) throws -> Identity {
    guard Identity.isNodeName(request.name) else {
      throw EnrollmentError.invalidName(request.name.shortened(toBytes: 127))
    }
    guard let roles = Role.parse(request.roles),
      let identity = Identity(cluster: cluster, roles: roles, node: request.name)
    else { throw JoinTokenError.wrongRoles(request.roles) }
    guard !roles.contains(.operator) || identity.site == Identity.mainSite else {
      throw RPCError(
        .invalidArgument,
        "operators run the whole cluster and belong to the site 'main';"
          + " other sites have the role admin"
      )
    }
    guard
      (Self.minimumLifetimeSeconds...Self.maximumLifetimeSeconds).contains(request.lifetimeSeconds)
    else { throw JoinTokenError.wrongLifetime(seconds: request.lifetimeSeconds) }
    return identity
  }

  func create(
    _ request: CreateTokenRequest, origin: Origin, clock: any Clock = Runtime.clock,
    entropy: any Entropy = Runtime.entropy
  ) throws -> Created {
    let identity = try check(request)
    let secret = SecretBytes(randomCount: JoinFile.tokenBytes, entropy: entropy)
    let digest = secret.withBytes { sha256($0) }
    let expires = clock.wallTime() + .seconds(request.lifetimeSeconds)
    let text = """
      \(Self.header)
      role = \(identity.roleNames)
      node = \(identity.node)
      expires = \(expires)
      digest = \(digest.hex)
      origin = \(origin.text)

      """
    do {
      try Runtime.disk.createSecretDirectory(directory)
      guard
        try sweep(clock: clock) < Self.maximumTokens
          || records().count(where: { $0.origin == origin }) < Self.maximumTokens
      else {
        throw JoinTokenError.tooMany(maximum: Self.maximumTokens)
      }
      try Runtime.disk.write(Array(text.utf8), to: path(digest), replacing: false)
    } catch let error as DiskError {
      throw JoinTokenError.file(error)
    }
    return Created(identity: identity, secret: secret, expiresAt: expires)
  }

  /// Returns what the token is for. Does not use the token.
  func record(
    of secret: [UInt8], clock: any Clock = Runtime.clock
  ) throws(JoinTokenError) -> Record {
    guard secret.count == JoinFile.tokenBytes else { throw .wrongSize(bytes: secret.count) }
    let digest = sha256(secret)
    let record = try load(path(digest))
    guard constantTimeEqual(record.digest, digest) else { throw .unknown }
    let now = clock.wallTime()
    guard now < record.expiresAt else { throw .expired(record.identity) }
    guard !record.endsTooLate(at: now) else { throw .endsTooLate(record.identity) }
    return record
  }

  /// Removes a token whose secret nobody got.
  func withdraw(_ created: Created) {
    try? Runtime.disk.remove(path(created.secret.withBytes { sha256($0) }))
  }

  /// Uses the token. Throws for all but one of several callers with the same token.
  func claim(_ secret: [UInt8]) throws(JoinTokenError) {
    let path = path(sha256(secret))
    let used = "\(path).used"
    do { try Runtime.disk.rename(path, to: used) } catch {
      throw error.code == ENOENT ? .used : .file(error)
    }
    do {
      // Make this durable before a certificate is issued: a token must not return after a crash.
      try Runtime.disk.synchronizeDirectory(path.parentFolder)
      try Runtime.disk.removeDurably(used)
    } catch {
      throw .file(error)
    }
  }

  func records() throws(DiskError) -> [Record] {
    try names().filter { $0.hasSuffix(".token") }.compactMap { try? load("\(directory)/\($0)") }
  }

  /// Removes some tokens durably, and returns them.
  func remove(where isMeant: (Record) -> Bool) throws(DiskError) -> [Record] {
    let meant = try records().filter(isMeant)
    for record in meant { try Runtime.disk.removeDurably(path(record.digest)) }
    return meant
  }

  /// Removes every token.
  ///
  /// - Returns: how many there were.
  func removeAll() throws(DiskError) -> Int {
    let paths = try names().filter { $0.hasSuffix(".token") }.map { "\(directory)/\($0)" }
    guard let last = paths.last else { return 0 }
    for path in paths { try Runtime.disk.removeTree(path) }
    try Runtime.disk.synchronizeDirectory(last.parentFolder)
    return paths.count
  }

  /// Removes expired tokens, and those that expire too late.
  ///
  /// - Returns: how many tokens are left.
  @discardableResult
  func sweep(clock: any Clock = Runtime.clock) throws(DiskError) -> Int {
    var left = 0
    let now = clock.wallTime()
    for name in try names() where name.hasSuffix(".token") {
      let path = "\(directory)/\(name)"
      if let record = try? load(path),
        record.expiresAt <= now || record.endsTooLate(at: now)
      {
        try? Runtime.disk.remove(path)
      } else {
        left += 1
      }
    }
    return left
  }

  private func names() throws(DiskError) -> [String] {
    do {
      return try Runtime.disk.listDirectory(directory)
    } catch {
      if error.code == ENOENT { return [] }
      throw error
    }
  }

  private func path(_ digest: [UInt8]) -> String {
    "\(directory)/\(Array(digest.prefix(8)).hex).token"
  }

  struct Record {
    let origin: Origin
    let identity: Identity
    let expiresAt: Timestamp
    let digest: [UInt8]

    /// Whether the token was made while the clock was ahead, and would be valid for too long.
    func endsTooLate(at now: Timestamp) -> Bool {
      expiresAt > now + .seconds(JoinTokens.maximumLifetimeSeconds)
    }
  }

  private func load(_ path: String) throws(JoinTokenError) -> Record {
    let bytes: [UInt8]
    do {
      bytes = try Runtime.disk.readSecret(path, maximumBytes: Self.maximumFileBytes)
    } catch  where error.code == ENOENT {
      throw .unknown
    } catch {
      throw .file(error)
    }
    let lines = String(decoding: bytes, as: UTF8.self)
      .split(separator: "\n", omittingEmptySubsequences: false)
    func value(_ line: Int, _ key: String) -> String? {
      guard line < lines.count, lines[line].hasPrefix("\(key) = ") else { return nil }
      return String(lines[line].dropFirst(key.utf8.count + 3))
    }
    guard lines.count == 7, lines[0] == Self.header, lines[6].isEmpty,
      let origin = value(5, "origin").flatMap({ Origin($0) }),
      let roles = value(1, "role").flatMap(Role.parse),
      let node = value(2, "node"),
      let identity = Identity(cluster: cluster, roles: roles, node: node),
      let expires = value(3, "expires").flatMap({ UInt64($0) }),
      let digest = value(4, "digest").flatMap({ [UInt8](hex: $0) }), digest.count == 32
    else { throw .unreadable(path) }
    return Record(
      origin: origin, identity: identity, expiresAt: Timestamp(milliseconds: expires),
      digest: digest)
  }
}
