import Dicom
import Transport

// MARK: both sides

extension Association {
  /// Waits for the peer's next DIMSE command, and returns it.
  ///
  /// - Parameters:
  ///   - limit: the longest time to wait; nil for the association's timeout.
  ///   - releasesIfIdle: whether a timeout between two messages ends the association with a release
  ///     instead of an abort.
  package func receiveCommand(within limit: Duration? = nil, releasesIfIdle: Bool = false)
    async throws -> Command
  {
    guard case .command(let command) = try await next(within: limit, releasesIfIdle: releasesIfIdle)
    else { throw Self.disorder }
    return command
  }

  /// Receives the data set that follows a command, if it has one, and passes it to `take` in
  /// pieces.
  package func receiveData(
    of command: Command, _ take: (ArraySlice<UInt8>) async throws -> Void
  ) async throws {
    while command.hasData {
      guard case .data(let bytes, let isLast) = try await next() else { throw Self.disorder }
      try await take(bytes)
      if isLast { return }
    }
  }

  package func receiveDataSet(of command: Command, maximumBytes: Int) async throws -> DataSet {
    guard command.hasData else { return DataSet() }
    var bytes: [UInt8] = []
    try await receiveData(of: command) { piece in
      guard bytes.count + piece.count <= maximumBytes else {
        throw AssociationError.violation("a data set of more than \(maximumBytes) bytes")
      }
      bytes += piece
    }
    return try DataSet(bytes[...], transferSyntax: command.syntax.transferSyntax)
  }

  package func send(_ command: Command) async throws { try await submit(.send(command)) }

  /// Sends a piece of the data set that belongs to the last DIMSE command sent. `isLast` tells the
  /// peer that this piece ends the data set.
  package func send(data bytes: [UInt8], isLast: Bool = true) async throws {
    try await submit(.sendData(bytes, isLast: isLast))
  }

  package static let disorder = AssociationError.violation("an unexpected message")
}

// MARK: the accepting side

extension Association {
  package func receiveRequest(within limit: Duration) async throws -> Negotiation {
    guard case .requested(let request) = try await next(within: limit) else { throw Self.disorder }
    return request
  }

  /// Accepts the DICOM association that the peer has requested.
  ///
  /// - Parameters:
  ///   - providers: the UIDs of the SOP classes for which the peer may act as the provider (SCP).
  ///   - options: the answers to the peer's extended negotiation, by the UID of their SOP class.
  ///   - select: a function that gets the UID of a proposed SOP class and its proposed transfer
  ///     syntaxes. It returns the syntax to use, or nil to refuse the proposal.
  package func accept(
    providers: [String] = [], options: [String: [UInt8]] = [:],
    _ select: @escaping @Sendable (String, [String]) -> String?
  ) async throws {
    try await submit(.accept(select, providers: providers, options: options))
  }

  package func reject(_ reason: Rejection) async { try? await submit(.reject(reason)) }
}

// MARK: the requesting side

extension Association {
  /// Opens a DICOM association with the node at `address`, runs `body` with it, and then releases
  /// it. If `body` throws, the association is aborted.
  package static func with<Value>(
    _ request: Negotiation, at address: Address, tls: (context: TLSContext, name: String)? = nil,
    loop: EventLoop, timeout: Duration, _ body: (Association) async throws -> Value
  ) async throws -> Value {
    try await open(request, at: address, tls: tls, loop: loop, timeout: timeout).releasing(body)
  }

  /// Opens a DICOM association with the node at `address`. The caller must release or abort it.
  ///
  /// - Parameters:
  ///   - request: the AE titles, and the SOP classes and transfer syntaxes to propose.
  ///   - tls: the TLS context, and the host name that the peer's certificate must have; nil
  ///     connects without encryption.
  ///   - timeout: the default limit of each wait for the peer.
  ///   - onConnection: runs when the connection stands, before the peer is asked to accept it.
  package static func open(
    _ request: Negotiation, at address: Address, tls: (context: TLSContext, name: String)?,
    loop: EventLoop, timeout: Duration, onConnection: () async -> Void = {}
  ) async throws -> Association {
    let connector = SocketConnector(address: address, tls: tls?.context)
    let endpoints: [Endpoint] = try await withCheckedThrowingContinuation { continuation in
      connector.endpoints {
        continuation.resume(with: $0.mapError { AssociationError.transport($0.message) })
      }
    }
    var failure = AssociationError.cancelled
    for endpoint in endpoints {
      do {
        let association = try await connect(connector, to: endpoint, loop, timeout)
        try await association.connected()
        await onConnection()
        try await association.negotiate(request, name: tls?.name)
        return association
      } catch {
        failure = error as? AssociationError ?? .transport("\(error)")
        if case .rejected = failure { break }
      }
    }
    throw failure
  }

  /// Runs `body`, and then releases the association. If `body` throws, the association is aborted.
  package func releasing<Value>(_ body: (Association) async throws -> Value) async rethrows -> Value
  {
    defer { abort() }
    let value = try await body(self)
    // The work is done, even if the peer does not confirm the release.
    try? await submit(.release)
    _ = try? await next(within: min(timeout, .seconds(5)))
    return value
  }

  private static func connect(
    _ connector: SocketConnector, to endpoint: Endpoint, _ loop: EventLoop, _ timeout: Duration
  ) async throws -> Association {
    try await withCheckedThrowingContinuation { continuation in
      loop.execute {
        continuation.resume(
          with: Result {
            Association(try connector.transport(to: endpoint, on: loop), timeout: timeout)
          })
      }
    }
  }

  private func negotiate(_ request: Negotiation, name: String?) async throws {
    if let name, await !peerHasName(name) {
      abort()
      throw AssociationError.transport("the peer's certificate is not for \(name)")
    }
    try await submit(.request(request))
    _ = try await next()
  }

  /// Sends a DIMSE request with its data set, and returns the final response. Throws unless that
  /// response reports success, or a warning for a C-STORE.
  ///
  /// - Parameters:
  ///   - limit: the timeout for each response; nil for the association's timeout.
  ///   - match: a function that gets the data set of each pending response to a C-FIND or C-MOVE.
  @discardableResult
  package func call(
    _ request: Command, _ data: DataSet, within limit: Duration? = nil,
    match: (DataSet) throws -> Void = { _ in }
  ) async throws -> Command {
    try await send(request)
    try await send(data: data.encoded(transferSyntax: request.syntax.transferSyntax))
    return try await finish(request, within: limit, match: match)
  }

  /// Receives the responses to a DIMSE request that was sent, and returns the final one. Throws
  /// unless it reports success, or a warning for a C-STORE.
  ///
  /// - Parameters:
  ///   - limit: the timeout for each response; nil for the association's timeout.
  ///   - match: a function that gets the data set of each pending response to a C-FIND or C-MOVE.
  ///     For a C-FIND, that is one result.
  @discardableResult
  package func finish(
    _ request: Command, within limit: Duration? = nil, match: (DataSet) throws -> Void = { _ in }
  ) async throws -> Command {
    while true {
      let response = try await receiveCommand(within: limit)
      guard let status = response.status(answering: request) else { throw Self.disorder }
      let data = try await receiveDataSet(of: response, maximumBytes: 1 << 20)
      if status == .success || status.isWarning && request.operation == .store { return response }
      guard status.isPending, request.operation == .find || request.operation == .move else {
        throw AssociationError.status(status)
      }
      try match(data)
    }
  }
}
