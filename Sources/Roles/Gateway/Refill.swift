import Base
import Dicom
import DicomNetwork
import Messages
import RPC

/// Stores an object in a PACS, moves it back, and compares the copy.
///
/// The copy never becomes a case: a damaged PACS must not replace the original.
final class Refill: Sendable {
  private struct Key: Hashable {
    let title: String
    let instanceUID: String
  }

  private enum Copy {
    case awaited
    case arrived(Spool.Draft)
  }

  private let context: GatewayContext
  private let copies = Locked<[Key: Copy]>([:])
  /// A comparison of values holds both objects in memory.
  private let comparing = AdmissionGate(name: "comparisons", places: 1, bytes: 1, queueLimit: 256)

  /// The message id of these moves. It identifies a copy that arrives after its call has ended.
  static let moveID = 0x5246
  private static let maximumComparedBytes: UInt64 = 448 << 20

  init(_ context: GatewayContext) { self.context = context }

  /// Takes a received object if it is such a copy.
  func claims(_ draft: Spool.Draft, _ command: Command, from title: String) -> Bool {
    let key = Key(title: title, instanceUID: command.fields.string(.affectedInstance) ?? "")
    let isAwaited = copies.withLock {
      guard $0[key] != nil else { return false }
      $0[key] = .arrived(draft)
      return true
    }
    return isAwaited
      || command.fields.string(.moveOriginator) == context.settings.title
        && command.fields.integer(.moveOriginatorID) == Self.moveID
  }

  func send(_ file: SpoolFile, to archive: Archive) async throws -> SendInstanceReply {
    let object = try await offload { try file.head() }
    let uids = [DicomTag.studyUID, .seriesUID, .instanceUID, .classUID].map {
      object.dataSet.string($0) ?? ""
    }
    guard (uids + [object.transferSyntax]).allSatisfy(DicomUID.isUsable) else {
      throw RPCError(.invalidArgument, "the object lacks a valid UID that a PACS needs")
    }
    let key = Key(title: archive.title, instanceUID: uids[2])
    try copies.withLock {
      guard $0[key] == nil else { throw RPCError(.aborted, "this instance is being sent already") }
      $0[key] = .awaited
    }
    defer { _ = copies.withLock { $0.removeValue(forKey: key) } }
    let request = Command(storing: object)
    try await context.call(archive, proposing: [request.syntax, Syntax(SOPClass.move)]) { peer in
      try await peer.send(request)
      try await file.forEachPiece(from: object.dataSetOffset) { piece, isLast in
        // A deflated data set may have an odd length, which fragments must not have.
        try await peer.send(data: piece.count % 2 == 1 ? piece + [0] : piece, isLast: isLast)
      }
      try await peer.finish(request)
      try await peer.move(
        [uids[2]], study: uids[0], series: uids[1], to: context.settings.title, id: Self.moveID)
    }
    guard case .arrived(let copy) = copies.withLock({ $0[key] }) else {
      throw RPCError(
        .dataLoss, "the PACS took the object, but does not return it", reason: .pacsFailed)
    }
    if try await offload({ try file.hasSameBytes(as: copy.content) }) {
      return SendInstanceReply(sameBytes: true)
    }
    guard file.sizeBytes <= Self.maximumComparedBytes else {
      throw RPCError(.pacsDiffers, "the PACS returns other bytes, too many to compare their values")
    }
    let isSame = try await comparing.run(for: nil) {
      try await offload { try file.hasSameValues(as: copy.content) }
    }
    guard isSame else {
      throw RPCError(.pacsDiffers, "the PACS returns this instance with other content")
    }
    return SendInstanceReply()
  }
}
