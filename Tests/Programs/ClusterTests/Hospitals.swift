import Base
import ClusterClient
import Consensus
import Enrollment
import Foundation
import Keys
import LearningMessages
import LearningPolicy
import Logging
import Messages
import RPC
import Raft
import SiteMessages
import TestScheduling
import TestSupport
import Testing

/// Somebody at the command line, with a key and a configuration of their own.
struct Person: Sendable {
  let cluster: TestCluster
  let config: String
  let stateDirectory: String

  func run(_ arguments: [String]) async throws -> TestCluster.Outcome {
    try await cluster.run(arguments + ["--config", config])
  }

  /// Runs a command that must succeed.
  @discardableResult
  func lines(_ arguments: String...) async throws -> [[String: JSONScalar]] {
    let outcome = try await run(arguments)
    try #require(outcome.status == 0, "\(arguments): \(outcome.errors)")
    return outcome.lines
  }

  /// The file ids in the output of a command, in order.
  func ids(_ arguments: String...) async throws -> [String] {
    let outcome = try await run(arguments)
    try #require(outcome.status == 0, "\(arguments): \(outcome.errors)")
    // The line of a series repeats the id of its central file.
    return outcome.lines.filter { $0["type"]?.text != "series" }.compactMap { $0["file_id"]?.text }
  }

  func status(_ arguments: String...) async throws -> Int32 { try await run(arguments).status }
}

extension TestCluster {
  /// The person with all roles.
  var admin: Person {
    Person(
      cluster: self, config: directory.path("dev/cli.toml"), stateDirectory: state("operator-1"))
  }

  /// The same person, who calls the owner and the participant with this number.
  func administrator(of number: Int) -> Person {
    if number == 1 { return admin }
    return Person(
      cluster: self, config: directory.path("dev/cli-\(number).toml"),
      stateDirectory: admin.stateDirectory)
  }

  /// Adds a person as the guide for officers does.
  func person(_ name: String, at site: String = "main", _ roles: String, settings: String = "")
    async throws -> Person
  {
    let token = directory.path("\(name).join")
    let file = "people/\(name).toml"
    try await admin.lines("member", "add", "\(site)/\(name)", "--role", roles, "--out", token)
    let person = Person(
      cluster: self, config: directory.path(file),
      stateDirectory: directory.path("people/dev.\(site).\(name)"))
    try await person.lines("login", token, "--no-passphrase")
    try directory.write(file, text: settings + directory.text(file))
    return person
  }

  /// Runs a cluster with a second hospital: north/mo-2, north/mu-2, and a person there with all
  /// roles.
  static func withSecondSite(
    options: [String] = [], _ body: (TestCluster, _ north: Person) async throws -> Void
  ) async throws {
    try await run(slaves: 3, options: options) { cluster in
      let owner = try await NewNode("north/mo-2", knowing: "mcs-1", "mcs-2", in: cluster)
      let user = try await NewNode("north/mu-2", knowing: "mcs-1", "mcs-2", in: cluster)
      defer { for node in [owner, user] { node.kill() } }
      for node in [owner, user] { try node.start() }
      let north = try await cluster.person(
        "nora", at: "north", "reader,uploader,admin,officer,auditor",
        settings: "image_owner = \"\(owner.address)\"\nimage_user = \"\(user.address)\"\n")
      try await north.lines("status", "--wait", "120")
      try await body(cluster, north)
    }
  }

  /// Restarts the key control entity with the default of a real cluster.
  func requireTwoOfficers() async throws {
    let file = "dev/config/kce-1.toml"
    try directory.write(file, text: directory.text(file).replacing("officers_needed = 1", with: ""))
    try await restart("kce-1")
  }

  /// Phantoms are heads. The first rule keeps them in "default" unless the uploader chooses.
  func allowFaces(in collection: String) async throws {
    let file = "dev/config/mo-1.toml"
    let rule = "[[rules]]\nmodality = 'MR'\ncollection = "
    let rules = "\(rule)'default'\n\(rule)'\(collection)'\nallow_faces = true\n"
    try directory.write(file, text: directory.text(file) + rules)
    try await restart("mo-1")
  }

  /// Removes everything but these files and folders from a node's state folder.
  func clear(_ node: String, except kept: [String] = ["identity"]) throws {
    for name in try FileManager.default.contentsOfDirectory(atPath: state(node))
    where !kept.contains(name) {
      try FileManager.default.removeItem(atPath: "\(state(node))/\(name)")
    }
  }

