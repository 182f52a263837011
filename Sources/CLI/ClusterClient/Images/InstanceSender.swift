import Base
import Messages
import RPC
import SiteClient
import Terminal

/// Sends stored files to a PACS: fetches each from the user's daemon with the person's permissions,
/// and streams it through the gateway.
package struct InstanceSender: Sendable {
  private let cluster: ClusterConnection
  private let gateway: Channel
  private let pacs: String
  private var timeouts: CallTimeouts { cluster.timeouts }

  package init(_ cluster: ClusterConnection, to pacs: String) throws {
    self.cluster = cluster
    self.pacs = pacs
    gateway = try cluster.gateway()
  }

  /// Sends the stored file with this id to the PACS, and returns once the PACS has sent an
  /// identical copy back as proof. If the PACS accepts only uncompressed pixels, sends an
  /// uncompressed version of the file instead, and the reply has `sameBytes` false.
  package func send(_ id: FileID) async throws -> SendInstanceReply {
    do { return try await send(GetFileRequest(fileID: id.bytes)) } catch let error as RPCError
      where error.reason == .pacsNeedsPlain
    {
      _ = try await send(GetFileRequest(fileID: id.bytes, uncompressed: true))
      return SendInstanceReply(sameBytes: false)
    }
  }

  private func send(_ request: GetFileRequest) async throws -> SendInstanceReply {
    var call: ClientCall<SendInstanceHeader, SendInstanceReply>?
    _ = try await cluster.site(.imageUser).download(request, to: .nowhere) {
      header, piece in
      if call == nil {
        guard header.metadata?.pseudonymised == false else {
          throw RPCError(.failedPrecondition, "the user's daemon does not return the original")
        }
        call = try await gateway.open(
          PacsGatewayMethods.sendInstance,
          CallOptions(timeout: timeouts.transfer(sizeBytes: header.fileBytes)))
        try await call?.send(
          SendInstanceHeader(pacs: pacs, fileBytes: header.fileBytes, fileID: request.fileID))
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
