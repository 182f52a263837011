import Base
import Dicom
import DicomNetwork
import Messages
import RPC
import SiteMessages

/// Stores an object in a PACS, moves it back, and compares the copy.
///
/// The copy never becomes a case: a damaged PACS must not replace the original.
final class VerifyingSender: Sendable {
  private struct Key: Hashable {
    let title: String
    let instanceUID: String
  }

  private enum Copy {
    case awaited(transferSyntax: String)
    case arrived(Spool.Draft)
  }

  private let context: GatewayContext
  private let copies = Locked<[Key: Copy]>([:])
  /// Lets one comparison of values run at a time, because it holds both objects in memory.
  private let comparing = AdmissionGate(name: "comparisons", places: 1, bytes: 1, queueLimit: 256)

  /// The message id of these moves. It identifies a copy that arrives after its call has ended.
  static let moveID = 0x5246
  private static let maximumComparedBytes: UInt64 = 448 << 20

  init(_ context: GatewayContext) { self.context = context }

  /// Returns the transfer syntaxes of the sent objects that this PACS is about to return.
  func awaitedSyntaxes(from title: String) -> [String] {
    copies.withLock { $0 }.compactMap { key, copy in
      if key.title == title, case .awaited(let syntax) = copy { syntax } else { nil }
    }.sorted(by: >)
  }

  /// Whether the command brings the copy of an object that was sent to this PACS.
  func isReturned(by command: Command, from title: String) -> Bool {
    let key = Key(title: title, instanceUID: command.fields.string(.affectedInstance) ?? "")
    return copies.withLock { $0[key] != nil } || isOfOwnMove(command)
  }

  /// Takes a received object if it is the copy of an object that was sent to this PACS, and returns
  /// whether it is.
  func claims(_ draft: Spool.Draft, _ command: Command, from title: String) -> Bool {
    let key = Key(title: title, instanceUID: command.fields.string(.affectedInstance) ?? "")
    let isAwaited = copies.withLock {
      guard $0[key] != nil else { return false }
      $0[key] = .arrived(draft)
      return true
    }
    return isAwaited || isOfOwnMove(command)
  }

  private func isOfOwnMove(_ command: Command) -> Bool {
    command.fields.string(.moveOriginator) == context.settings.title
      && command.fields.integer(.moveOriginatorID) == Self.moveID
  }

  func send(_ file: SpoolFile, to pacs: PACSPeer) async throws -> SendInstanceReply {
    let object = try await blocking { try file.header() }
    let uids = [DicomTag.studyUID, .seriesUID, .instanceUID, .classUID].map {
      object.dataSet.string($0) ?? ""
    }
    guard (uids + [object.transferSyntax]).allSatisfy(DicomUID.isUsable) else {
      throw RPCError(.invalidArgument, "the object lacks a valid UID that a PACS needs")
    }
    let key = Key(title: pacs.title, instanceUID: uids[2])
    try copies.withLock {
      guard $0[key] == nil else { throw RPCError(.aborted, "this instance is being sent already") }
      $0[key] = .awaited(transferSyntax: object.transferSyntax)
    }
    defer { _ = copies.withLock { $0.removeValue(forKey: key) } }
    try await context.call(pacs, proposing: object.syntaxes + [Syntax(SOPClass.move)]) { peer in
      try await store(file, object, over: peer)
      try await peer.move(
        [uids[2]], studies: [uids[0]], series: uids[1], to: context.settings.title, id: Self.moveID)
    }
    guard case .arrived(let copy) = copies.withLock({ $0[key] }) else {
      throw RPCError(
        .dataLoss, "the PACS took the object, but does not return it", reason: .pacsFailed)
    }
    if try await blocking({ try file.hasSameBytes(as: copy.content) }) {
      return SendInstanceReply(sameBytes: true)
    }
    try await withMemory(for: [file, copy.content]) { objects in
      let own = objects[0].transferSyntax
      let returned = objects[1].transferSyntax
      guard let difference = objects[0].dataSet.difference(in: objects[1].dataSet) else { return }
      guard difference == .changed(.pixelData), own != returned,
        ![own, returned].allSatisfy(TransferSyntax.isNative)
      else { throw RPCError(.pacsDiffers, "in the copy that the PACS returns, \(difference)") }
      throw RPCError(
        .pacsNeedsPlain,
        "the PACS returns the transfer syntax \(returned), so the pixels cannot be compared")
    }
    return SendInstanceReply()
  }

  private func store(_ file: SpoolFile, _ header: DicomObject, over peer: Association) async throws
  {
    let request = Command(storing: header, in: header.syntaxes[0])
    guard await peer.accepts(request.syntax) else {
      guard TransferSyntax.isNative(header.transferSyntax) else {
        throw RPCError(
          .pacsNeedsPlain, "the PACS does not accept this class in \(header.transferSyntax)")
      }
      return try await withMemory(for: [file]) { try await peer.store($0[0]) }
    }
    try await peer.send(request)
    try await file.forEachPiece(from: header.dataSetOffset) { piece, isLast in
      // A deflated data set may have an odd length, which fragments must not have.
      try await peer.send(data: piece.count % 2 == 1 ? piece + [0] : piece, isLast: isLast)
    }
    try await peer.finish(request)
  }

  /// Reads files into memory, for one caller at a time.
  private func withMemory(for files: [SpoolFile], _ body: ([DicomObject]) async throws -> Void)
    async throws
  {
    guard files.allSatisfy({ $0.sizeBytes <= Self.maximumComparedBytes }) else {
      throw RPCError(
        .aborted, "the PACS encodes this instance anew, and it is too large to be compared",
        reason: .pacsFailed)
    }
    try await comparing.run(for: nil) {
      try await body(
        blocking {
          try files.map { try DicomObject($0.read(at: 0, count: Int($0.sizeBytes))) }
        })
    }
  }
}

extension DicomObject {
  /// The object's own syntax, and those to which the gateway can convert it. The last one of an
  /// uncompressed object is accepted by every PACS.
  var syntaxes: [Syntax] {
    let explicit = TransferSyntax.explicitLittleEndian
    let implicit = TransferSyntax.implicitLittleEndian
    let converts = TransferSyntax.isNative(transferSyntax) && transferSyntax != implicit
    let others = converts ? [explicit, implicit].filter { $0 != transferSyntax } : []
    return ([transferSyntax] + others).map { Syntax(dataSet.string(.classUID) ?? "", $0) }
  }
}

extension Association {
  /// Stores an uncompressed object in the first syntax in little endian that the peer accepts.
  func store(_ object: DicomObject) async throws {
    var chosen = object.syntaxes[object.syntaxes.count - 1]
    let explicit = Syntax(chosen.classUID, TransferSyntax.explicitLittleEndian)
    if await accepts(explicit) { chosen = explicit }
    try await call(Command(storing: object, in: chosen), object.dataSet.littleEndian())
  }
}

extension Command {
  fileprivate init(storing object: DicomObject, in syntax: Syntax) {
    self.init(.store, syntax, [.affectedInstance: object.dataSet.string(.instanceUID) ?? ""])
  }
}
