import Dicom
import DicomNetwork
import RPC
import SiteClient

/// The sub-operations of a C-MOVE or a C-GET, and their counts (PS3.4, sections C.4.2 and C.4.3).
final class Transfer {
  private let library: Library
  /// The peer that waits for responses, or nil if the gateway sends by itself.
  private let requester: Requester?
  /// The objects without an outcome, in the order of sending.
  private var remaining: ArraySlice<OutgoingObject>
  private var completed = 0
  private var warned = 0
  /// The UIDs of the failed objects. That of an unreadable object is not known, and is empty here.
  private var failed: [String]
  private var isCancelled = false
  /// The cause of the last failure.
  private(set) var problem = ""

  private static let maximumContexts = 128

  init(
    _ objects: [OutgoingObject], unreadable: Int, from library: Library, for requester: Requester?
  ) {
    self.library = library
    self.requester = requester
    failed = Array(repeating: "", count: unreadable)
    if unreadable > 0 { problem = "too many of the servers that store an object are down" }
    // A peer may abort at a damaged object.
    remaining = objects.filter { !$0.isDamaged }[...] + objects.filter(\.isDamaged)
  }

  private var sent: Int { completed + warned }
  var summary: String {
    "\(sent) of \(sent + failed.count + remaining.count)"
  }

  /// Runs the sub-operations. If `send` throws, all remaining objects count as failed.
  func run(_ send: () async throws -> Void) async {
    do { try await send() } catch is Requester.Cancelled { isCancelled = true } catch {
      while !remaining.isEmpty { fail(error) }
    }
  }

  func get(classes: [String]) async throws {
    guard let requester else { return }
    try await send(
      remaining.count, to: requester.association, originator: nil, takes: classes.contains)
  }

  func move(to destination: PACSPeer, by originator: String?, _ context: GatewayContext)
    async throws
  {
    while !remaining.isEmpty, !isCancelled {
      var syntaxes: [Syntax] = []
      let count = remaining.prefix { object in
        let new = object.syntaxes.filter { !syntaxes.contains($0) }
        guard syntaxes.count + new.count <= Self.maximumContexts else { return false }
        syntaxes += new
        return true
      }.count
      try await context.call(destination, proposing: syntaxes, onConnection: announce) { peer in
        // After a cancellation, the association is released and not aborted.
        do {
          try await send(count, to: peer, originator: originator) { _ in true }
        } catch is Requester.Cancelled { isCancelled = true }
      }
    }
  }

  /// Tells the requester how many objects will come. A requester with one thread, such as movescu,
  /// looks for the new connection only after a response, or once in a second.
  private func announce() async { try? await requester?.respond(.pending, counts: counts) }

  func conclude() async throws {
    var counts = counts
    if !isCancelled { counts[.remainingOperations] = nil }
    var status: Status = sent == 0 ? .cannotSend : .incomplete
    if failed.isEmpty, warned == 0 { status = .success }
    if isCancelled { status = .cancelled }
    let list = DataSet([
      DicomTag(0x0008, 0x0058, .ui): failed.filter { !$0.isEmpty }.joined(separator: "\\")
    ])
    try await requester?.respond(
      status, status == .success ? nil : list, counts: counts, comment: problem)
  }

  private var counts: [DicomTag: Int] {
    [
      .remainingOperations: remaining.count, .completedOperations: completed,
      .failedOperations: failed.count, .warningOperations: warned,
    ]
  }

  private func fail(_ error: any Error) {
    failed.append(remaining.removeFirst().uid)
    problem = (error as? RPCError)?.message ?? "\(error)"
  }

  private func send(
    _ count: Int, to peer: Association, originator: String?, takes: (_ classUID: String) -> Bool
  ) async throws {
    let objects = remaining.prefix(count)
    var accepted: Set<Syntax> = []
    for syntax in objects.reduce(into: Set<Syntax>(), { $0.formUnion($1.syntaxes) })
    where takes(syntax.classUID) {
      if await peer.accepts(syntax) { accepted.insert(syntax) }
    }
    let chosen = objects.map { $0.syntaxes.first(where: accepted.contains) }
    let reader = FileStream(
      zip(objects, chosen).compactMap { object, syntax in
        syntax.map { (object.id, $0 != object.stored) }
      }, from: library.site)
    for (object, syntax) in zip(objects, chosen) {
      try await requester?.checkCancellation()
      if let syntax {
        var store = Command(.store, syntax, id: remaining.count, [.affectedInstance: object.uid])
        if let originator, let requester {
          store.fields.set(.moveOriginator, originator)
          store.fields.set(.moveOriginatorID, requester.request.id)
        }
        try await send(object, by: store, from: reader, to: peer)
      } else {
        fail(AssociationError.unsupported(object.stored))
      }
      if !remaining.isEmpty { try await requester?.respond(.pending, counts: counts) }
    }
    await reader.finish()
  }

  private func send(
    _ object: OutgoingObject, by store: Command, from reader: FileStream, to peer: Association
  ) async throws {
    let content: OutgoingContent
    do {
      try await reader.next()
      content = try await OutgoingContent(object, in: store.syntax, from: reader, library.memory)
    } catch  where RPCError(answering: error).concernsOneFile { return fail(error) }
    let status: Status
    do {
      try await peer.send(store)
      try await content.send(to: peer)
      var response = try await peer.receiveCommand()
      // In a C-GET, C-CANCEL may come before the response.
      if let requester, peer === requester.association, response.operation == .cancel {
        try requester.note(response)
        response = try await peer.receiveCommand()
      }
      guard let answer = response.status(answering: store), !response.hasData else {
        throw Association.disorder
      }
      status = answer
    } catch {
      // Only an abort tells the peer that the object that it has got is incomplete.
      peer.abort()
      throw error
    }
    guard status == .success || status.isWarning else {
      return fail(AssociationError.status(status))
    }
    remaining.removeFirst()
    if status == .success { completed += 1 } else { warned += 1 }
  }
}
