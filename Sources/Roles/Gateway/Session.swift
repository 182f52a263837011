import Base
import Dicom
import DicomNetwork
import RPC

/// The parts of the gateway that take requests.
struct Services: Sendable {
  let context: GatewayContext
  let forwarder: Forwarder
  let messages: MessageForwarder
  let queries: SimilarQueries
  let commitments: Commitments
  let verifyingSender: VerifyingSender
  let readers: Readers?
  let arrivals = Arrivals()
  let priorSenders: [PriorSender]

  init(_ context: GatewayContext, readers: Readers?) {
    self.readers = readers
    self.context = context
    forwarder = Forwarder(context)
    messages = MessageForwarder(context)
    queries = SimilarQueries(context, readers)
    commitments = Commitments(context, forwarder)
    verifyingSender = VerifyingSender(context)
    priorSenders = context.settings.pacsPeers.filter(\.mirror.sendsPriors).compactMap {
      [forwarder] peer in readers.map { PriorSender(peer, context, forwarder, $0) }
    }
  }

  func rights(of title: String) async -> PeerRights {
    await PeerRights(of: title, context.settings, readers)
  }
}

/// Serves one association of a caller on the allow-list.
struct Session: Sendable {
  let services: Services
  let association: Association
  let request: Negotiation
  let host: String
  /// The provider of Query/Retrieve, or nil unless the peer may read.
  let provider: QueryProvider?
  let rights: PeerRights

  private var context: GatewayContext { services.context }
  private var title: String { request.callingTitle }
  private var isQuery: Bool { request.calledTitle == context.settings.similarTitle }

  /// Serves requests until the association ends. Returns the number of acknowledged objects.
  func run() async -> Int {
    var objects = 0
    defer { services.queries.release(association) }
    do {
      try await association.accept(
        providers: provider?.receivedClasses ?? [], options: provider?.options ?? [:]
      ) { select($0, among: $1) }
      while true {
        if try await serve(association.receiveCommand(releasesIfIdle: true)) { objects += 1 }
      }
    } catch {
      if error as? AssociationError != .released, !Task.isCancelled {
        context.warn(
          "association ended without a release",
          ["title": "\(title)", "from": "\(host)", "reason": "\(error)"])
      }
    }
    return objects
  }

  private func select(_ classUID: String, among syntaxes: [String]) -> String? {
    let plain = TransferSyntax.littleEndian.first(where: syntaxes.contains)
    if classUID == SOPClass.commitment {
      guard !isQuery, context.settings.pacs(titled: title)?.mayAskForCommitment == true
      else { return nil }
      return plain
    }
    if QueryModel(classUID) != nil { return provider == nil ? nil : plain }
    if provider != nil, request.providedClasses.contains(classUID), SOPClass.isStorage(classUID) {
      // Objects can be decompressed, except for videos, but not compressed.
      return SOPClass.videos.contains(classUID) ? syntaxes.first : plain ?? syntaxes.first
    }
    guard classUID == SOPClass.verification || SOPClass.isStorage(classUID) else { return nil }
    // A copy can be compared only if its pixels are encoded as before, or not at all.
    let awaited = services.verifyingSender.awaitedSyntaxes(from: title)
    let preferred = awaited.isEmpty ? [] : awaited + TransferSyntax.plain
    if let syntax = preferred.first(where: syntaxes.contains) { return syntax }
    // Senders name the syntax of their file first. Many offer the retired big endian without using
    // it.
    func rank(_ syntax: String) -> Int {
      guard TransferSyntax.isReadable(syntax) else { return 3 }
      return TransferSyntax.mayBeLossy(syntax)
        ? 2 : syntax == TransferSyntax.explicitBigEndian ? 1 : 0
    }
    return syntaxes.min { rank($0) < rank($1) }
  }

  /// Serves one request. Returns whether an object was acknowledged.
  private func serve(_ command: Command) async throws -> Bool {
    let classUID = command.syntax.classUID
    if let reason = refusal(of: command) {
      try await association.receiveData(of: command) { _ in }
      if command.operation == .store { context.counters.withLock { $0.turnedAway += 1 } }
      if context.warn("the peer may not store", ["title": "\(title)", "reason": "\(reason)"]) {
        await context.record(
          "refused storing", "by \(title) at \(host)", outcome: .permissionDenied)
      }
      try await association.send(command.response(.notAuthorized, comment: reason))
      return false
    }
    if command.operation == .store, SOPClass.isStorage(classUID), command.hasData {
      let status =
        try await isQuery
        ? services.queries.receiving(from: title) { try await store(command) } : store(command)
      context.counters.withLock {
        if status == .success { $0.received += 1 } else { $0.turnedAway += 1 }
      }
      try await services.arrivals.delayResponse(for: command.fields.string(.affectedInstance) ?? "")
      try await association.send(command.response(status))
      return status == .success
    }
    if let provider, let model = QueryModel(classUID), model.operation == command.operation {
      try await provider.serve(command, model, over: association)
      return false
    }
    if command.operation == .action, classUID == SOPClass.commitment,
      let pacs = context.settings.pacs(titled: title)
    {
      let request = try await association.receiveDataSet(
        of: command, maximumBytes: Commitments.maximumRequestBytes)
      try await services.commitments.handle(request, from: pacs) {
        try await association.send(command.response($0))
      }
      return false
    }
    try await association.receiveData(of: command) { _ in }
    if command.operation != .cancel {
      try await association.send(
        command.response(command.operation == .echo ? .success : .unknownOperation))
    }
    return false
  }

