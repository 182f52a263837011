import Base
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

/// Sends stored files to a PACS: fetches each from the user's daemon with the person's permissions,
/// and streams it through the gateway.
package struct InstanceSender: Sendable {
  private let cluster: ClusterConnection
  private let gateway: Channel
  private let pacs: String
  private let turns = AdmissionGate(
    name: "associations", places: associations, bytes: 1, queueLimit: .max)
  private var timeouts: CallTimeouts { cluster.timeouts }

  /// The most associations with the PACS. Orthanc serves four, and its other peers need one.
  private static let associations = 3
  /// The most files on their way if all are small, and their largest size. Those that wait for an
  /// association are fetched into memory meanwhile.
  private static let smallFiles = 9
  private static let smallBytes: UInt64 = 4 << 20

  /// Whether files of these sizes may be on their way at once.
  package static func allowsAtOnce(_ sizes: [UInt64]) -> Bool {
    sizes.count <= (sizes.allSatisfy { $0 <= smallBytes } ? smallFiles : associations)
  }

  package init(_ cluster: ClusterConnection, to pacs: String) throws {
    self.cluster = cluster
    self.pacs = pacs
    gateway = try cluster.gateway()
  }

  /// Sends the stored file with this id to the PACS, and returns once the PACS has sent an
  /// identical copy back as proof. If the PACS accepts only uncompressed pixels, sends an
  /// uncompressed version of the file instead, and the reply has `sameBytes` false.
  package func send(_ id: FileID, sizeBytes: UInt64) async throws -> SendInstanceReply {
    do {
      return try await send(GetFileRequest(fileID: id.bytes), isSmall: sizeBytes <= Self.smallBytes)
    } catch let error as RPCError where error.reason == .pacsNeedsPlain {
      _ = try await send(GetFileRequest(fileID: id.bytes, uncompressed: true), isSmall: false)
      return SendInstanceReply(sameBytes: false)
    }
  }

  /// No call is open while a file waits for its turn, because a daemon ends a stalled one.
  private func send(_ request: GetFileRequest, isSmall: Bool) async throws -> SendInstanceReply {
    guard isSmall else {
      return try await turns.run(for: nil) { try await relay { try await fetch(request, to: $0) } }
    }
    var pieces: [(header: GetFileHeader, bytes: [UInt8])] = []
    try await fetch(request) { pieces.append(($0, $1)) }
    return try await turns.run(for: nil) {
      try await relay { take in for piece in pieces { try await take(piece.header, piece.bytes) } }
    }
  }

  private typealias Take = (GetFileHeader, [UInt8]) async throws -> Void

  private func fetch(_ request: GetFileRequest, to take: Take) async throws {
    _ = try await cluster.site(.imageUser).download(request, to: .nowhere) { header, piece in
      guard header.metadata?.pseudonymised == false else {
        throw RPCError(.failedPrecondition, "the user's daemon does not return the original")
      }
      try await take(header, piece)
    }
  }

  /// Sends the pieces of a file to the gateway. `source` must throw unless its digest is right.
  private func relay(_ source: (Take) async throws -> Void) async throws -> SendInstanceReply {
    var call: ClientCall<SendInstanceHeader, SendInstanceReply>?
    try await source { header, piece in
      if call == nil {
        call = try await gateway.open(
          PacsGatewayMethods.sendInstance,
          CallOptions(timeout: timeouts.transfer(sizeBytes: header.fileBytes)))
        try await call?.send(
          SendInstanceHeader(pacs: pacs, fileBytes: header.fileBytes, fileID: header.fileID))
      }
      try await call?.send(bulk: piece)
    }
    guard let call else { throw RPCError(.dataLoss, "the file is empty") }
    // The gateway waits for this, so the PACS gets only files whose digest was verified.
    try await call.finishSending()
    return try await call.receiveOnly()
  }

  /// Opens the local file that records which files have reached this PACS, so that an interrupted
  /// transfer can continue.
  ///
  /// - Parameters:
  ///   - selection: a text that identifies the files to send, or an empty string for all files.
  ///     Each text has its own record.
  ///   - restart: whether to discard what earlier runs have recorded.
  package func progress(of selection: String, restart: Bool) throws -> SendProgress {
    let name = sha256(Array("\(gateway.address)\\\(pacs)\\\(selection)".utf8)).hex.prefix(16)
    return try SendProgress(
      "\(cluster.configuration.stateDirectory)/sent-\(name)", restart: restart)
  }
}

/// The progress file of an unfinished transfer to a PACS. It lists the ids of the files whose
/// arrival was verified.
///
/// The file needs no flush: if a crash loses an id, that file is sent again.
package struct SendProgress {
  package private(set) var proven: Set<FileID> = []
  private let path: String
  private let file: any DiskFile
  private var sizeBytes: UInt64 = 0

  init(_ path: String, restart: Bool) throws {
    self.path = path
    file = try Runtime.disk.open(path, mode: Runtime.disk.exists(path) ? .readWrite : .createNew)
    if restart { try file.truncate(toSizeBytes: 0) }
    while let id = FileID(try file.read(at: sizeBytes, count: FileID.byteCount)) {
      proven.insert(id)
      sizeBytes += UInt64(FileID.byteCount)
    }
  }

  package mutating func add(_ id: FileID) throws {
    try file.write(id.bytes, at: sizeBytes)
    sizeBytes += UInt64(FileID.byteCount)
  }

  package func remove() throws { try Runtime.disk.remove(path) }
}
