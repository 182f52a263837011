import Base
import Dicom
import DicomNetwork
import DicomWeb
import RPC
import SiteClient

/// Serves C-FIND, C-MOVE and C-GET for one association (PS3.4, annex C).
struct QueryProvider: Sendable {
  let services: Services
  let connections: ReaderConnections
  let negotiation: Negotiation
  let host: String

  /// The most instances of one retrieval, because the responses count them with 16 bits.
  private static let maximumInstances = 65_535

  /// The classes that the peer takes in a C-GET.
  var receivedClasses: [String] { negotiation.providedClasses.filter(SOPClass.isStorage) }

  var options: [String: [UInt8]] {
    negotiation.options.reduce(into: [:]) { $0[$1.key] = QueryModel($1.key)?.answer(to: $1.value) }
  }

  private var context: GatewayContext { services.context }
  private var peer: String { "\(negotiation.callingTitle) at \(host)" }

  func serve(_ command: Command, _ model: QueryModel, over association: Association) async throws {
    let requester = Requester(command, over: association)
    do {
      let identifier = try await Identifier(
        association.receiveDataSet(of: command, maximumBytes: Identifier.maximumBytes), model)
      try await model.operation == .find
        ? find(identifier, for: requester) : retrieve(identifier, for: requester)
    } catch is Requester.Cancelled {
      try await requester.respond(.cancelled)
    } catch  where !(error is AssociationError) {
      let cause = (error as? RPCError)?.message ?? "\(error)"
      context.warn("query or retrieval failed", ["peer": "\(peer)", "reason": "\(cause)"])
      try await requester.respond(Self.status(for: error, model), comment: cause)
    }
  }

  private static func status(for error: any Error, _ model: QueryModel) -> Status {
    if error is InvalidKey { return .otherDataSet }
    let code = error is TooWide ? .resourceExhausted : RPCError(answering: error).code
    return switch code {
    case .permissionDenied, .unauthenticated: .notAuthorized
    case .resourceExhausted, .unavailable, .deadlineExceeded:
      model.operation == .find ? .outOfResources : .cannotCount
    default: .cannotUnderstand
    }
  }

  private func find(_ identifier: Identifier, for requester: Requester) async throws {
    let query = try identifier.query(
      joinsTimes: options[requester.request.syntax.classUID]?.dropFirst().first == 1)
    let library = connections.library(purpose: "C-FIND by \(peer)")
    let search = try await Search(query, in: library) { matches in
      try await requester.checkCancellation()
      for match in matches {
        try await requester.respond(
          .pending, identifier.response(match.attributes, to: query, from: context.settings.title))
        try await requester.checkCancellation()
      }
    }
    guard search.unreadable == 0 else {
      throw RPCError(
        .dataLoss, "the list may be incomplete; unreadable objects: \(search.unreadable)")
    }
    try await requester.respond(.success)
  }

  private func retrieve(_ identifier: Identifier, for requester: Requester) async throws {
    let isMove = requester.request.operation == .move
    let title = requester.request.fields.string(.moveDestination)?.shortened(toBytes: 17) ?? ""
    let destination = isMove ? context.settings.pacs(titled: title) : nil
    let purpose = isMove ? "C-MOVE to \(title) by \(peer)" : "C-GET by \(peer)"
    guard !isMove || destination != nil else {
      if context.warn(
        "unknown destination; it needs a [[pacs]] in pacs.toml", ["request": "\(purpose)"])
      {
        await context.record(
          "refused destination", purpose, of: connections.member, outcome: .permissionDenied)
      }
      return try await requester.respond(
        .unknownDestination, comment: "the gateway has no [[pacs]] with this title")
    }
    if let destination { try await admit(destination, for: purpose) }
    let library = connections.library(purpose: purpose)
    let (objects, unreadable) = try await objects(identifier, in: library, for: requester)
    let transfer = Transfer(objects, unreadable: unreadable, from: library, for: requester)
    await transfer.run {
      guard let destination else { return try await transfer.get(classes: receivedClasses) }
      try await transfer.move(to: destination, by: negotiation.callingTitle, context)
    }
    if !transfer.problem.isEmpty {
      context.warn("objects not sent", ["request": "\(purpose)", "reason": "\(transfer.problem)"])
    }
    await context.record(
      "sent objects", "\(transfer.summary): \(purpose)", of: connections.member,
      outcome: transfer.problem.isEmpty ? .ok : .aborted)
    try await transfer.conclude()
  }

  /// Throws unless a C-MOVE may send cases to this peer.
  private func admit(_ destination: PACSPeer, for purpose: String) async throws {
    do {
      try destination.requireProtectedLink(at: destination.address.host)
      if let exclusion = await services.rights(of: destination.title).exclusion {
        throw RPCError(.permissionDenied, exclusion)
      }
    } catch {
      await context.record(
        "refused destination", purpose, of: connections.member, outcome: .permissionDenied)
      throw error
    }
  }

  private func objects(_ identifier: Identifier, in library: Library, for requester: Requester)
    async throws -> ([OutgoingObject], unreadable: Int)
  {
    let (query, named) = try identifier.retrieval()
    guard !query.keys.isEmpty else { throw InvalidKey(.seriesUID, "needs a value") }
    var objects: [OutgoingObject] = []
    var unreadable = 0
    try await Search(query, in: library) { matches in
      let listed = matches.loading { try await library.readableInstances(of: $0.series) }
      for try await (_, found) in listed {
        try await requester.checkCancellation()
        unreadable += found.unreadable
        objects += found.instances.filter {
          named?.contains($0.dicom.instanceUid) ?? true
        }.map(OutgoingObject.init)
        guard objects.count + unreadable <= Self.maximumInstances else {
          throw RPCError(.resourceExhausted, "more than \(Self.maximumInstances) instances match")
        }
      }
    }
    // During an outage the peer must not conclude that the objects are gone.
    if objects.isEmpty { try library.site.requireCurrent() }
    return (objects, min(unreadable, named.map { max(0, $0.count - objects.count) } ?? .max))
  }
}