  /// Returns why the peer may not send this object or request for commitment, or nil if it may.
  private func refusal(of command: Command) -> String? {
    guard [.store, .action].contains(command.operation) else { return nil }
    // Neither a query nor the copy of a sent object changes the archive.
    return isQuery || services.verifyingSender.isReturned(by: command, from: title)
      ? rights.exclusion : rights.storeRefusal
  }

  private func store(_ command: Command) async throws -> Status {
    guard let uid = command.fields.string(.affectedInstance), DicomUID.isUsable(uid) else {
      try await association.receiveData(of: command) { _ in }
      return .invalidInstance
    }
    var unwritten = DicomObject.header(
      classUID: command.syntax.classUID, instanceUID: uid,
      transferSyntax: command.syntax.transferSyntax)
    unwritten.reserveCapacity(SpoolBatches.objectBytes + SpoolFile.pieceBytes)
    // After a failure, the rest is read and dropped: the response must follow the data.
    var written = Result<Spool.Draft?, any Error>.success(nil)
    try await association.receiveData(of: command) { piece in
      guard case .success(let draft) = written else { return }
      unwritten += piece
      guard unwritten.count > (draft == nil ? SpoolBatches.objectBytes : SpoolFile.pieceBytes)
      else { return }
      let bytes = exchange(&unwritten, with: [])
      written = await blocking { Result { try write(bytes, to: draft) } }
    }
    do {
      let status = try await blocking { [unwritten, written] in
        let draft = try written.get() ?? Spool.Draft(in: context.spool)
        try draft.finish(with: unwritten)
        return try commit(draft, command, uid)
      }
      context.spoolProblem.withLock { $0 = nil }
      return status
    } catch {
      context.spoolProblem.withLock { $0 = "\(error)" }
      context.warn(
        "object turned away: the spool is full or failing; see 'sfmedir admin pacs status'",
        ["title": "\(title)", "reason": "\(error)"])
      return .outOfResources
    }
  }

  private func write(_ bytes: [UInt8], to begun: Spool.Draft?) throws -> Spool.Draft {
    let draft = try begun ?? Spool.Draft(in: context.spool)
    try draft.append(bytes)
    return draft
  }

  /// Checks a received object, and queues it as a query or for the owner. Blocks on the disk.
  private func commit(_ draft: Spool.Draft, _ command: Command, _ uid: String) throws -> Status {
    let object = try? isQuery ? draft.content.header() : draft.content.header(bytes: 16 << 10)
    let header = object?.dataSet
    // The PACS also forwards the gateway's summary pictures. A refusal would stay in its queue as
    // an error.
    if header?.isAnswer == true { return .success }
    if isQuery {
      guard let object, let header, header.string(.studyUID) != nil else {
        return .cannotUnderstand
      }
      // A study also has reports, which cannot be searched for.
      guard header.integer(.rows) != nil else { return .success }
      guard services.queries.hasRoom else { return .outOfResources }
      let entry = try draft.commit(.query, title: title, instanceUID: uid)
      services.queries.add(SimilarQueries.Picture(entry, object), over: association)
    } else if !services.verifyingSender.claims(draft, command, from: title) {
      // The wait for a copy may have ended during its transfer.
      guard rights.storeRefusal == nil else { return .notAuthorized }
      // If the UIDs differ, the PACS would ask for a commitment under one UID, and the object would
      // have another.
      guard header?.string(.instanceUID) ?? uid == uid,
        header?.string(.classUID) ?? command.syntax.classUID == command.syntax.classUID
      else {
        context.warn(
          "object turned away: its request names another class or instance", ["title": "\(title)"])
        return .otherDataSet
      }
      if let refusal = object?.summary.uidRefusal {
        context.warn(
          "object turned away: a UID is unusable", ["title": "\(title)", "reason": "\(refusal)"])
        return .cannotUnderstand
      }
      if try services.arrivals.takesStoredCopy(uid, draft.content, header: header, from: title) {
        return .success
      }
      try services.forwarder.checkRoom(for: draft.sizeBytes, from: title)
      let isNote = command.syntax.classUID == SOPClass.keyObjectSelection
      var entry = try draft.commit(isNote ? .note : .object, title: title, instanceUID: uid)
      entry.isFetched = services.arrivals.expects(uid, header: header)
      services.forwarder.add([(entry, header?.string(.seriesUID))])
      let isFetched = services.arrivals.note(
        uid, header: header, sizeBytes: entry.sizeBytes, from: title)
      for sender in services.priorSenders { sender.note(uid, header: header, isFetched: isFetched) }
    }
    return .success
  }
}
