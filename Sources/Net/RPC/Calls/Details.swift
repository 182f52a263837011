import CWire
import Messages

extension RPCError {
  /// Whether a server has begun the call. This decides whether the call may be repeated.
  ///
  /// If a server passes on the error of a nested call, `unsent` and `refused` describe the nested
  /// call. So only `refusing` sets `not_started` in a trailer.
  enum Standing: Sendable {
    /// The error was created on this side. It is not known whether a server has begun the call.
    case plain
    /// The error was created by a server that has begun nothing of the call.
    case refusing
    /// The error was received in a trailer.
    case answer
    /// The error was received in a trailer with `not_started`.
    case refused
    /// The error was created by a client that could not send the call.
    case unsent
  }

  /// A copy of this error with which a server tells its client that it has begun no work on the
  /// failed call. The client may then repeat even a call that is not idempotent.
  public var asRefusal: RPCError {
    var error = self
    error.standing = .refusing
    return error
  }

  /// Whether a client that gets this error can be certain that the failed call had no effect: it
  /// was never sent, or the server answered that it had not begun it (``asRefusal``).
  public var wasNotStarted: Bool { standing == .refused || standing == .unsent }

  /// Whether the server of the call has sent this error. It is false if, for instance, the
  /// connection broke.
  public var isAnswer: Bool { standing == .answer || standing == .refused }

  /// This error as that of a call that was not sent.
  var asUnsent: RPCError {
    var error = self
    error.standing = .unsent
    return error
  }

  // MARK: typed details

  /// The limits for the number and the size of details. Both sender and receiver drop what exceeds
  /// them.
  static let maximumDetails = 16
  static let maximumDetailBytes = 8 << 10

  /// Returns the error's first detail of this message type, or nil if there is none or its bytes
  /// cannot be decoded.
  public func detail<Detail: WireMessage>(_: Detail.Type) -> Detail? {
    let name = Detail.protobufName
    guard let entry = details.first(where: { $0.key == name }) else { return nil }
    return try? Detail(decoding: entry.value, memoryLimitBytes: 64 << 10)
  }

  /// Returns this error with a detail message attached, which replaces an earlier one of the same
  /// type.
  public func with<Detail: WireMessage>(_ detail: Detail) -> RPCError {
    let entry = MetadataEntry(key: Detail.protobufName, value: detail.encoded())
    var error = self
    error.details.removeAll { $0.key == entry.key }
    error.details.append(entry)
    return error
  }

  /// Returns the error with which a node refuses a call because it is not the leader. Callers that
  /// follow the leader repeat the call at `address`.
  ///
  /// - Parameters:
  ///   - node: the leader's name; empty, like `address`, if no leader is known.
  ///   - address: the leader's host:port, as in the cluster's configuration.
  ///   - term: the Raft term (the number of the election) that the refusing node has last seen. If
  ///     nodes name different leaders, callers believe the one with the highest term.
  public static func notLeader(
    node: String = "", address: String = "", term: UInt64 = 0
  ) -> RPCError {
    let detail = NotLeader(node: node, address: address, term: term)
    let known = node.isEmpty ? "no leader is known" : "the leader is \(node)"
    return RPCError(.notLeader, "this node is not the leader; \(known)")
      .with(detail).asRefusal
  }

  /// The detail that names the leader, if a server has refused the call because it does not lead;
  /// otherwise nil.
  public var notLeader: NotLeader? { detail(NotLeader.self) }

  /// Returns this error with the time that the caller must wait before it repeats the call. Callers
  /// honour that time for UNAVAILABLE and RESOURCE_EXHAUSTED only.
  public func retry(afterMilliseconds milliseconds: UInt32) -> RPCError {
    var detail = RetryAfter()
    detail.milliseconds = milliseconds
    return with(detail)
  }

  /// How long the server wants callers to wait before they repeat the call.
  var retryAfterMilliseconds: UInt32? {
    guard code == .unavailable || code == .resourceExhausted else { return nil }
    return detail(RetryAfter.self)?.milliseconds
  }

  // MARK: the wire

  /// Creates the error that a trailer reports. Returns nil if the call succeeded.
  init?(receivedIn trailer: Trailer) {
    if trailer.status == StatusCode.ok.rawValue { return nil }
    self.init(
      StatusCode(rawValue: trailer.status) ?? .unknown, trailer.message,
      reason: Reason(rawValue: trailer.reason),
      details: Self.bounded(trailer.details))
    standing = trailer.notStarted ? .refused : .answer
  }

  /// The details, in order, that fit into the bounds.
  static func bounded(_ details: [MetadataEntry]) -> [MetadataEntry] {
    var room = maximumDetailBytes
    var kept: [MetadataEntry] = []
    for entry in details where kept.count < maximumDetails {
      let size = entry.key.utf8.count + entry.value.count
      guard size <= room else { continue }
      room -= size
      kept.append(entry)
    }
    return kept
  }
}

extension Trailer {
  /// Creates the trailer that ends a call with an error, or with success if `error` is nil.
  init(answering error: RPCError?) {
    self.init()
    guard let error else { return }
    status = error.code.rawValue
    // The message is a sentence for people, not a channel for data.
    message = error.message.shortened(toBytes: 1000)
    reason = error.reason?.rawValue ?? ""
    details = RPCError.bounded(error.details)
    notStarted = error.standing == .refusing
  }
}

extension WireMessage {
  /// The full name of the message type, such as "sfmedir.v1.NotLeader".
  static var protobufName: String { String(cString: descriptor.pointee.name) }
}
