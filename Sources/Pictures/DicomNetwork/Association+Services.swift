import Dicom
import Transport

// MARK: both sides

extension Association {
  /// - Parameter releasesIfIdle: a timeout between two messages ends with a release, not an abort.
  package func receiveCommand(within limit: Duration? = nil, releasesIfIdle: Bool = false)
    async throws -> Command
  {
    guard case .command(let command) = try await next(within: limit, releasesIfIdle: releasesIfIdle)
    else { throw Self.disorder }
    return command
  }

  /// Passes on the data set of the last command in pieces, if it has one.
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

  /// Sends a piece of the data set of the last command.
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

  /// - Parameters:
  ///   - providers: the classes for which the requester may act as the provider.
  ///   - options: the answers to its extended negotiation.
  ///   - select: returns one of the transfer syntaxes of a class, or nil to refuse it.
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
  /// Opens an association, runs the body, and releases it.
  ///
  /// - Parameter tls: the context, and the name that the peer's certificate must have.
  package static func with<Value>(
    _ request: Negotiation, at address: Address, tls: (context: TLSContext, name: String)? = nil,
    loop: EventLoop, timeout: Duration, _ body: (Association) async throws -> Value
  ) async throws -> Value {
    let connector = SocketConnector(address: address, tls: tls?.context)
    let endpoints: [Endpoint] = try await withCheckedThrowingContinuation { continuation in
      connector.endpoints {
        continuation.resume(with: $0.mapError { AssociationError.transport($0.message) })
      }
    }
    var failure = AssociationError.cancelled
    for endpoint in endpoints {
      let association: Association
      do {
        association = try await connect(connector, to: endpoint, loop, timeout)
        try await association.negotiate(request, name: tls?.name)
      } catch {
        failure = error as? AssociationError ?? .transport("\(error)")
        if case .rejected = failure { break }
        continue
      }
      defer { association.abort() }
      let value = try await body(association)
      // The work is done, even if the peer does not confirm the release.
      try? await association.submit(.release)
      _ = try? await association.next(within: min(timeout, .seconds(5)))
      return value
    }
    throw failure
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
    try await connected()
    if let name, await !peerHasName(name) {
      abort()
      throw AssociationError.transport("the peer's certificate is not for \(name)")
    }
    try await submit(.request(request))
    _ = try await next()
  }

  /// Sends a request with its data set, and waits like ``finish(_:within:match:)``.
  @discardableResult
  package func call(
    _ request: Command, _ data: DataSet, within limit: Duration? = nil,
    match: (DataSet) throws -> Void = { _ in }
  ) async throws -> Command {
    try await send(request)
    try await send(data: data.encoded(transferSyntax: request.syntax.transferSyntax))
    return try await finish(request, within: limit, match: match)
  }

  /// Waits for the last response to a request, and throws unless it reports success.
  ///
  /// - Parameters:
  ///   - limit: the timeout for each response.
  ///   - match: gets each result of a C-FIND.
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