  /// How many of the stored files are identical to their originals.
  func identical(_ ids: [String: String]) async throws -> Int {
    let folder = directory.path("got-\(UUID().uuidString)/")
    let files = try await run(["get", "-o", folder] + ids.values).lines
      .filter { $0["type"]?.text == "file" }
    var count = 0
    for (path, id) in ids {
      // One unknown id ends the command before its first download.
      if files.isEmpty, try await get(id, like: path).isIdentical { count += 1 }
      guard let line = files.first(where: { $0["file_id"]?.text == id }),
        line["status"]?.text == "downloaded", let copy = line["path"]?.text
      else { continue }
      if try contents(of: copy) == contents(of: path) { count += 1 }
    }
    return count
  }

  /// Repeats a check until it holds. If it never does, the failure shows the cluster's status.
  ///
  /// A check that starts a program costs as much as ten seconds of an idle cluster, so the pause
  /// grows with the duration of the check.
  func eventually(
    at caller: SourceLocation = #_sourceLocation, _ check: () async throws -> Bool
  ) async throws {
    try await TestScheduling.eventually(
      limit: Wait.programLimit, longestPause: .seconds(1), at: caller
    ) {
      let began = ContinuousClock.now
      if try await check() { return true }
      try? await Task.sleep(for: min(began.duration(to: .now) * 5, .seconds(3)))
      return false
    }
    guard Task.isCancelled else { return }
    let status = try await follow(["sfmedir status"]).text
    Issue.record("the cluster's status:\n\(status)", sourceLocation: caller)
    throw CancellationError()
  }
}

/// Somebody with a copy of a member's key, who makes any call without the command line.
final class Thief: Sendable {
  let enrollment: Enrollment
  let identity: Identity
  private let cluster: TestCluster
  private let tls: TLSContext
  private let channels = Locked<[String: Channel]>([:])

  private static let group = EventLoopGroup(count: 1)
  private static let logger = Logger(label: "thief") { _ in SwiftLogNoOpLogHandler() }
  /// The requests of `attempt`, by fields and method. Parsing one takes longer than the call.
  private static let requests = Locked<[[String: String]: [String: any Sendable]]>([:])
  static let options = CallOptions(timeout: .seconds(60))

  init(of stateDirectory: String, in cluster: TestCluster) throws {
    let copy = cluster.directory.path("thief-\(UUID().uuidString)")
    try FileManager.default.createDirectory(atPath: copy, withIntermediateDirectories: true)
    try FileManager.default.copyItem(
      atPath: stateDirectory + "/identity", toPath: copy + "/identity")
    chmod(copy + "/identity", 0o700)
    let pem = try String(contentsOfFile: copy + "/identity/certificate.pem", encoding: .utf8)
    identity = try #require(Certificate(pem: pem)?.identity)
    enrollment = Enrollment(
      stateDirectory: copy, keyControl: try #require(Address(cluster.address("kce-1"))),
      cluster: "dev", node: identity, group: Self.group, logger: Self.logger)
    tls = try TLSContext.client(enrollment.load().credentials)
    self.cluster = cluster
  }

  convenience init(joiningWith token: String, in cluster: TestCluster) async throws {
    let folder = token + ".state"
    _ = try await Enrollment(
      stateDirectory: folder, keyControl: try #require(Address(cluster.address("kce-1"))),
      cluster: "dev", node: JoinFile.load(token).identity, group: Self.group, logger: Self.logger
    ).join(token)
    try self.init(of: folder, in: cluster)
  }

  deinit { for channel in channels.withLock({ $0.values }) { channel.close() } }

  /// Stays connected.
  func channel(to node: String) throws -> Channel {
    if let open = channels.withLock({ $0[node] }) { return open }
    let role = try #require(Role(rawValue: String(node.prefix { $0 != "-" })))
    let channel = Channel(
      address: try #require(Address(cluster.address(node))), tls: tls,
      expecting: PeerExpectation(cluster: "dev", role: role), group: Self.group, logger: Self.logger
    )
    channels.withLock { $0[node] = channel }
    return channel
  }

  func call<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request, at node: String)
    async throws -> Reply
  {
    try await channel(to: node).unary(method, request, Self.options)
  }

  /// The status of a call.
  func tries<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request, at node: String)
    async -> StatusCode
  {
    do {
      _ = try await call(method, request, at: node)
      return .ok
    } catch { return RPCError(answering: error).code }
  }

  /// Calls a method with all of these JSON fields that its request has. Returns the replies' bytes.
  func attempt<Described: AnyMethod>(
    _ described: Described, _ fields: [String: String], at node: String
  ) async -> (code: StatusCode, replies: [UInt8]) {
    func request(_ fields: [String: String]) -> Described.Request? {
      let members = fields.map { "\"\($0)\": \($1)" }.joined(separator: ", ")
      return try? Described.Request(json: JSONValue(parsing: "{\(members)}"))
    }
    let known = Self.requests.withLock { $0[fields]?[described.name] as? Described.Request }
    let message = known ?? request(fields.filter { request([$0: $1]) != nil }) ?? .init()
    Self.requests.withLock { $0[fields, default: [:]][described.name] = message }
    let method = Method<Described.Request, Described.Reply>(
      described.name, clientStreams: described.clientStreams, serverStreams: described.serverStreams
    )
    var replies: [UInt8] = []
    do {
      let call = try await channel(to: node).open(method, CallOptions(timeout: .seconds(30)))
      try await call.sendLast(message)
      while let part = try await call.receive() {
        if case .message(let reply) = part { replies += reply.encoded() }
      }
      return (.ok, replies)
    } catch { return (RPCError(answering: error).code, replies) }
  }

  /// The methods that the certificate's roles may call.
  var permittedMethods: [any AnyMethod] {
    (registeredMethods + registeredSiteMethods + registeredLearningMethods).filter { method in
      PermissionTable.learning.isOpen(method.name)
        || !PermissionTable.learning.roles(of: method.name).isDisjoint(with: identity.roles)
    }
  }

  /// Calls the leader, and again if that changes.
  func atLeader<Value>(_ body: (String) async throws -> Value) async throws -> Value {
    let wait = Wait(for: "a master that leads")
    defer { wait.end() }
    while true {
      for master in ["mcs-1", "mcs-2"] {
        do { return try await body(master) } catch let error as RPCError
          where error.code == .unavailable
        {}
      }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// With a voter's key: claims to lead, and sends commands as committed. Returns whether the
  /// master answers at all.
  func append(_ commands: [LogCommand], at master: String) async throws -> Bool {
    guard let view = try? await call(ConsensusMethods.consensusStatus, Empty(), at: master)
    else { return false }
    let entries = commands.map { Entry(term: view.term + 1, payload: .command($0.encoded())) }
    let append = RaftAppend(
      previousTerm: view.term, previousIndex: view.lastIndex, entries: EntryCodec.encode(entries),
      commit: view.lastIndex + UInt64(entries.count))
    let call = try await channel(to: master).open(ConsensusMethods.exchange, Self.options)
    try await call.sendLast(
      RaftMessages(
        from: identity.node, to: master,
        messages: [RaftMessage(term: view.term + 1, body: .append(append))]))
    _ = try? await call.receiveOnly()
    return true
  }

  /// All keys that the key control entity gives to the member.
  func keys() async throws -> KeyRing {
    try await KeyDelivery.fetch(
      channel: channel(to: "kce-1"), identity: identity, timeout: Self.options.timeout)
  }

  /// A record for each object that the masters list for the member. Owners get the pictures too.
  func records() async throws -> [ObjectRecord] {
    var records: [ObjectRecord] = []
    var request = ListFilesRequest(withRemainders: true)
    while true {
      let page = try await atLeader {
        try await call(MasterCloudMethods.listFiles, request, at: $0)
      }
      for var record in page.records {
        request.after = record.listPosition(ofFile: try #require(record.files.last).number)
        if record.objectID == records.last?.objectID {
          records[records.count - 1].files += record.files
          continue
        }
        if identity.role == .imageOwner {
          record.pictures = try await lookUp(record.objectID)?.pictures ?? []
        }
        records.append(record)
      }
      if !page.more { return records }
    }
  }

  /// With an owner's key: the record of an object, with its pictures.
  func lookUp(_ id: [UInt8]) async throws -> ObjectRecord? {
    try await atLeader { master in
      let call = try await channel(to: master).open(MasterCloudMethods.lookup, Self.options)
      try await call.sendLast(LookupRequest(names: [id], withPictures: true))
      var records: [ObjectRecord] = []
      while let reply = try await call.receiveMessage() { records += reply.records }
      return records.first
    }
  }

  /// With a master's key: the bodies of all shadows on three slaves.
  func shadows() async throws -> Set<[UInt8]> {
    var bodies: Set<[UInt8]> = []
    for slave in ["scs-1", "scs-2", "scs-3"] {
      for name in try await call(SlaveCloudMethods.listShadows, ListShadowsRequest(), at: slave)
        .names
      {
        let call = try await channel(to: slave).open(SlaveCloudMethods.getShadow, Self.options)
        try await call.sendLast(GetShadowRequest(names: [name]))
        let header = try #require(await call.receiveMessage())
        bodies.insert(try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 24))
      }
    }
    return bodies
  }
}

func contents(of path: String) throws -> [UInt8] {
  [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
}
